/**
 * A drain starts a part only when that part has due work, because starting it takes dozens of statements. Until then,
 * the part is *dormant*. But starting a part also registers its definitions in the store, so a part whose definitions
 * are new or have changed cannot be dormant.
 */

import { inboxSource } from '../../messaging/consumer-id.ts'
import { readRoute } from '../../messaging/queue/route.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { wakeEarly } from '../../work/claim/wake-early.ts'
import { isStoredAs } from '../../work/schedules/declared-schedules.ts'
import { readScheduleRows } from '../../work/schedules/schedule-rows.ts'
import type { DefinedConsumer, DefinedWork, Internals } from '../internals.ts'
import { type DrainPart, selectTrue } from './due-work.ts'

/** Returns the parts that a drain need not start until they have due work. */
export async function findDormantParts(
  owner: Internals,
  all: readonly DefinedWork[],
  partitions: number,
): Promise<Set<DrainPart>> {
  const { store } = owner
  const consumers = all.flatMap(({ consumer }) => consumer ?? [])
  const kinds = all.flatMap(({ definition }) => (definition ? definition.name : []))
  // A drain cannot see the events on a broker.
  const seesEvents =
    owner.openBroker === undefined && owner.brokers.size === 0 && (await readRoute(store)) === null
  const registered = await selectTrue<string | DefinedConsumer>(store, [
    ...kinds.map((name) => [name, hasHadRunner(store, name)] as const),
    ...(seesEvents ? consumers.map((one) => [one, isSettled(store, one, partitions)] as const) : []),
  ])
  const dormant = new Set<DrainPart>(consumers.filter((consumer) => registered.includes(consumer)))
  // The relay starts before any new consumer, so that `from: 'latest'` also skips the events in the outbox.
  if (seesEvents && dormant.size === consumers.length) dormant.add('relay')
  const knowsKinds = kinds.length > 0 && kinds.every((name) => registered.includes(name))
  if (knowsKinds && (await areSchedulesStored(store, all))) {
    await wakeEarly(store, ...kinds) // as a runner does when it starts
    dormant.add('runner')
  }
  return dormant
}

function hasHadRunner({ table }: Store, name: string): Sql {
  return sql`exists (select 1 from ${table('work_runner')} where name = ${name})`
}

/**
 * Returns the condition that the consumer has subscribed to the queue before, and has not used a broker since. A
 * consumer with parked messages must start even if none is due. Their stored retry delay may be too long, and only a
 * running consumer shortens it.
 */
function isSettled({ table }: Store, { topic, group }: DefinedConsumer, partitions: number): Sql {
  const isOwn = sql`topic = ${topic} and group_name = ${group}`
  return sql`
    exists (
      select 1
      from ${table('queue_group')}
      where ${isOwn}
        and partitions = ${partitions}
        and store_mark is not null
    )
    and not exists (select 1 from ${table('consumer')} where ${isOwn} and uses_broker = 1)
    and not exists (
      select 1
      from ${table('inbox_parked')}
      where scope = ${inboxSource(group)}
        and topic = ${topic}
    )`
}

async function areSchedulesStored(store: Store, all: readonly DefinedWork[]): Promise<boolean> {
  const schedules = all.flatMap(({ schedule }) => schedule ?? [])
  if (schedules.length === 0) return true
  const rows = await readScheduleRows(
    store,
    schedules.map(({ name }) => name),
  )
  return schedules.every((schedule) => rows.some((row) => isStoredAs(schedule, row)))
}
