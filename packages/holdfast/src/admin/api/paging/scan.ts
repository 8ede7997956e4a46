/**
 * Keyset pagination for the operator's lists. A `Scan` describes one or more index ranges, each ordered by
 * time and id. To build a page, the query reads the next rows of each range and merges them. It continues
 * after the last row of the previous page instead of using OFFSET, so every page costs the same.
 */
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { ContentOrigin, Page } from '../model.ts'
import { CONTENT_BYTES_MAX, redactText, TOO_LARGE, toContent } from './content.ts'
import { allOf, type BoundedReader, bytewise, countRows, unionOf } from './reader.ts'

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

interface TextSearch {
  readonly text: string
  /** The columns that are searched without redaction. */
  readonly plain: readonly string[]
  /** The index ranges in which one of `plain` equals the text. They also find the rows beyond the limit of the search. */
  readonly exact?: readonly Sql[]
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
}

export interface PositionedRow {
  readonly id: string
  readonly at_ms: unknown
}

/** The maximum number of SELECTs in one UNION. SQLite allows 500, and each SELECT adds planning time. */
export const RANGES_MAX = 200
const SEARCH_BYTES_MAX = 16 * 1024 * 1024
/** `redact` runs on each searched row, and blocks the application's event loop while it runs. */
const REDACTED_SEARCH_MAX = 2_500

function positionOf({ at_ms, id }: PositionedRow): ScanPosition {
  return [Number(at_ms), id]
}

export async function readPage<Row extends PositionedRow>(
  reader: BoundedReader,
  given: Scan,
  columns: Sql,
  { after, limit }: PageRequest,
): Promise<Page<Row>> {
  const { scan, note, matches } = await applySearch(reader, given, { after, limit: limit + 1 })
  const rows = await readRows<Row>(reader, scan, columns, { after, limit: limit + 1 })
  const last = rows.length > limit ? rows[limit - 1] : undefined
  const known = matches ?? (after === undefined && last === undefined ? rows.length : undefined)
  return {
    items: rows.slice(0, limit),
    next: last === undefined ? null : positionOf(last).join(':'),
    total: known === undefined ? await countScan(reader, scan) : { value: known, isCapped: false },
    note,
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

/**
 * Searches the first `maxCount` rows, and returns a `Scan` of the matches. If `redact` is set, the text is
 * redacted first and searched in this process. Searching the raw text would let an operator guess a secret
 * from the results or the response time.
 */
export async function applySearch(
  reader: BoundedReader,
  scan: Scan,
  page?: PageRequest,
): Promise<{ scan: Scan; note: string | null; matches?: number }> {
  const { store, redact } = reader
  const maxCount = redact === undefined ? reader.maxCount : Math.min(reader.maxCount, REDACTED_SEARCH_MAX)
  if (scan.search === undefined || scan.ranges.length === 0) return { scan, note: null }
  const { text, plain, exact = [], error, errorColumns, kind, name } = scan.search
  const words = sql.join(
    plain.map((one) => sql`coalesce(${sql.raw(one)}, '')`),
    " || ' ' || ",
  )
  // The expressions stay outside the ranges, because each copy would be planned again.
  const columns = sql.names(
    [...new Set([...plain, ...errorColumns, name, kind])].filter((one) => one !== 'id'),
  )
  const first = sql`select id, at_ms, ${words} as words, coalesce(${error}, '') as headline, ${sql.raw(`${name} as origin, ${kind} as body`)}
    from (${merged(scan, columns, { limit: maxCount + 1 })}) as s`
  const isSkipped = sql`(octet_length(body) > ${CONTENT_BYTES_MAX} or bytes > ${SEARCH_BYTES_MAX})`
  const find = sql.raw(store.dialect.name === 'postgres' ? 'strpos' : 'instr')
  const lower = (value: Sql) => sql`lower(${/^\p{ASCII}*$/u.test(text) ? bytewise(store, value) : value})`
  const content = sql`words || ' ' || headline || ' ' || coalesce(body, '')`
  const mayMatch = sql`case when n > ${maxCount} or ${isSkipped} then true else ${find}(${lower(content)}, ${lower(sql`cast(${text} as text)`)}) > 0 end`
  const rows = await store.read<
    PositionedRow & {
      n: unknown
      words: string
      headline: string
      origin: string
      body: string | null
    }
  >(
    sql`select id, at_ms, n, words, headline, origin, case when ${isSkipped} then ${TOO_LARGE} else ${sql.raw(redact ? 'body' : 'null')} end as body
      from (select *, row_number() over w as n, sum(case when octet_length(body) <= ${CONTENT_BYTES_MAX} then octet_length(body) end) over w as bytes
        from (${first}) as searched window w as (rows unbounded preceding)) as sized
      where ${allOf(redact === undefined && mayMatch)}`,
  )
  const needle = text.toLowerCase()
  const has = (within: string | null) => within?.toLowerCase().includes(needle)
  const searched = rows.filter(({ n }) => Number(n) <= maxCount)
  const near = searched.filter(
    ({ words, headline, origin, body }) =>
      (redact === undefined && body !== TOO_LARGE) || // already matched in SQL
      has(words) ||
      (headline !== '' && has(redactText(reader, headline, { kind: 'error', name: origin }))) ||
      (body !== null && has(toContent(reader, body, { kind, name: origin }).text)),
  )
  const isPartial = searched.length < rows.length
  const exactly = await readRows(reader, { ...scan, ranges: isPartial ? exact : [] }, sql`1 as one`, {
    limit: maxCount,
  })
  const matches = [...new Map([...near, ...exactly].map((row) => [row.id, row])).values()]
  const ids = matches.map(({ id }) => id)
  const skipped = searched.filter(({ body }) => body === TOO_LARGE).length
  const notes = [
    isPartial &&
      `Searched only the ${scan.isOldestFirst ? 'oldest' : 'newest'} ${maxCount.toLocaleString('en')} rows.`,
    isPartial && exact.length > 0 && 'Of the others, only exact ids and keys were found.',
    skipped > 0 &&
      `Rows whose ${kind} exceeded the size limit of the search: ${skipped.toLocaleString('en')}.`,
  ]
  const ranges =
    ids.length === 0 ? [] : [store.dialect.isOneOf(sql`id`, 'text', page ? idsForPage(matches, page) : ids)]
  return {
    scan: { ...scan, ranges, lead: undefined, untilMs: undefined, search: undefined },
    note: notes.filter(Boolean).join(' ') || null,
    matches: ids.length,
  }
}

/** Returns the ids for one page. Falls back to all ids if the cursor `after` is not among the matches. */
function idsForPage(matches: readonly PositionedRow[], { after, limit }: PageRequest): readonly string[] {
  const start =
    after === undefined
      ? 0
      : matches.findIndex(({ id, at_ms }) => id === after[1] && Number(at_ms) === after[0])
  return (start < 0 ? matches : matches.slice(start, start + limit + 1)).map(({ id }) => id)
}

function merged(scan: Scan, columns: Sql, page: PageRequest): Sql {
  const parts = selects(scan, columns, page)
  if (parts.length === 1) return parts[0] as Sql
  return sql`select * from (${unionOf(parts)}) as merged order by ${orderByColumns(scan, ['at_ms', 'id'])} limit ${page.limit}`
}

function selects(scan: Scan, columns: Sql, { after, limit }: PageRequest, isOrdered = true): Sql[] {
  const { from, time, ranges, lead, untilMs, isOldestFirst } = scan
  const order = [...(lead ? [lead.column] : []), time, 'id'].map((column) => `s.${column}`)
  const bound = (sign: '<' | '>', position: ScanPosition | undefined) =>
    position === undefined
      ? lead && sql`${sql.raw(`${lead.column} ${sign}=`)} ${lead.value}`
      : sql`${sql.raw(`(${order.join(', ')}) ${sign}`)} (${lead ? sql`${lead.value}, ` : sql``}${position[0]}, ${position[1]})`
  const end: ScanPosition | undefined = untilMs === undefined ? undefined : [Math.floor(untilMs) + 1, '']
  const bounds = isOldestFirst
    ? [bound('>', after), bound('<', end)]
    : [bound('>', undefined), bound('<', after && (end === undefined || after[0] < end[0]) ? after : end)]
  const orderBy = isOrdered ? sql` order by ${orderByColumns(scan, order)}` : sql``
  return ranges.map(
    (range) =>
      sql`select id, ${sql.raw(time)} as at_ms, ${columns} from ${from} as s where ${allOf(range, ...bounds)}${orderBy} limit ${limit}`,
  )
}

function orderByColumns({ isOldestFirst }: Scan, columns: readonly string[]): Sql {
  return sql.raw(columns.map((column) => (isOldestFirst ? column : `${column} desc`)).join(', '))
}
