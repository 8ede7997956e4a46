/** Lists sagas. The index `saga_state` has one range for each stored state and name. */

import { type Sql, sql } from '../../../store/sql/sql.ts'
import { currentState, currentWait, statesOf } from '../../../workflows/saga/journal/current-state.ts'
import { scopeOf } from '../../../workflows/saga/journal/rows.ts'
import { SAGA_STATES } from '../../../workflows/saga/journal/states.ts'
import { IS_IN_FLIGHT, IS_TIMED, inIndex } from '../../../workflows/saga/journal/tables.ts'
import type { Page, SagaSelection, SagaState, SagaSummary, Warning } from '../model.ts'
import { headlineSql } from '../paging/content.ts'
import { countGroups, findKeys, mergeGroups } from '../paging/groups.ts'
import { allOf, type BoundedReader, withCappedCounts } from '../paging/reader.ts'
import { type PageRequest, RANGES_MAX, readPage, type Scan } from '../paging/scan.ts'
import { BY_STORED_STATE, UNFINISHED } from './saga-counts.ts'
import { failureOf, readSummaries, summarizeSagas } from './saga-summaries.ts'
import { withoutHolder } from './unattended.ts'

export async function withoutRunner(reader: BoundedReader): Promise<Warning[]> {
  const groups = mergeGroups(reader, (await countGroups(withCappedCounts(reader), UNFINISHED)).groups, [
    'name',
  ])
  return (await withoutHolder(reader, groups, ({ name }) => [scopeOf(name)])).map(({ key: { name } }) => ({
    kind: 'saga',
    level: 'warning',
    subject: `saga "${name}"`,
    found: `sagas named "${name}" have not ended, and no worker runs them`,
    advice: 'start a worker that has this saga in its list',
  }))
}

export async function readSagaPage(
  reader: BoundedReader,
  filter: SagaSelection,
  request: PageRequest,
  states?: readonly SagaState[],
): Promise<Page<SagaSummary>> {
  const page = await readPage(reader, await scanSagas(reader, filter, states), sql`name`, request)
  return {
    ...page,
    items: await summarizeSagas(
      reader,
      page.items.map(({ id }) => id),
    ),
  }
}

/** Lists sagas for the command line. Sorts all matches: first the stuck sagas, then the other unfinished ones. */
export function listSagas(
  reader: BoundedReader,
  filter: SagaSelection,
  limit: number,
): Promise<SagaSummary[]> {
  const { olderThanMs } = filter
  const isOld = olderThanMs !== undefined && sql`started_at_ms < ${Math.floor(reader.nowMs - olderThanMs)}`
  return readSummaries(
    reader,
    sql`${allOf(isSelected(reader, filter), isOld)}
      order by case when phase = 'stuck' then 0 when ended_at_ms is null then 1 else 2 end, started_at_ms, id limit ${limit}`,
  )
}

/** Returns the filter as an SQL condition on the table alias `s`. Ignores `olderThanMs` and `search`. */
export function isSelected(
  { store }: Pick<BoundedReader, 'store'>,
  { ids, name, key, state, cause, waitsFor }: SagaSelection,
  states?: readonly SagaState[],
): Sql {
  return allOf(
    ids && store.dialect.isOneOf(sql`id`, 'text', ids),
    name !== undefined && sql`name = ${name}`,
    key !== undefined && sql`(${sql.join(rangesOfKey(key), ' or ')})`,
    state && sql`${currentState(store)} = ${state}`,
    cause !== undefined && sql`cause = ${cause}`,
    waitsFor && sql`${currentWait(store)} = ${waitsFor}`,
    states && store.dialect.isOneOf(currentState(store), 'text', states),
  )
}

/** A saga can have a key and a unique or debounce key. The two index ranges do not overlap. */
function rangesOfKey(key: string): Sql[] {
  return [
    sql`(saga_key = ${key} and ${inIndex('key')})`,
    sql`(dedup_key = ${key} and ${inIndex('dedupKey')} and coalesce(saga_key, '') <> ${key})`,
  ]
}

export async function scanSagas(
  reader: BoundedReader,
  filter: SagaSelection,
  states?: readonly SagaState[],
): Promise<Scan> {
  const { olderThanMs, search, ids } = filter
  return {
    from: reader.store.table('saga'),
    time: 'started_at_ms',
    ranges: (ids === undefined ? await findRanges(reader, filter, states) : undefined) ?? [
      isSelected(reader, filter, states),
    ],
    untilMs: olderThanMs === undefined ? undefined : reader.nowMs - olderThanMs,
    search:
      search === undefined
        ? undefined
        : {
            text: search,
            plain: ['id', 'waits'],
            error: shownError(reader),
            kind: 'input',
            name: 'name',
          },
  }
}

/**
 * Returns SQL that selects the headline of a saga's error. Errors are stored as JSON, and a search of the raw
 * JSON would also match field names and frames.
 */
function shownError(reader: BoundedReader): Sql {
  const failure = sql`case when ${IS_IN_FLIGHT} and begun = 1 then ${failureOf(reader.store)} end`
  return sql`coalesce(${headlineSql(reader, failure)}, ${headlineSql(reader, sql`reason`)})`
}

/** Returns the index ranges to scan for the filter, or undefined if there are too many. */
async function findRanges(
  reader: BoundedReader,
  filter: SagaSelection,
  states: readonly SagaState[] | undefined,
): Promise<Sql[] | undefined> {
  const { name, key, state, waitsFor, cause } = filter
  if (key !== undefined) {
    const { key: _, ...others } = filter
    return rangesOfKey(key).map((range) => allOf(range, isSelected(reader, others, states)))
  }
  if (cause !== undefined) {
    const names = await findKeys(reader, {
      table: 'saga',
      columns: ['name'],
      partial: sql`cause is not null`,
    })
    return names.keys.map((key) => allOf(sql`name = ${key.name}`, isSelected(reader, filter, states)))
  }
  const wanted = (states ?? SAGA_STATES).filter((one) => one === (state ?? one))
  const mayMatch = (stored: SagaState): boolean =>
    statesOf(stored).some((one) => wanted.includes(one)) &&
    (waitsFor === undefined || mayWait(stored, waitsFor))
  const { keys, hasMore } = await findKeys(reader, {
    ...BY_STORED_STATE,
    includes: (stored) => mayMatch(stored as SagaState),
  })
  const ranges = keys
    .filter((one) => one.name === (name ?? one.name))
    .map((one) =>
      allOf(
        rangeOf(reader, one.state as SagaState, one.name, wanted),
        waitsFor && isSelected(reader, { waitsFor }),
      ),
    )
  return hasMore || ranges.length > RANGES_MAX ? undefined : ranges
}

function mayWait(stored: SagaState, wait: SagaSelection['waitsFor']): boolean {
  return (
    stored === 'compensating' || (wait === 'retry' ? ['running', 'retrying'] : ['waiting']).includes(stored)
  )
}

/** Selects those sagas with this stored state and name that are now in one of the `wanted` states. */
function rangeOf(
  { store, nowMs, maxCount }: BoundedReader,
  stored: SagaState,
  name: string,
  wanted: readonly SagaState[],
): Sql {
  const range = sql`state = ${stored} and name = ${name}`
  if (statesOf(stored).every((one) => wanted.includes(one))) return range
  if (stored === 'running' || wanted.includes(stored))
    return sql`${range} and ${store.dialect.isOneOf(currentState(store), 'text', wanted)}`
  // The few delayed sagas that are due must not be searched among a million that are not.
  return sql`id in (select id from ${store.table('saga')} where ${range} and ${IS_TIMED} and poll_at_ms <= ${nowMs}
    order by poll_at_ms limit ${maxCount + 1})`
}
