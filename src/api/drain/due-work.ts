/** Tells `worker.drain` whether the store has work that is due. */

import { consumerScope, inboxSource } from '../messaging/consumer-id.ts'
import { outboxSource } from '../messaging/dead-letters/source.ts'
import { readRoute, unreadInQueue } from '../messaging/queue/route.ts'
import { PAUSED } from '../primitives/lease/pause.ts'
import { byIndex } from '../store/sql/planner.ts'
import { type Sql, sql } from '../store/sql/sql.ts'
import { selectClaimable } from '../work/claim/candidates.ts'
import { overdueFrom } from '../work/claim/overdue.ts'
import { hasRate } from '../work/claim/rates.ts'
import { wakeEarly } from '../work/claim/wake-early.ts'
import { selectHeldWork } from '../work/rows/holders.ts'
import { scopeOf } from '../work/rows/rows.ts'
import { isStoredAs, versionsFor } from '../work/schedules/declared-schedules.ts'
import { dueSchedulesFrom, readScheduleRows } from '../work/schedules/schedule-rows.ts'
import type { DefinedWork, Internals } from './internals.ts'

/** Retries and sleeps that end within this time count as due, so that a drain includes the first retries. */
const SOON_MS = 1_000

/**
 * Returns true if `worker.drain` can return without acquiring any lease, because no work is due and all
 * definitions are already registered in the store.
 */
export async function mayStayIdle(
  owner: Internals,
  all: readonly DefinedWork[],
  partitions: number,
): Promise<boolean> {
  const { store } = owner
  const { table } = store
  if (owner.openBroker !== undefined || owner.brokers.size > 0) return false
  if ((await hasDueWork(owner, all)) || (await readRoute(store)) !== null) return false
  const known = all.flatMap(({ definition, consumer }) => {
    if (definition !== undefined)
      return sql`exists (select 1 from ${table('work_runner')} where name = ${definition.name})`
    if (consumer === undefined) return []
    // A consumer with parked messages must start even if none is due. Their stored retry delay may be too
    // long, and only a running consumer shortens it.
    return sql`
      exists (
        select 1
        from ${table('queue_group')}
        where topic = ${consumer.topic}
          and group_name = ${consumer.group}
          and partitions = ${partitions}
      )
      and not exists (
        select 1
        from ${table('inbox_parked')}
        where scope = ${inboxSource(consumer.group)}
          and topic = ${consumer.topic}
      )`
  })
  if (known.length === 0) return true
  if ((await store.read(sql`select 1 as found where ${sql.join(known, ' and ')}`)).length === 0) return false
  const workNames = all.flatMap(({ definition }) => (definition ? definition.name : []))
  if (workNames.length === 0) return true
  const schedules = all.flatMap(({ schedule }) => schedule ?? [])
  const rows = await readScheduleRows(
    store,
    schedules.map(({ name }) => name),
  )
  if (!schedules.every((schedule) => rows.some((row) => isStoredAs(schedule, row)))) return false
  await wakeEarly(store, ...workNames)
  return !(await hasDueWork(owner, all))
}

export async function hasDueWork(owner: Internals, all: readonly DefinedWork[]): Promise<boolean> {
  const rows = await owner.store.read<{ name: string }>(
    sql`select name from ${owner.store.table('lease')} where scope = ${PAUSED}`,
  )
  const active = all.filter(({ definition, consumer }) => {
    const scope = definition ? scopeOf(definition.name) : consumer && consumerScope(consumer)
    return rows.every(({ name }) => name !== scope)
  })
  // Check all tables in one statement, and thus one snapshot. Separate queries could miss work that moves
  // from one table to another between them.
  const anyExists = sql.join(
    dueRows(owner, active).map((rows) => sql`exists (${rows})`),
    ' or ',
  )
  return (await owner.store.read(byIndex(sql`select 1 as found where ${anyExists}`))).length > 0
}

function dueRows({ store, outbox, brokers }: Internals, all: readonly DefinedWork[]): Sql[] {
  const { table, dialect } = store
  const soon = sql`${dialect.nowMs} + ${sql.raw(String(SOON_MS))}`
  const definitions = all.flatMap(({ definition }) => definition ?? [])
  const schedules = all.flatMap(({ schedule }) => schedule ?? [])
  const isUnread = dialect.isOneOf(
    sql`unread_in`,
    'text',
    definitions.map(({ name }) => name),
  )
  return [
    ...[outbox.name, ...brokers.keys()].flatMap((name) => [
      sql`select 1 from ${table('outbox')} where name = ${name}`,
      sql`select 1 from ${table('outbox_later')} where name = ${name} and due_at_ms <= ${dialect.nowMs}`,
      sql`select 1 from ${table('outbox_key_queue')} where name = ${name} and due_at_ms <= ${soon}`,
    ]),
    ...(definitions.length === 0 ? [] : [sql`select 1 from ${table('work_signal')} where ${isUnread}`]),
    ...definitions.map(({ name }) => sql`select 1 from ${table('work_request')} where name = ${name}`),
    ...definitions.map(
      (definition) =>
        sql`select 1 from ${dueSchedulesFrom(store, definition.name, versionsFor(definition, schedules))}`,
    ),
    ...definitions.flatMap((definition) => [
      selectHeldWork(store, sql`1`, sql`name = ${definition.name} and ended_at_ms is null`),
      ...selectClaimable(store, definition, SOON_MS),
      ...(hasRate(definition) ? [sql`select 1 from ${overdueFrom(store, definition.name)}`] : []),
    ]),
    ...all.flatMap(({ consumer }) => {
      if (consumer === undefined) return []
      const { topic, group } = consumer
      return [
        unreadInQueue(store, consumer),
        sql`
          select 1
          from ${table('inbox_parked')}
          where scope = ${inboxSource(group)}
            and topic = ${topic}
          group by key_queue
          having max(due_at_ms) <= ${soon}
            or count(request) > 0`,
        sql`
          select 1
          from ${table('dead_letter')}
          where source = ${inboxSource(group)}
            and topic = ${topic}
            and retry_requested = 1`,
      ]
    }),
  ]
}

/**
 * Returns the scopes of all outboxes, consumers, schedules and kinds of work that a worker with these
 * definitions runs.
 */
export function scopesOf({ outbox, brokers }: Internals, all: readonly DefinedWork[]): string[] {
  return [
    ...[outbox.name, ...brokers.keys()].map((name) => outboxSource(name)),
    ...all.flatMap(({ definition }) => (definition ? scopeOf(definition.name) : [])),
    ...all.flatMap(({ consumer }) => (consumer ? consumerScope(consumer) : [])),
    ...all.flatMap(({ schedule }) => (schedule ? `schedule/${schedule.name}` : [])),
  ]
}
