/**
 * Renames and removes consumers.
 *
 * A consumer's first name is its *group*. Leases, idempotency records, parked messages and brokers use only the
 * group, so a rename moves nothing: it adds a row that maps a further name to the group.
 *
 * Invariant: the group of a name never changes. A process inserts the row of its name before it handles an
 * event, so the primary key decides between that process and a concurrent rename.
 */

import { isLeased } from '../../primitives/lease/heartbeat.ts'
import { PAUSED } from '../../primitives/lease/pause.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { consumerScope, inboxSource } from '../dead-letters/source.ts'
import { deleteGroup, type GroupName, lockTopic } from '../queue/log.ts'

export interface ConsumerName extends GroupName {
  readonly name: string
}

/** The owner of a removed consumer's leases. The rows stay, because an epoch must never decrease. */
export const REMOVED = ''

/** A consumer may have millions of waiting messages. */
const REMOVE_MS = 300_000

/** Returns the names of the consumers of these topics, or of all. The current name of each comes last. */
export function readConsumerNames(store: Store, topics?: readonly string[]): Promise<ConsumerName[]> {
  const where = topics ? sql`where ${store.dialect.isOneOf(sql`topic`, 'text', topics)}` : sql``
  return store.read(
    sql`select topic, name, group_name as "group" from ${store.table('consumer')} ${where} order by renames`,
  )
}

/** Sets the `group` of each definition. A name that the store does not know becomes a new consumer. */
export async function resolveGroups(
  store: Store,
  consumers: readonly (Omit<ConsumerName, 'group'> & { group: string })[],
): Promise<void> {
  if (consumers.length === 0) return
  const known = await readConsumerNames(
    store,
    consumers.map(({ topic }) => topic),
  )
  for (const consumer of consumers) {
    const { topic, name } = consumer
    const found = known.find((row) => row.topic === topic && row.name === name)
    consumer.group = found?.group ?? (await insertName(store, topic, name))
  }
}

async function insertName(store: Store, topic: string, name: string): Promise<string> {
  const insert = sql`insert into ${store.table('consumer')} as c (topic, name, group_name) values (${topic}, ${name}, ${name})
    on conflict (topic, name) do update set renames = c.renames returning group_name`
  const [row] = await store.transaction((tx) => tx.query<{ group_name: string }>(insert), {
    isolation: 'read-committed',
  })
  return row?.group_name as string
}

/** Returns false if another consumer of the topic has the name `to`, or has had it. */
export async function renameConsumer(
  store: Store,
  { topic, group }: GroupName,
  to: string,
): Promise<boolean> {
  const table = store.table('consumer')
  const changed = await store.execute(
    sql`insert into ${table} as c (topic, name, group_name, renames)
      values (${topic}, ${to}, ${group}, (select max(renames) + 1 from ${table} where topic = ${topic} and group_name = ${group}))
      on conflict (topic, name) do update set renames = excluded.renames where c.group_name = excluded.group_name`,
  )
  return changed === 1
}

/** The FROM and WHERE clauses for each kind of row that `removeConsumer` looks at. */
export function rowsOfConsumer(store: Store, { topic, group }: GroupName) {
  const { table } = store
  const [source, scope] = [inboxSource(group), consumerScope({ group, topic })]
  return {
    held: sql`${table('lease')} where scope in (${scope}, ${`${scope}/members`}) and ${isLeased(store)}`,
    queued: sql`${table('queue_pending')} where group_id = (select id from ${table('queue_group')} where topic = ${topic} and group_name = ${group})`,
    parked: sql`${table('inbox_parked')} where scope = ${source} and topic = ${topic}`,
    dead: sql`${table('dead_letter')} where source = ${source} and topic = ${topic}`,
    attempts: sql`${table('inbox_attempt')} where scope = ${source} and phase = ${topic}`,
    sessions: sql`${table('inbox_session')} where scope = ${scope}`,
    pause: sql`${table('lease')} where scope = ${PAUSED} and name = ${scope}`,
  } satisfies Record<string, Sql>
}

/**
 * Deletes all waiting work of a consumer in one transaction. Its names, its position and its idempotency records
 * stay. Returns false if a process runs the consumer.
 */
export function removeConsumer(store: Store, consumer: GroupName): Promise<boolean> {
  const { held, queued: _, ...others } = rowsOfConsumer(store, consumer)
  const [lease, scope] = [store.table('lease'), consumerScope(consumer)]
  async function remove(tx: Transaction): Promise<boolean> {
    await lockTopic(tx, consumer.topic)
    // The locks keep a process from acquiring a partition until the commit.
    await tx.query(sql`select 1 from ${lease} where scope = ${scope}${store.dialect.forUpdate()}`)
    if ((await tx.query(sql`select 1 from ${held}`)).length > 0) return false
    await tx.execute(sql`update ${lease} set owner = ${REMOVED}, until_ms = 0 where scope = ${scope}`)
    for (const rows of Object.values(others)) await tx.execute(sql`delete from ${rows}`)
    await deleteGroup(tx, consumer)
    return true
  }
  return store.transaction(remove, { isolation: 'read-committed', timeoutMs: REMOVE_MS })
}
