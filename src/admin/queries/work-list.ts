/** Lists work items, using the `work_state` index, which has one range for each stored state and name. */

import { type Sql, sql } from '../../store/sql/sql.ts'
import { IS_IN_FLIGHT, IS_TIMED, inIndex } from '../../work/rows/conditions.ts'
import { currentState, currentWait, statesOf } from '../../work/rows/current-state.ts'
import { scopeOf } from '../../work/rows/rows.ts'
import { WORK_STATES } from '../../work/rows/states.ts'
import { NOUNS } from '../model/kinds.ts'
import type {
  Count,
  ListedWork,
  Page,
  Warning,
  WorkCounts,
  WorkGroup,
  WorkSelection,
  WorkState,
  WorkSummary,
} from '../model.ts'
import { headlineSql, limited, toContent } from '../paging/content.ts'
import { findKeys } from '../paging/groups.ts'
import { allOf, type BoundedReader, withCappedCounts } from '../paging/reader.ts'
import { type PageRequest, RANGES_MAX, type Scan } from '../paging/scan.ts'
import { readPage, searchToEnd } from '../paging/search.ts'
import { FAILURES } from './failures.ts'
import { withoutHolder } from './unattended.ts'
import { BY_STORED_STATE, UNFINISHED } from './work-counts.ts'
import { failureOf, readSummaries, summarizeWork } from './work-summaries.ts'
import { readTypes, TYPE } from './work-types.ts'

export async function withoutRunner(reader: BoundedReader): Promise<Warning[]> {
  const { keys } = await findKeys(reader, UNFINISHED)
  const groups = [...new Set(keys.map(({ name }) => name))].sort().map((name) => ({ key: { name } }))
  const names = (await withoutHolder(reader, groups, ({ name }) => [scopeOf(name)])).map(
    ({ key }) => key.name,
  )
  const typeOf = await readTypes(reader, names)
  return names.map((name) => ({
    kind: 'work',
    level: 'warning',
    subject: `${typeOf(name)} "${name}"`,
    found: `${NOUNS[typeOf(name)]}s named "${name}" have not finished, and no worker runs them`,
    advice: `start a worker that includes this ${typeOf(name)}`,
  }))
}

export async function readWorkPage(
  reader: BoundedReader,
  filter: WorkSelection,
  request: PageRequest,
): Promise<Page<ListedWork>> {
  const page = await findWorkIds(reader, filter, request)
  return { ...page, items: await listWorkById(reader, page.items) }
}

export async function findWorkIds(
  reader: BoundedReader,
  filter: WorkSelection,
  request: PageRequest,
): Promise<Page<{ readonly id: string }>> {
  return readPage(reader, await scanList(reader, filter), sql`name`, request)
}

export async function countMatches(reader: BoundedReader, filter: WorkSelection): Promise<WorkCounts> {
  const count = async (more: WorkSelection) =>
    (await findWorkIds(reader, { ...filter, ...more }, { limit: 1 })).total
  const states = {} as Record<WorkState, Count>
  for (const state of WORK_STATES) states[state] = await count({ state })
  return { states, needsRepair: await count({ needsRepair: true }) }
}

/**
 * A search reads these states first, because operators usually look for failing work, and many completed jobs
 * could otherwise hide it.
 */
export const TROUBLED: readonly WorkState[] = ['stuck', 'failed', 'retrying']
const UNTROUBLED = WORK_STATES.filter((state) => !TROUBLED.includes(state))

async function scanList(reader: BoundedReader, filter: WorkSelection): Promise<Scan> {
  const scan = await scanWork(reader, filter)
  if (scan.search === undefined || filter.state !== undefined) return scan
  const parts = [
    (await scanWork(reader, filter, TROUBLED)).ranges,
    (await scanWork(reader, filter, UNTROUBLED)).ranges,
  ]
  return { ...scan, search: { ...scan.search, parts } }
}

/** Searches the newest items in these states, and does not look up older ones by their id or key. */
export async function searchNewest(
  reader: BoundedReader,
  search: string,
  states: readonly WorkState[],
  request: PageRequest,
): Promise<Page<{ readonly id: string }>> {
  const scan = await scanWork(reader, { search }, states)
  return readPage(
    reader,
    { ...scan, search: scan.search && { ...scan.search, exact: [] } },
    sql`name`,
    request,
  )
}

export async function listWorkById(
  reader: BoundedReader,
  found: readonly { readonly id: string }[],
): Promise<ListedWork[]> {
  return withInputStarts(
    reader,
    await summarizeWork(
      reader,
      found.map(({ id }) => id),
    ),
  )
}

const INPUT_START = 120
/**
 * The size limit of an input that a list passes to `redact`. It is low, because `redact` needs the whole
 * input and a page has up to 200 of them.
 */
const REDACTED_BYTES_MAX = 16_384

async function withInputStarts(reader: BoundedReader, work: readonly WorkSummary[]): Promise<ListedWork[]> {
  if (work.length === 0) return []
  const { store, redact } = reader
  const input = redact
    ? limited('input', REDACTED_BYTES_MAX)
    : sql.raw(`substr(input, 1, ${INPUT_START + 1}) as input`)
  const ids = work.map(({ id }) => id)
  const rows = await store.read<{ id: string; input: string | null }>(
    sql`select id, ${input} from ${store.table('work')} where ${store.dialect.isOneOf(sql`id`, 'text', ids)}`,
  )
  const inputs = new Map(rows.map((row) => [row.id, row.input]))
  return work.map((item) => {
    const stored = inputs.get(item.id) ?? null
    if (stored === null) return { ...item, inputStart: null }
    const { text, withheld } = toContent(reader, stored, { kind: 'input', name: item.name })
    const start =
      text !== null && text.length > INPUT_START ? `${text.slice(0, INPUT_START - 1).toWellFormed()}…` : text
    return { ...item, inputStart: { text: start, withheld } }
  })
}

/** Lists items for the command line. Sorts all matches: first the stuck items, then the other unfinished ones. */
export async function listWork(
  reader: BoundedReader,
  filter: WorkSelection,
  limit: number,
): Promise<ListedWork[]> {
  const work = await readSummaries(
    reader,
    sql`
      ${isListed(reader, filter)}
      order by case when phase = 'stuck' then 0 when ended_at_ms is null then 1 else 2 end, started_at_ms, id
      limit ${limit}`,
  )
  return withInputStarts(reader, work)
}

/** Counts all matches of `listWork`, by name and state. */
export async function countWork(reader: BoundedReader, filter: WorkSelection): Promise<WorkGroup[]> {
  const { store, nowMs } = reader
  const rows = await store.read<{ name: string; state: WorkState; n: unknown; since_ms: unknown }>(sql`
    select name, state, count(*) as n, min(started_at_ms) as since_ms
    from (
      select name, ${currentState(store)} as state, started_at_ms
      from ${store.table('work')} as s
      where ${isListed(reader, filter)}
    ) as listed
    group by name, state
    order by name, state`)
  return rows.map(({ name, state, n, since_ms }) => ({
    name,
    state,
    count: { value: Number(n), isCapped: false },
    oldestAgeMs: Math.max(0, nowMs - Number(since_ms)),
  }))
}

/** Returns the ids of all matches of a search, in the order of a list. */
export async function searchAllWork(reader: BoundedReader, filter: WorkSelection) {
  const bounded = withCappedCounts(reader)
  return searchToEnd(bounded, await scanList(bounded, filter))
}

function isListed(reader: BoundedReader, filter: WorkSelection): Sql {
  const { olderThanMs } = filter
  const isOld = olderThanMs !== undefined && sql`started_at_ms < ${Math.floor(reader.nowMs - olderThanMs)}`
  return allOf(isSelected(reader, filter), isOld)
}

/** Returns the filter as an SQL condition on the table alias `s`. Ignores `olderThanMs` and a partial `search`. */
export function isSelected(
  { store }: Pick<BoundedReader, 'store'>,
  { ids, name, types, key, parent, state, cause, needsRepair, waitsFor, search, match }: WorkSelection,
  states?: readonly WorkState[],
): Sql {
  return allOf(
    ids && store.dialect.isOneOf(sql`id`, 'text', ids),
    name !== undefined && sql`name = ${name}`,
    types && store.dialect.isOneOf(TYPE, 'text', types),
    key !== undefined && sql`(${sql.join(rangesOfKey(key), ' or ')})`,
    parent !== undefined && sql`parent_id = ${parent} and parent_id > ''`,
    search !== undefined && match === 'exact' && sql`(${sql.join(rangesOfText(search), ' or ')})`,
    state && sql`${currentState(store)} = ${state}`,
    cause !== undefined && sql`cause = ${cause}`,
    needsRepair && sql`cause is not null`,
    waitsFor && sql`${currentWait(store)} = ${waitsFor}`,
    states && store.dialect.isOneOf(currentState(store), 'text', states),
  )
}

/**
 * Returns two conditions that together match `key`: one for an item's `key`, and one for its unique or
 * debounce key. No item matches both conditions.
 */
function rangesOfKey(key: string): Sql[] {
  return [
    sql`(work_key = ${key} and ${inIndex('key')})`,
    sql`(dedup_key = ${key} and ${inIndex('dedupKey')} and coalesce(work_key, '') <> ${key})`,
  ]
}

/** Returns the conditions that together match the items with this id or key. */
function rangesOfText(text: string): Sql[] {
  return [sql`id = ${text}`, ...rangesOfKey(text).map((range) => sql`(${range} and id <> ${text})`)]
}

export async function scanWork(
  reader: BoundedReader,
  filter: WorkSelection,
  states?: readonly WorkState[],
): Promise<Scan> {
  const { search, match, ...fields } = filter
  const { olderThanMs, ids } = fields
  const selected = isSelected(reader, fields, states)
  const scan = {
    from: reader.store.table('work'),
    time: 'started_at_ms',
    untilMs: olderThanMs === undefined ? undefined : reader.nowMs - olderThanMs,
  }
  const exact = search === undefined ? [] : rangesOfText(search).map((range) => allOf(range, selected))
  if (search !== undefined && match === 'exact') return { ...scan, ranges: exact }
  return {
    ...scan,
    ranges: ((ids ?? fields.parent) === undefined ? await findRanges(reader, fields, states) : undefined) ?? [
      selected,
    ],
    search:
      search === undefined
        ? undefined
        : {
            text: search,
            plain: ['id', 'work_key', 'dedup_key', 'waits'],
            keys: ['id', 'work_key', 'dedup_key'],
            exact,
            error: shownError(reader),
            errorColumns: ['incarnation', 'phase', 'begun', 'reason'],
            kind: 'input',
            name: 'name',
          },
  }
}

/**
 * Returns SQL that selects the headline of an item's error. Errors are stored as JSON, and a search of the raw
 * JSON would also match field names and frames.
 */
function shownError(reader: BoundedReader): Sql {
  const failure = sql`case when ${IS_IN_FLIGHT} and begun = 1 then ${failureOf(reader.store)} end`
  return sql`coalesce(${headlineSql(reader, failure)}, ${headlineSql(reader, sql`reason`)})`
}

/** Returns the index ranges to scan for the filter, or undefined if there are too many. */
async function findRanges(
  reader: BoundedReader,
  filter: WorkSelection,
  states: readonly WorkState[] | undefined,
): Promise<Sql[] | undefined> {
  const { name, types, key, state, waitsFor, cause, needsRepair } = filter
  if (key !== undefined) {
    const { key: _, ...others } = filter
    return rangesOfKey(key).map((range) => allOf(range, isSelected(reader, others, states)))
  }
  if (cause !== undefined) {
    const names = await findKeys(reader, {
      table: 'work',
      columns: ['name'],
      partial: sql`cause is not null`,
    })
    return names.keys.map((key) => allOf(sql`name = ${key.name}`, isSelected(reader, filter, states)))
  }
  if (needsRepair) {
    const { keys, hasMore } = await findKeys(reader, FAILURES.work.grouping)
    if (hasMore || keys.length > RANGES_MAX) return undefined
    return keys.map((key) =>
      allOf(sql`name = ${key.name} and cause = ${key.cause}`, isSelected(reader, filter, states)),
    )
  }
  const wanted = (states ?? WORK_STATES).filter((one) => one === (state ?? one))
  const mayMatch = (stored: WorkState): boolean =>
    statesOf(stored).some((one) => wanted.includes(one)) &&
    (waitsFor === undefined || mayWait(stored, waitsFor))
  const { keys, hasMore } = await findKeys(reader, {
    ...BY_STORED_STATE,
    includes: (stored) => mayMatch(stored as WorkState),
  })
  // Skip the kinds whose type the filter excludes. Otherwise the query would scan all their rows without
  // finding a match.
  const typeOf = await readTypes(reader, types ? keys.map((one) => one.name) : [])
  const ranges = keys
    .filter((one) => one.name === (name ?? one.name) && (types?.includes(typeOf(one.name)) ?? true))
    .map((one) =>
      allOf(
        rangeOf(reader, one.state as WorkState, one.name, wanted),
        // Every item stored as `retrying` waits for a retry. Omit the condition for that state, so that an
        // index-only scan can count its rows.
        waitsFor && one.state !== 'retrying' && isSelected(reader, { waitsFor }),
        types && isSelected(reader, { types }),
      ),
    )
  return hasMore || ranges.length > RANGES_MAX ? undefined : ranges
}

function mayWait(stored: WorkState, wait: WorkSelection['waitsFor']): boolean {
  return (
    stored === 'compensating' || (wait === 'retry' ? ['running', 'retrying'] : ['waiting']).includes(stored)
  )
}

/** Selects those items with this stored state and name that are now in one of the `wanted` states. */
function rangeOf(
  { store, nowMs, maxCount }: BoundedReader,
  stored: WorkState,
  name: string,
  wanted: readonly WorkState[],
): Sql {
  const range = sql`state = ${stored} and name = ${name}`
  if (statesOf(stored).every((one) => wanted.includes(one))) return range
  if (stored === 'running' || wanted.includes(stored))
    return sql`${range} and ${store.dialect.isOneOf(currentState(store), 'text', wanted)}`
  // Avoid scanning a million delayed items to find the few that are due.
  return sql`id in (
    select id
    from ${store.table('work')}
    where ${range}
      and ${IS_TIMED}
      and poll_at_ms <= ${nowMs}
    order by poll_at_ms
    limit ${maxCount + 1}
  )`
}
