import { useState } from 'preact/hooks'
import type { Selection } from '../parts/table.tsx'
import { currentRoute } from '../route.ts'

export interface RowSelection<Row> extends Selection {
  /** The selected rows. Rows of other pages stay as they were when they were selected. */
  readonly rows: readonly Row[]
  clear(): void
}

/** The latest selection. It outlives its list, which is unmounted while the operator looks at a row. */
let kept = { key: '', rows: [] as readonly unknown[] }

/**
 * Keeps the selected rows of a list until its filter changes. A refresh, another page or a visit to a row never
 * deselects a row, because an empty selection would silently extend the next action to all matching rows.
 */
export function useSelection<Row extends { readonly id: string }>(
  filter: object,
  shown: readonly Row[] = [],
): RowSelection<Row> {
  const key = JSON.stringify([currentRoute().view, filter])
  const [, render] = useState(kept)
  function select(rows: readonly Row[]): void {
    kept = { key, rows }
    render(kept)
  }
  if (kept.key !== key) kept = { key, rows: [] }
  const rows = (kept.rows as readonly Row[]).map((row) => shown.find(({ id }) => id === row.id) ?? row)
  const ids = rows.map(({ id }) => id)
  return {
    rows,
    ids,
    toggle: (id) =>
      select(
        ids.includes(id)
          ? rows.filter((row) => row.id !== id)
          : [...rows, ...shown.filter((row) => row.id === id)],
      ),
    clear: () => select([]),
  }
}
