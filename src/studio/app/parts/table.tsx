import type { ComponentChildren } from 'preact'
import { Empty } from './states.tsx'

export interface Column<Row> {
  readonly title: string
  /** Selects the style of the column. A `text` column fills the remaining width. */
  readonly kind?: 'id' | 'text' | 'number' | 'action'
  readonly hint?: string
  readonly cell: (row: Row) => ComponentChildren
}

export interface Selection {
  readonly ids: readonly string[]
  toggle(id: string): void
}

interface TableProps<Row> {
  readonly rows: readonly Row[]
  readonly columns: readonly Column<Row>[]
  /** Returns a stable key, so that a row keeps the focus when the table is refreshed. */
  readonly idOf: (row: Row) => string
  readonly hrefOf?: (row: Row) => string
  readonly selection?: Selection | undefined
  readonly empty: string
}

export function Table<Row>(props: TableProps<Row>) {
  const { rows, columns, idOf, selection, empty } = props
  if (rows.length === 0) return <Empty title={empty} />
  return (
    <div class="table">
      <table>
        <thead>
          <tr>
            {selection && (
              <th class="select">
                <span class="unseen">Selection</span>
              </th>
            )}
            {columns.map(({ title, kind, hint }) => (
              <th key={title} class={kind} title={hint}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <TableRow key={idOf(row)} {...props} row={row} />
          ))}
        </tbody>
      </table>
    </div>
  )
}

function TableRow<Row>({ row, columns, idOf, hrefOf, selection }: TableProps<Row> & { row: Row }) {
  const id = idOf(row)
  const href = hrefOf?.(row)
  function open({ target }: Event): void {
    const isControl = (target as Element).closest('a, button, .select')
    if (href && !isControl && !getSelection()?.toString()) location.assign(href)
  }
  return (
    <tr class={href && 'linked'} onClick={open}>
      {selection && (
        <td class="select">
          <input
            type="checkbox"
            aria-label={`Select ${id}`}
            checked={selection.ids.includes(id)}
            onChange={() => selection.toggle(id)}
          />
        </td>
      )}
      {columns.map(({ title, kind, cell }, index) => (
        <td key={title} class={kind} data-title={index === 0 ? undefined : title}>
          {index === 0 && href ? <a href={href}>{cell(row)}</a> : <div>{cell(row)}</div>}
        </td>
      ))}
    </tr>
  )
}
