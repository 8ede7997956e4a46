/**
 * The route of a database's messages: through the queue in the database, or through a broker.
 *
 * The route is stored in a single row. Consumer groups and idempotency records do not depend on it, so a
 * message takes effect only once, whichever way it travels. During a rolling deploy, workers with and without
 * a broker run together:
 *
 * 1. The route is the queue. Only workers without a broker take messages from the outbox. All workers consume
 *    from the queue.
 * 2. Once those workers have stopped, a worker with a broker declares the queue's groups on the broker, and
 *    changes the route. Every move to the queue locks and checks the route's row, so nothing is added to the
 *    queue after this.
 * 3. Workers with that broker relay the outbox. Each group first handles its remaining messages in the queue,
 *    and only then reads from the broker.
 *
 * Invariant: all messages of a key in the queue are older than its messages on the broker. A message that
 * reaches both is skipped the second time. See docs/design/messages.md.
 */

import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { isLeased } from '../../primitives/lease/heartbeat.ts'
import { readOnPrimary } from '../../store/on-primary.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { Broker } from '../broker/broker.ts'
import { outboxSource } from '../dead-letters/source.ts'
import { dropFloors } from '../outbox/floor.ts'
import { MOVED_COLUMNS } from '../outbox/relay/relay-statements.ts'
import { removedBefore, topicsInLog } from './retention.ts'

/** Returns the broker that carries the messages, as `routeTo` names it, or null for the queue in the database. */
export async function readRoute(store: Store): Promise<string | null> {
  const route = store.table('queue_head')
  const select = sql`select broker from ${route}`
  const [row] = await store.read<{ broker: string | null }>(select)
  if (row !== undefined) return row.broker
  await store.execute(sql`insert into ${route} (id) values (1) on conflict (id) do nothing`)
  return (await readOnPrimary<{ broker: string | null }>(store, select))[0]?.broker ?? null
}

/**
 * Returns the text that identifies a broker in the stored route: its name, followed by its id if it has one.
 */
export async function routeTo(broker: Broker): Promise<string> {
  return broker.identify === undefined ? broker.name : `${broker.name} ${await broker.identify()}`
}

export function otherRoute(broker: string): HoldfastError {
  return new HoldfastError('ROUTE_CHANGED', { broker })
}

/** Returns true if a relay of the outbox is running. */
export async function hasRelay(store: Store, outbox: string): Promise<boolean> {
  const rows = await store.read(sql`
    select 1 as found
    from ${store.table('lease')}
    where scope = ${`${outboxSource(outbox)}/members`}
      and ${isLeased(store)}
    limit 1`)
  return rows.length > 0
}

export interface TopicGroup {
  readonly topic: string
  readonly group: string
  readonly from?: 'earliest' | 'latest' | undefined
  /** True for a consumer with `from: 'beginning'`. See history.ts. */
  readonly needsHistory?: boolean | undefined
}

/**
 * Changes the route from the queue to `broker`. Declares all groups first, because some brokers keep a
 * message only for the groups that they know.
 */
export async function moveRoute(store: Store, broker: Broker, own: readonly TopicGroup[]): Promise<void> {
  const stored = await readOnPrimary<TopicGroup>(
    store,
    sql`select topic, group_name as "group" from ${store.table('queue_group')}`,
  )
  for (const { topic, group } of stored) await broker.prepareGroup?.({ topic, group })
  await prepareGroups(broker, own)
  await store.execute(
    sql`update ${store.table('queue_head')} set broker = ${await routeTo(broker)} where broker is null`,
  )
}

/** Returns the topics whose queued messages have no consumer yet, either in the queue or in `own`. */
export async function findUnreadTopics(store: Store, own: readonly TopicGroup[]): Promise<string[]> {
  const rows = await store.read<{ topic: string }>(sql`
    select t.topic
    from ${topicsInLog(store)}
    where not exists (select 1 from ${store.table('queue_group')} where topic = t.topic)
      and (select max(log_offset) from ${store.table('queue_message')} where topic = t.topic)
        >= ${removedBefore(store, sql`t.topic`)}`)
  return rows.map(({ topic }) => topic).filter((topic) => !own.some((group) => group.topic === topic))
}

/**
 * Declares groups before a relay starts. A missing destination is ignored here, because its consumer reports
 * it.
 */
export async function prepareGroups(broker: Broker, groups: readonly TopicGroup[]): Promise<void> {
  for (const { topic, group, from, needsHistory } of groups)
    await broker
      .prepareGroup?.({ topic, group, ...(from && { from }), ...(needsHistory && { needsHistory }) })
      .catch((error: unknown) => {
        if (!isHoldfastError(error, 'DESTINATION_UNAVAILABLE')) throw error
      })
}

/** Makes the queue in the database the route again. Messages that are still on the broker stay there. */
export async function resetRoute(store: Store): Promise<void> {
  const { table } = store
  await store.transaction(
    async (tx) => {
      await dropFloors(tx)
      await tx.execute(sql`update ${table('queue_head')} set broker = null`)
      // A message in the outbox may have reached the broker too, so consumers must check for its duplicate.
      await tx.execute(sql`update ${table('outbox')} set has_random_id = 0`)
      // Move parked messages back to the outbox, because the queue will accept them. Their old sequence
      // numbers keep the order.
      await tx.execute(sql`
        insert into ${table('outbox')} (sequence, ${MOVED_COLUMNS})
        select sequence, ${MOVED_COLUMNS}
        from ${table('outbox_parked')}`)
      await tx.execute(sql`delete from ${table('outbox_parked')}`)
      await tx.execute(sql`delete from ${table('outbox_key_queue')}`)
    },
    { isolation: 'repeatable-read' },
  )
}

/** Returns true if the group has ever subscribed to the queue. */
export async function hasUsedQueue(store: Store, { topic, group }: TopicGroup): Promise<boolean> {
  const rows = await readOnPrimary(
    store,
    sql`
    select 1 as found
    from ${store.table('queue_group')}
    where topic = ${topic}
      and group_name = ${group}`,
  )
  return rows.length > 0
}

/** A query that returns a row if the queue has messages that the group has not acknowledged. */
export function unreadInQueue(store: Store, { topic, group }: TopicGroup): Sql {
  const own = sql`
    select id
    from ${store.table('queue_group')}
    where topic = ${topic}
      and group_name = ${group}`
  // A group that does not exist yet will receive the retained messages.
  return sql`
    select 1 as found
    where exists (select 1 from ${store.table('queue_pending')} where group_id = (${own}))
      or not exists (${own})
      and exists (select 1 from ${store.table('queue_message')} where topic = ${topic})`
}
