/** Tells `advance` where to stop next. */

import { inboxSource } from '../../messaging/consumer-id.ts'
import { unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { hasRate } from '../../work/claim/rates.ts'
import type { ResolvedDefinition } from '../../work/definition/definition.ts'
import { inIndex } from '../../work/rows/conditions.ts'
import type { DefinedWork, Internals } from '../internals.ts'

/**
 * Returns the time until the next timer of a worker's parts, or Infinity. Ticks of schedules do not count, and
 * neither do the checks of an item that waits for matching code, because both go on forever.
 */
export async function untilNextTimerMs(owner: Internals, all: readonly DefinedWork[]): Promise<number> {
  const { store, outbox, brokers } = owner
  const { table, dialect } = store
  const isOwnOutbox = dialect.isOneOf(sql`name`, 'text', [outbox.name, ...brokers.keys()])
  const timers = [
    sql`select due_at_ms as at_ms from ${table('outbox_later')} where ${isOwnOutbox}`,
    sql`select due_at_ms as at_ms from ${table('outbox_key_queue')} where ${isOwnOutbox}`,
    ...all.flatMap(({ definition }) => (definition === undefined ? [] : timersOf(store, definition))),
    ...all
      .flatMap(({ consumer }) => consumer ?? [])
      .map(
        ({ group, topic }) => sql`
          select max(due_at_ms) as at_ms
          from ${table('inbox_parked')}
          where scope = ${inboxSource(group)}
            and topic = ${topic}
          group by key_queue`,
      ),
  ]
  let nextMs = Infinity
  for (const times of timers) {
    const [next] = await store.read<{ in_ms: unknown }>(sql`
      select min(at_ms) - ${dialect.nowMs} as in_ms
      from (${times}) as timers
      where at_ms > (select ${dialect.nowMs})`)
    nextMs = Math.min(nextMs, Number(next?.in_ms ?? Infinity))
  }
  return Math.max(0, nextMs)
}

function timersOf({ table, dialect }: Store, definition: ResolvedDefinition): Sql[] {
  const waiting = sql`${table('work')} where name = ${definition.name} and ${inIndex('poll')}`
  const ofItems = sql`select poll_at_ms as at_ms from ${waiting} and ${unindexed(sql`mismatched_at_ms is null`)}`
  const ofRates = sql`
    select window_at_ms + window_ms as at_ms
    from ${table('work_rate_window')}
    where exists (select 1 from ${waiting} and poll_at_ms <= (select ${dialect.nowMs}))`
  return hasRate(definition) ? [ofItems, ofRates] : [ofItems]
}
