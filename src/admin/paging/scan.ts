/**
 * Keyset pagination for the operator's lists. A `Scan` describes one or more index ranges, each ordered by
 * time and id. To build a page, the query reads the next rows of each range and merges them. It continues
 * after the last row of the previous page instead of using OFFSET, so every page costs the same.
 */
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { ContentOrigin, Page } from '../model.ts'
import { allOf, type BoundedReader, countRows, unionOf } from './reader.ts'

export type ScanPosition = readonly [atMs: number, id: string]

export interface Scan {
  /** A table or subquery with the column `id`. Its alias is `s`. */
  readonly from: Sql
  /** The timestamp column by which the rows are ordered. */
  readonly time: string
  /** One SQL condition per index range. The ranges must not overlap. */
  readonly ranges: readonly Sql[]
  /**
   * Set this if the index is on `(column, time)`. The scan selects the rows in which `column` equals `value`.
   * ORDER BY includes the column, so that the planner uses this index.
   */
  readonly lead?: { readonly column: string; readonly value: string } | undefined
  readonly untilMs?: number | undefined
  readonly isOldestFirst?: boolean
  readonly search?: TextSearch | undefined
}

export interface TextSearch {
  readonly text: string
  /** The columns that are searched without redaction. */
  readonly plain: readonly string[]
  /** The columns in `plain` that have an index. */
  readonly keys?: readonly string[]
  /** The index ranges in which one of `keys` equals the text. A list shows their rows first. */
  readonly exact?: readonly Sql[]
  /**
   * Divides the scan's index ranges into groups that are searched one after another, such as failed work
   * before all other work. Default: a single group.
   */
  readonly parts?: readonly (readonly Sql[])[]
  /** Selects the headline of the row's error. */
  readonly error: Sql
  /** The columns that `error` reads. */
  readonly errorColumns: readonly string[]
  /** The kind of application data to search, which is also the name of its column. */
  readonly kind: ContentOrigin['kind']
  /** The column whose value is passed to `redact` as `origin.name`. */
  readonly name: string
}

export interface PageRequest {
  readonly after?: ScanPosition | undefined
  readonly limit: number
  /**
   * Where a text search continues: the number of the current group of rows (see `parts`), and the number of
   * matches on earlier pages.
   */
  readonly progress?: { readonly part: number; readonly found: number } | undefined
}

export interface PositionedRow {
  readonly id: string
  readonly at_ms: unknown
}

/** The maximum number of SELECTs in one UNION. SQLite allows 500, and each SELECT adds planning time. */
export const RANGES_MAX = 200

export function positionOf({ at_ms, id }: PositionedRow): ScanPosition {
  return [Number(at_ms), id]
}

/** Reads one page of a scan without a search. search.ts has `readPage`, which takes any scan. */
export async function readPlainPage<Row extends PositionedRow>(
  reader: BoundedReader,
  scan: Scan,
  columns: Sql,
  { after, limit }: PageRequest,
): Promise<Page<Row>> {
  const rows = await readRows<Row>(reader, scan, columns, { after, limit: limit + 1 })
  const last = rows.length > limit ? rows[limit - 1] : undefined
  const isWhole = after === undefined && last === undefined
  return {
    items: rows.slice(0, limit),
    next: last === undefined ? null : positionOf(last).join(':'),
    total: isWhole ? { value: rows.length, isCapped: false } : await countScan(reader, scan),
    note: null,
    nowMs: reader.nowMs,
  }
}

export async function readRows<Row extends PositionedRow>(
  { store }: BoundedReader,
  scan: Scan,
  columns: Sql,
  page: PageRequest,
): Promise<Row[]> {
  return scan.ranges.length === 0 ? [] : store.read<Row>(merged(scan, columns, page))
}

async function countScan(reader: BoundedReader, scan: Scan) {
  if (scan.ranges.length === 0) return { value: 0, isCapped: false }
  return countRows(
    reader,
    unionOf(selects(scan, sql`1 as one`, { limit: reader.maxCount + 1 }, scan.lead !== undefined)),
  )
}

export function merged(scan: Scan, columns: Sql, page: PageRequest): Sql {
  const parts = selects(scan, columns, page)
  if (parts.length === 1) return parts[0] as Sql
  return sql`
    select *
    from (${unionOf(parts)}) as merged
    order by
    ${orderByColumns(scan, ['at_ms', 'id'])}
    limit ${page.limit}`
}

function selects(scan: Scan, columns: Sql, { after, limit }: PageRequest, isOrdered = true): Sql[] {
  const { from, time, ranges, lead, untilMs, isOldestFirst } = scan
  const order = [...(lead ? [lead.column] : []), time, 'id'].map((column) => `s.${column}`)
  const bound = (sign: '<' | '>', position: ScanPosition | undefined) =>
    position === undefined
      ? lead && sql`${sql.raw(`${lead.column} ${sign}=`)} ${lead.value}`
      : sql`${sql.raw(`(${order.join(', ')}) ${sign}`)}
          (${lead ? sql`${lead.value}, ` : sql``}${position[0]}, ${position[1]})`
  const end: ScanPosition | undefined = untilMs === undefined ? undefined : [Math.floor(untilMs) + 1, '']
  const bounds = isOldestFirst
    ? [bound('>', after), bound('<', end)]
    : [bound('>', undefined), bound('<', after && (end === undefined || after[0] < end[0]) ? after : end)]
  const orderBy = isOrdered ? sql` order by ${orderByColumns(scan, order)}` : sql``
  return ranges.map(
    (range) =>
      sql`
        select id, ${sql.raw(time)} as at_ms, ${columns}
        from ${from} as s
        where ${allOf(range, ...bounds)}
        ${orderBy}
        limit ${limit}`,
  )
}

function orderByColumns({ isOldestFirst }: Scan, columns: readonly string[]): Sql {
  return sql.raw(columns.map((column) => (isOldestFirst ? column : `${column} desc`)).join(', '))
}
