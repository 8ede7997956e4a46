/** Counts sagas by name and state. The cost does not grow with the number of sagas, so a large count is capped. */

import { type Sql, sql } from '../../../store/sql/sql.ts'
import { currentState, statesOf } from '../../../workflows/saga/journal/current-state.ts'
import { hasEnded } from '../../../workflows/saga/journal/states.ts'
import { IS_TIMED, inIndex } from '../../../workflows/saga/journal/tables.ts'
import type { Groups, Now, SagaGroup, SagaState } from '../model.ts'
import { countGroups, type Group, type Grouping, mergeGroups, totalOf } from '../paging/groups.ts'
import { type BoundedReader, capped, unionOf } from '../paging/reader.ts'
import { RANGES_MAX } from '../paging/scan.ts'

type GroupColumn = 'state' | 'name'

/** Groups by the column `state`, which lacks the changes that current-state.ts derives. */
export const BY_STORED_STATE: Grouping<GroupColumn> = {
  table: 'saga',
  columns: ['state', 'name'],
  order: 'started_at_ms',
  partial: inIndex('state'),
  time: 'started_at_ms',
}
export const UNFINISHED: Grouping<GroupColumn> = {
  ...BY_STORED_STATE,
  includes: (state) => !hasEnded(state as SagaState),
}

export async function groupSagas(
  reader: BoundedReader,
  grouping = BY_STORED_STATE,
): Promise<Groups<SagaGroup>> {
  const { groups, hasMore } = await countGroups(reader, grouping)
  const isExact = ({ key }: Group<GroupColumn>): boolean => statesOf(key.state as SagaState).length === 1
  const derived = await countDerived(
    reader,
    groups.filter((group) => !isExact(group)),
  )
  return {
    groups: mergeGroups(reader, [...groups.filter(isExact), ...derived], ['name', 'state']).map(
      ({ key, count, oldestAgeMs }) => ({
        name: key.name,
        state: key.state as SagaState,
        count,
        oldestAgeMs,
      }),
    ),
    hasMore,
    total: totalOf(reader, groups, hasMore),
  }
}

/** A saga that spends a short delay in memory is stored as running. */
const MAY_BE_FAILING: Grouping<GroupColumn> = {
  ...BY_STORED_STATE,
  includes: (state) => ['running', 'retrying', 'stuck'].includes(state),
}

export async function countFailing(reader: BoundedReader): Promise<Now['failing']> {
  const { groups } = await groupSagas(reader, MAY_BE_FAILING)
  const countOf = (wanted: SagaState) =>
    totalOf(
      reader,
      groups.filter(({ state }) => state === wanted),
    )
  return { retrying: countOf('retrying'), stuck: countOf('stuck') }
}

/** Counts the sagas of these groups again, by their current state. */
async function countDerived(
  reader: BoundedReader,
  groups: readonly Group<GroupColumn>[],
): Promise<Group<GroupColumn>[]> {
  const { store, nowMs } = reader
  const selects = groups.flatMap((group, place) => {
    // The first count has kept the budget of all groups together.
    const max = group.count.isCapped ? group.count.value : reader.maxCount
    return rangesOf(reader, group).map(
      (
        range,
      ) => sql`select cast(${place} as integer) as place, cast(${max} as integer) as max_count, state, count(*) as n, min(started_at_ms) as at_ms
        from (${range} limit ${max + 1}) as counted group by state`,
    )
  })
  const counted: Group<GroupColumn>[] = []
  for (let i = 0; i < selects.length; i += RANGES_MAX) {
    const rows = await store.read<{ state: string } & Record<'place' | 'max_count' | 'n' | 'at_ms', unknown>>(
      unionOf(selects.slice(i, i + RANGES_MAX)),
    )
    for (const { place, max_count, state, n, at_ms } of rows) {
      const { key, count: stored } = groups[Number(place)] as Group<GroupColumn>
      const count = capped(Number(n), Number(max_count))
      counted.push({
        key: { ...key, state },
        count: { ...count, isCapped: count.isCapped || (key.state === 'running' && stored.isCapped) },
        marked: 0,
        oldestAgeMs: Math.max(0, nowMs - Number(at_ms)),
      })
    }
  }
  return counted
}

/** Returns one SELECT for each index range of the group. */
function rangesOf({ store, nowMs }: BoundedReader, { key }: Group<GroupColumn>): Sql[] {
  const from = sql`started_at_ms from ${store.table('saga')} as s where state = ${key.state} and name = ${key.name}`
  if (key.state === 'running') return [sql`select ${currentState(store)} as state, ${from}`]
  const timed = (state: string, when: Sql) =>
    sql`select cast(${state} as text) as state, ${from} and ${IS_TIMED} and ${when} order by poll_at_ms`
  return [
    timed('queued', sql`poll_at_ms <= ${nowMs}`),
    timed(key.state, sql`poll_at_ms > ${nowMs}`),
    ...(key.state === 'waiting' ? [timed(key.state, sql`poll_at_ms is null`)] : []),
  ]
}
