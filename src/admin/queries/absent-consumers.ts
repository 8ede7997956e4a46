/**
 * Finds consumers that are not reading from their broker, because no process runs them or the broker rejects
 * them. Holdfast cannot count the backlog on a broker, so it reports the duration of their absence as their
 * lag.
 */
import type { ConsumerId } from '../../messaging/consumer-id.ts'
import { consumerIdSql } from '../../messaging/consumer-id-sql.ts'
import { REMOVED, usesBroker } from '../../messaging/inbox/consumer-life-cycle.ts'
import { drainedScopes } from '../../primitives/lease/drained.ts'
import { leaseEnd } from '../../primitives/lease/heartbeat.ts'
import { sql } from '../../store/sql/sql.ts'
import type { BoundedReader } from '../paging/reader.ts'

interface AbsentConsumer extends ConsumerId {
  /** The current name, which differs from the group after a rename. */
  readonly name: string
  /**
   * For how long no process has run the consumer. It is 0 while a process runs it, and between calls of
   * `drain` as long as the next call is not overdue.
   */
  readonly stoppedMs: number
  /** For how long the broker has rejected the consumer with GROUP_TAKEN, or 0. */
  readonly rejectedMs: number
}

export async function readAbsentConsumers({ store, nowMs }: BoundedReader): Promise<AbsentConsumer[]> {
  const { table, dialect } = store
  const scope = consumerIdSql.scope(sql`c.group_name`, sql`c.topic`)
  // The time at which the consumer's last lease expires. It is in the future while a process runs the
  // consumer.
  const lastLeaseEnd = sql`
    select max(${dialect.greatest}(${leaseEnd(store)}, coalesce(vacated_at_ms, 0)))
    from ${table('lease')}
    where scope in (${scope}, ${scope} || '/members')`
  const rows = await store.read<
    ConsumerId & { name: string; stopped_at_ms: unknown; rejected_at_ms: unknown }
  >(sql`
    select
      topic, name, rejected_at_ms,
      group_name as "group",
      case when ${scope} not in (${drainedScopes(store)}) then (${lastLeaseEnd}) end as stopped_at_ms
    from ${table('consumer')} as c
    where ${usesBroker(store)}
      and exists (select 1 from ${table('lease')} where scope = ${scope} and owner <> ${REMOVED})
      and renames = (
        select max(renames) from ${table('consumer')} where topic = c.topic and group_name = c.group_name
      )
    order by topic, name`)
  const ageOf = (atMs: unknown) => Math.max(0, nowMs - (Number(atMs) || nowMs))
  return rows
    .map(({ stopped_at_ms, rejected_at_ms, ...consumer }) => ({
      ...consumer,
      stoppedMs: ageOf(stopped_at_ms),
      rejectedMs: ageOf(rejected_at_ms),
    }))
    .filter(({ stoppedMs, rejectedMs }) => stoppedMs > 0 || rejectedMs > 0)
}
