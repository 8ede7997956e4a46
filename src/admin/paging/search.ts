/**
 * Searches a list for a text. No index helps with that, so each request searches a window of rows, and its cursor continues
 * after that window. The exact matches come first, followed by each group of index ranges in the scan's
 * `parts`.
 *
 * If `redact` is set, the text is redacted first and searched in this process. Searching the raw text would let an operator
 * guess a secret from the results or the response time.
 */
import { type Sql, sql } from '../../store/sql/sql.ts'
import { matchesSearch, spellingsOf } from '../model/text.ts'
import type { Page } from '../model.ts'
import { CONTENT_BYTES_MAX, redactText, TOO_LARGE, toContent } from './content.ts'
import { allOf, type BoundedReader, bytewise } from './reader.ts'
import {
  merged,
  type PageRequest,
  type PositionedRow,
  positionOf,
  readPlainPage,
  readRows,
  type Scan,
  type ScanPosition,
  type TextSearch,
} from './scan.ts'

const WINDOW_BYTES_MAX = 16 * 1024 * 1024
/** `redact` runs on each searched row, and blocks the application's event loop while it runs. */
const REDACTED_ROWS_MAX = 2_500

interface Searched {
  /** The matching rows, in the order of the scan. */
  readonly matches: readonly PositionedRow[]
  /** The last row that was searched, if further rows follow. */
  readonly end: ScanPosition | undefined
  /** The number of rows whose content was too large to search. */
  readonly skipped: number
}

/** Reads one page of a list. The cursor of a search has the form `PART/FOUND/POSITION`. */
export async function readPage<Row extends PositionedRow>(
  reader: BoundedReader,
  scan: Scan,
  columns: Sql,
  request: PageRequest,
): Promise<Page<Row>> {
  const { search } = scan
  if (search === undefined) return readPlainPage(reader, scan, columns, request)
  const { limit, progress = { part: 0, found: 0 } } = request
  const shown: PositionedRow[] = []
  let found = progress.found
  let skipped = 0
  let isPartial = false
  let next: string | null = null
  for (let part = progress.part; part <= lastPart(search) && !isPartial; part++) {
    const after = part === progress.part ? request.after : undefined
    const searched = await searchPart(reader, scan, search, { part, after })
    const taken = searched.matches.slice(0, limit - shown.length)
    shown.push(...taken)
    found += searched.matches.length
    skipped += searched.skipped
    isPartial = searched.end !== undefined
    const cursor = (position?: ScanPosition) =>
      `${part}/${progress.found + shown.length}/${position?.join(':') ?? ''}`
    if (taken.length < searched.matches.length) next ??= cursor(taken.map(positionOf).at(-1) ?? after)
    else if (isPartial) next ??= cursor(searched.end)
  }
  const rows = await readRows<Row>(reader, scanOf(reader, scan, shown), columns, { limit })
  const byId = new Map(rows.map((row) => [row.id, row]))
  return {
    items: shown.flatMap(({ id }) => byId.get(id) ?? []),
    next,
    total: { value: found, isCapped: isPartial },
    note: noteOf(search, skipped, isPartial && 'The search has not reached its end.'),
    nowMs: reader.nowMs,
  }
}

/**
 * Searches all rows, with one statement for each window of rows. This can take long, so it is meant for the
 * command line.
 */
export async function searchToEnd(
  reader: BoundedReader,
  scan: Scan,
): Promise<{ ids: string[]; note: string | null }> {
  const search = scan.search as TextSearch
  const ids = new Set<string>()
  let skipped = 0
  for (let part = 0; part <= lastPart(search); part++) {
    let after: ScanPosition | undefined
    do {
      const searched = await searchPart(reader, scan, search, { part, after })
      for (const { id } of searched.matches) ids.add(id)
      skipped += searched.skipped
      after = searched.end
    } while (after !== undefined)
  }
  return { ids: [...ids], note: noteOf(search, skipped, false) }
}

/**
 * Narrows a scan to the rows that a bulk action with a search text applies to: the exact matches, and the
 * matches in the first window of rows.
 */
export async function applySearch(
  reader: BoundedReader,
  scan: Scan,
): Promise<{ scan: Scan; note: string | null }> {
  const { search } = scan
  if (search === undefined) return { scan, note: null }
  const { matches, end, skipped } = await searchWindow(reader, scan, search, undefined)
  const exact = end === undefined ? [] : (await searchPart(reader, scan, search, { part: 0 })).matches
  const others = search.exact === undefined ? '' : ' Of the others, only exact ids and keys were found.'
  const partial =
    `Searched only the ${scan.isOldestFirst ? 'oldest' : 'newest'} rows, ` +
    `at most ${rowsMax(reader).toLocaleString('en')}.${others}`
  return {
    scan: scanOf(reader, scan, [...matches, ...exact]),
    note: noteOf(search, skipped, end !== undefined && partial),
  }
}

function scanOf({ store }: BoundedReader, scan: Scan, rows: readonly PositionedRow[]): Scan {
  const ids = rows.map(({ id }) => id)
  const ranges = ids.length === 0 ? [] : [store.dialect.isOneOf(sql`id`, 'text', ids)]
  return { ...scan, ranges, lead: undefined, untilMs: undefined, search: undefined }
}

function noteOf({ kind }: TextSearch, skipped: number, partial: string | false): string | null {
  const tooLarge =
    skipped > 0 &&
    `Rows whose ${kind} exceeded the size limit of the search: ${skipped.toLocaleString('en')}.`
  return [partial, tooLarge].filter(Boolean).join(' ') || null
}

function rowsMax({ maxCount, redact }: BoundedReader): number {
  return redact === undefined ? maxCount : Math.min(maxCount, REDACTED_ROWS_MAX)
}

function lastPart({ parts }: TextSearch): number {
  return parts?.length ?? 1
}

/**
 * Searches the group of rows with the number `part`. Group 0 has the exact matches, so the other groups
 * exclude them.
 */
async function searchPart(
  reader: BoundedReader,
  scan: Scan,
  search: TextSearch,
  { part, after }: { readonly part: number; readonly after?: ScanPosition | undefined },
): Promise<Searched> {
  const { exact = [], parts = [scan.ranges] } = search
  if (part > 0)
    return searchWindow(reader, { ...scan, ranges: parts[part - 1] ?? [] }, search, after, exact.length > 0)
  const rows = await readRows(reader, { ...scan, ranges: exact }, sql`1 as one`, {
    after,
    limit: reader.maxCount + 1,
  })
  const matches = rows.slice(0, reader.maxCount)
  return {
    matches,
    end: rows.length > matches.length ? matches.map(positionOf).at(-1) : undefined,
    skipped: 0,
  }
}

interface WindowRow extends PositionedRow, Record<'words' | 'headline' | 'origin', string> {
  readonly body: string | null
  readonly is_match: unknown
  readonly is_exact: unknown
  readonly is_end: unknown
}

async function searchWindow(
  reader: BoundedReader,
  scan: Scan,
  search: TextSearch,
  after: ScanPosition | undefined,
  omitsExact = false,
): Promise<Searched> {
  if (scan.ranges.length === 0) return { matches: [], end: undefined, skipped: 0 }
  const { text, kind } = search
  const rows = await reader.store.read<WindowRow>(selectWindow(reader, scan, search, after))
  const has = (within: string | null) => matchesSearch(text, within)
  const isHere = isSearchedHere(reader, text)
  const isMatch = ({ is_match, words, headline, origin, body }: WindowRow) =>
    Number(is_match) === 1 ||
    (isHere &&
      (has(words) ||
        (headline !== '' && has(redactText(reader, headline, { kind: 'error', name: origin }))) ||
        (body !== null && has(toContent(reader, body, { kind, name: origin }).text))))
  const end = rows.find((row) => Number(row.is_end) === 1)
  return {
    matches: rows.filter((row) => !(omitsExact && Number(row.is_exact) === 1) && isMatch(row)),
    end: end && positionOf(end),
    skipped: rows.filter(({ body }) => body === TOO_LARGE).length,
  }
}

/**
 * True if this process must search the rows. Besides `redact`, that concerns letters such as "ä", whose case
 * SQLite cannot change, and PostgreSQL only in some locales.
 */
function isSearchedHere({ redact }: BoundedReader, text: string): boolean {
  return redact !== undefined || /(?!\p{ASCII})\p{Cased}/u.test(text)
}

/**
 * Selects the next window of rows to search, which is limited both in rows and in bytes. The row that exceeds
 * the byte limit is still included. If the database searches, it returns only the matches,
 * the rows that are too large, and the last row.
 */
function selectWindow(
  reader: BoundedReader,
  scan: Scan,
  search: TextSearch,
  after: ScanPosition | undefined,
): Sql {
  const { store } = reader
  const { text, plain, keys = [], error, errorColumns, kind, name } = search
  const maxRows = rowsMax(reader)
  const isHere = isSearchedHere(reader, text)
  const words = sql.join(
    plain.map((one) => sql`coalesce(${sql.raw(one)}, '')`),
    " || ' ' || ",
  )
  const isExact = sql.join([sql`1 = 0`, ...keys.map((one) => sql`${sql.raw(one)} = ${text}`)], ' or ')
  // The subquery of each index range selects only plain columns. If it had the search expressions, the
  // database would plan them again for every range.
  const columns = sql.names(
    [...new Set([...plain, ...errorColumns, name, kind])].filter((one) => one !== 'id'),
  )
  const rows = sql`
    select
      id, at_ms,
      ${words} as words,
      coalesce(${error}, '') as headline,
      case when ${isExact} then 1 else 0 end as is_exact,
      ${sql.raw(`${name} as origin, ${kind} as body, coalesce(octet_length(${kind}), 0) as size`)}
    from (${merged(scan, columns, { after, limit: maxRows + 1 })}) as s`
  const isTooLarge = sql`size > ${CONTENT_BYTES_MAX}`
  const searchedSize = sql`(case when ${isTooLarge} then 0 else size end + octet_length(words))`
  const find = sql.raw(store.dialect.name === 'postgres' ? 'strpos' : 'instr')
  const lower = (value: Sql) => sql`lower(${bytewise(store, value)})`
  const content = sql`
    words || ' ' || headline || ' ' || case when ${isTooLarge} then '' else coalesce(body, '') end`
  const contains = (needle: string) =>
    sql`${find}(${lower(content)}, ${lower(sql`cast(${needle} as text)`)}) > 0`
  const isMatch = isHere ? sql`1 = 0` : sql`(${sql.join(spellingsOf(text).map(contains), ' or ')})`
  const isEnd = sql`next_id is not null and (n = ${maxRows} or bytes > ${WINDOW_BYTES_MAX})`
  // `sized` numbers the rows and adds up their sizes, so that the WHERE clause can end the window.
  return sql`
    select
      id, at_ms, words, headline, origin, is_exact,
      case when ${isEnd} then 1 else 0 end as is_end,
      case when ${isMatch} then 1 else 0 end as is_match,
      case when ${isTooLarge} then ${TOO_LARGE} else ${sql.raw(isHere ? 'body' : 'null')} end as body
    from (
      select *, row_number() over w as n, sum(${searchedSize}) over w as bytes, lead(id) over w as next_id
      from (${rows}) as searched
      window w as (rows unbounded preceding)
    ) as sized
    where case
      when n > ${maxRows} or bytes - ${searchedSize} > ${WINDOW_BYTES_MAX} then false
      else ${allOf(!isHere && sql`(${isTooLarge} or ${isEnd} or ${isMatch})`)}
    end
    order by n`
}
