/** Counts items by name and state. The cost does not grow with the number of items, so a large count is capped. */

import { type Sql, sql } from '../../store/sql/sql.ts'
import { IS_TIMED, inIndex } from '../../work/rows/conditions.ts'
import { currentState, statesOf } from '../../work/rows/current-state.ts'
import { hasEnded } from '../../work/rows/states.ts'
import type { Groups, Overview, WorkGroup, WorkState } from '../model.ts'
import { countGroups, type Group, type Grouping, keyRows, mergeGroups, totalOf } from '../paging/groups.ts'
import { type BoundedReader, COUNT_MAX, capped } from '../paging/reader.ts'

type GroupColumn = 'state' | 'name'

/**
 * Groups by the stored `state` column. An item's current state can differ from it, for example once its delay
 * has passed (see current-state.ts).
 */
export const BY_STORED_STATE: Grouping<GroupColumn> = {
  table: 'work',
  columns: ['state', 'name'],
  order: 'started_at_ms',
  partial: inIndex('state'),
  time: 'started_at_ms',
}
export const UNFINISHED: Grouping<GroupColumn> = {
  ...BY_STORED_STATE,
  includes: (state) => !hasEnded(state as WorkState),
}

/** Returns how many of the oldest items of each kind and state a read may check for a condition that has no index. */
export function itemsChecked({ isExact }: BoundedReader): number {
  return isExact ? COUNT_MAX : 100
}

export async function groupWork(
  reader: BoundedReader,
  grouping = BY_STORED_STATE,
): Promise<Groups<WorkGroup>> {
  const { groups, hasMore } = await countGroups(reader, grouping)
  const isExact = ({ key }: Group<GroupColumn>): boolean => statesOf(key.state as WorkState).length === 1
  const derived = await countDerived(
    reader,
    groups.filter((group) => !isExact(group)),
  )
  return {
    groups: mergeGroups(reader, [...groups.filter(isExact), ...derived], ['name', 'state']).map(
      ({ key, count, oldestAgeMs }) => ({
        name: key.name,
        state: key.state as WorkState,
        count,
        oldestAgeMs,
      }),
    ),
    hasMore,
    total: totalOf(reader, groups, hasMore),
  }
}

/**
 * Groups the items that may be waiting for a retry. During a short retry delay, an item stays in its runner's
 * memory, and its stored state is still `running`.
 */
const MAY_BE_FAILING: Grouping<GroupColumn> = {
  ...BY_STORED_STATE,
  includes: (state) => ['running', 'retrying', 'compensating', 'stuck'].includes(state),
}

export async function countFailing(reader: BoundedReader): Promise<Overview['failing']> {
  const { groups } = await groupWork(reader, MAY_BE_FAILING)
  const inState = (wanted: WorkState) => groups.filter(({ state }) => state === wanted)
  const compensating = await countFailedCompensations(reader, inState('compensating'))
  return {
    retrying: totalOf(reader, [...inState('retrying'), ...compensating]),
    compensating: totalOf(reader, compensating),
    stuck: totalOf(reader, inState('stuck')),
  }
}

/** An item stays `compensating` while its compensation is retried, so only its calls show the failure. */
async function countFailedCompensations(reader: BoundedReader, groups: readonly WorkGroup[]) {
  if (groups.length === 0) return []
  const { table } = reader.store
  const limit = itemsChecked(reader)
  const oldest = sql`
    select incarnation
    from ${table('work')} as s
    where s.state = g.state
      and s.name = g.name
      and ${inIndex('state')}
    order by s.started_at_ms
    limit ${limit}`
  const failedCall = sql`
    select 1
    from ${table('work_call')} as c
    where c.incarnation = oldest.incarnation
      and c.attempts > 0
      and c.failure is not null
    limit 1`
  const rows = await reader.store.read<{ place: number; n: unknown }>(sql`
    select place, (select count((${failedCall})) from (${oldest}) as oldest) as n
    from ${keyRows(reader, ['state', 'name'], groups)}`)
  return rows.map(({ place, n }) => ({
    count: { value: Number(n), isCapped: Number(groups[Number(place)]?.count.value) > limit },
  }))
}

/** Counts the items of these groups again, by their current state. */
async function countDerived(
  reader: BoundedReader,
  groups: readonly Group<GroupColumn>[],
): Promise<Group<GroupColumn>[]> {
  const { store, nowMs, maxCount } = reader
  // Reuse the cap at which `countGroups` has stopped, so that this recount stays within the same row budget.
  const max = Math.min(maxCount, ...groups.flatMap(({ count }) => (count.isCapped ? count.value : [])))
  const counted: Group<GroupColumn>[] = []
  for (const [storedStates, state, range] of rangesOf(reader)) {
    const own = groups.filter(({ key }) => storedStates.includes(key.state as WorkState))
    if (own.length === 0) continue
    const keys = own.map(({ key }) => key)
    const concatenate = sql.raw(store.dialect.name === 'postgres' ? 'string_agg' : 'group_concat')
    const items = sql`
      select ${state} as state, started_at_ms
      from ${store.table('work')} as s
      where s.state = g.state
        and s.name = g.name ${range}
      limit ${max + 1}`
    const statsByState = sql`
      select state || ' ' || count(*) || ' ' || min(started_at_ms) as stats
      from (${items}) as counted
      group by state`
    // The counts of all states are joined into one string, because a scalar subquery can return only one
    // value.
    const rows = await store.read<{ place: number; stats: string | null }>(sql`
      select place, (select ${concatenate}(stats, ',') from (${statsByState}) as states) as stats
      from ${keyRows(reader, ['state', 'name'], keys)}`)
    for (const { place, stats } of rows) {
      const { key, count: stored } = own[Number(place)] as Group<GroupColumn>
      for (const [state = '', n, atMs] of stats?.split(',').map((one) => one.split(' ')) ?? []) {
        const count = capped(Number(n), max)
        counted.push({
          key: { ...key, state },
          count: { ...count, isCapped: count.isCapped || (key.state === 'running' && stored.isCapped) },
          marked: 0,
          oldestAgeMs: Math.max(0, nowMs - Number(atMs)),
        })
      }
    }
  }
  return counted
}

/**
 * Returns the index ranges in which the items of a group `g` are counted. Each entry also has the stored
 * states to which the range applies, and the current state of the rows in it.
 */
function rangesOf({ store, nowMs }: BoundedReader): [stored: WorkState[], state: Sql, range: Sql][] {
  const timed = (when: Sql) => sql`and ${IS_TIMED} and ${when} order by poll_at_ms`
  return [
    [['running'], currentState(store), sql``],
    [['scheduled', 'waiting'], sql`cast('queued' as text)`, timed(sql`poll_at_ms <= ${nowMs}`)],
    [['scheduled', 'waiting'], sql`s.state`, timed(sql`poll_at_ms > ${nowMs}`)],
    [['waiting'], sql`s.state`, timed(sql`poll_at_ms is null`)],
  ]
}
