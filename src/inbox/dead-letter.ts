import { type Message, partitionOf } from '../broker/index.ts'
import { recordEffect } from '../effects/index.ts'
import type { LeaseRef } from '../lease/index.ts'
import { describeError, putDeadLetter } from '../outbox/index.ts'
import { type Store, sql, type Transaction } from '../store/index.ts'
import { effectOf } from './handle.ts'

/** The source of this group's dead letters. */
function sourceOf(group: string): string {
  return `inbox/${group}`
}

/** Returns the partition of the message at a broker that has `partitions` of them. */
export function homeOf(message: Pick<Message, 'id' | 'key'>, partitions: number): number {
  return partitionOf(message.key ?? message.id, partitions)
}

/**
 * Stores the message as a dead letter, with its effect row, so that a later copy is a duplicate. Returns false if the
 * message was finished before.
 */
export async function storeDeadLetter(
  tx: Transaction,
  message: Message,
  {
    group,
    lease,
    partitions,
    attempts,
    error,
  }: {
    readonly group: string
    readonly lease: LeaseRef
    readonly partitions: number
    readonly attempts: number
    readonly error: unknown
  },
): Promise<boolean> {
  const { kind } = await recordEffect(tx, { ...effectOf(group, message), lease })
  if (kind === 'repeated') return false
  await putDeadLetter(tx, {
    source: sourceOf(group),
    message,
    attempts,
    error,
    partition: homeOf(message, partitions),
  })
  return true
}

/** A dead letter that an operator wants to retry. */
export interface RequestedLetter {
  readonly id: string
  readonly message: Message
  /** Attempts before this one. */
  readonly attempts: number
}

/** Returns up to `limit` dead letters of these topics that an operator wants to retry, oldest first. */
export async function findRequested(
  tx: Transaction,
  {
    group,
    topics,
    limit,
  }: { readonly group: string; readonly topics: readonly string[]; readonly limit: number },
): Promise<RequestedLetter[]> {
  const rows = await tx.query<{
    id: string
    attempts: number
    message_id: string
    topic: string
    message_key: string | null
    payload: string
    headers: string | null
    published_at_ms: string | number | null
  }>(
    sql`select id, attempts, message_id, topic, message_key, payload, headers, published_at_ms from ${tx.store.table('dead_letter')}
      where source = ${sourceOf(group)} and retry_requested = 1
        and ${tx.store.dialect.isOneOf(sql.ident('topic'), 'text', topics)}
      order by failed_at_ms limit ${limit}`,
  )
  return rows.map((row) => ({
    id: row.id,
    attempts: Number(row.attempts),
    message: {
      id: row.message_id,
      topic: row.topic,
      key: row.message_key,
      payload: row.payload,
      headers: row.headers === null ? {} : (JSON.parse(row.headers) as Record<string, string>),
      publishedAtMs: Number(row.published_at_ms ?? 0),
    },
  }))
}

/**
 * Deletes the request before the handler starts, so that a message that kills its process does so once for each request.
 * Returns false if the request no longer exists.
 */
export async function takeRequest(store: Store, id: string, signal: AbortSignal): Promise<boolean> {
  const changed = await store.transaction(
    (tx) =>
      tx.execute(
        sql`update ${store.table('dead_letter')} set retry_requested = 0, attempts = attempts + 1
          where id = ${id} and retry_requested = 1`,
      ),
    { signal },
  )
  return changed === 1
}

/** Runs in the transaction that handles the message. Only one transaction can delete the row, so it replaces the effect row. */
export async function removeLetter(tx: Transaction, id: string): Promise<boolean> {
  return (await tx.execute(sql`delete from ${tx.store.table('dead_letter')} where id = ${id}`)) === 1
}

/** Keeps the letter after a failed retry, with the new reason, until the next request. */
export async function keepLetter(tx: Transaction, id: string, error: unknown): Promise<void> {
  const { reason, errorCode, stack } = describeError(error)
  await tx.execute(
    sql`update ${tx.store.table('dead_letter')} set reason = ${reason}, error_code = ${errorCode}, stack = ${stack},
      failed_at_ms = ${tx.store.dialect.nowMs} where id = ${id}`,
  )
}

/** Restores the request if the attempt was interrupted. */
export async function restoreRequest(tx: Transaction, id: string): Promise<void> {
  await tx.execute(
    sql`update ${tx.store.table('dead_letter')} set retry_requested = 1, attempts = attempts - 1
      where id = ${id} and retry_requested = 0`,
  )
}
