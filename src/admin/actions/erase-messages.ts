/**
 * Erases messages by deleting their rows. If only the payload were cleared, a consumer that is added later
 * would receive an empty message.
 */
import { parseJsonOr } from '../../core/validation/json.ts'
import { lockTopic } from '../../messaging/queue/log.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { parseIdentity } from '../../work/rows/rows.ts'
import { MESSAGE_HEADERS } from '../../work/saga/message-step.ts'
import type { ItemResult } from '../model.ts'

export interface StoredMessage {
  /** The offset, if the message is in the log. */
  readonly place: string
  readonly topic: string
  readonly id: string
  /** The saga whose command or reply this is. */
  readonly workId: string | undefined
  /** Why the message is not finished. */
  readonly obstacle: string | undefined
}

const WAITING = {
  outbox: 'is not sent yet',
  outbox_later: 'is delayed',
  outbox_parked: 'waits for the broker',
  inbox_parked: 'waits for a retry',
  dead_letter: 'is a dead letter; retry or purge it with "holdfast dead-letters"',
}

/**
 * Searches all message tables in one statement. Separate statements could miss a message that moves from one
 * table to another.
 */
export async function findMessages(tx: Transaction, where: Sql): Promise<StoredMessage[]> {
  const { table } = tx.store
  const from = (name: string, place: string, obstacle: Sql): Sql =>
    sql`
      select
        cast(${sql.raw(place)} as text) as place,
        topic, message_id, headers,
        cast(${obstacle} as text) as obstacle
      from ${table(name)} as m
      where ${where}`
  const selects = [
    ...Object.entries(WAITING).map(([name, obstacle]) => from(name, "''", sql`${obstacle}`)),
    from(
      'queue_message',
      'log_offset',
      sql`case when ${isUnfinished(tx.store)} then 'waits for a consumer' end`,
    ),
  ]
  const rows = await tx.query<
    Record<'place' | 'topic' | 'message_id', string> & Record<'headers' | 'obstacle', string | null>
  >(replanned(sql.join(selects, ' union all ')))
  return rows.map(({ place, topic, message_id, headers, obstacle }) => ({
    place,
    topic,
    id: message_id,
    workId: parseIdentity(String(Object(parseJsonOr(headers ?? '{}', {}))[MESSAGE_HEADERS.saga]))?.id,
    obstacle: obstacle ?? undefined,
  }))
}

export function refusalsOf(messages: readonly StoredMessage[]): ItemResult[] {
  return messages.flatMap(({ topic, id, obstacle }) =>
    obstacle === undefined ? [] : { id: `message ${id} of ${topic}`, outcome: 'skipped', reason: obstacle },
  )
}

/** Deletes the finished messages. Returns false if one of them has changed since it was found. */
export async function eraseMessages(tx: Transaction, messages: readonly StoredMessage[]): Promise<boolean> {
  const { table, dialect } = tx.store
  const finished = messages.filter(({ obstacle }) => obstacle === undefined)
  let deleted = 0
  for (const topic of new Set(finished.map((one) => one.topic).sort())) {
    const offsets = finished.flatMap((one) => (one.topic === topic ? BigInt(one.place) : []))
    await lockTopic(tx, topic) // keeps a new consumer group from queuing these messages meanwhile
    const count = await tx.execute(sql`
      delete from ${table('queue_message')} as m
      where topic = ${topic}
        and ${dialect.isOneOf(sql`log_offset`, 'bigint', offsets)}
        and not ${isUnfinished(tx.store)}`)
    await lockTopic(tx, topic, { erased: count })
    deleted += count
  }
  return deleted === finished.length
}

function isUnfinished({ table }: Store): Sql {
  return sql`exists (
    select 1
    from ${table('queue_group')} as g
    cross join ${table('queue_pending')} as p
    where g.topic = m.topic
      and p.group_id = g.id
      and p.partition_no = m.partition_no % g.partitions
      and p.log_offset = m.log_offset
  )`
}
