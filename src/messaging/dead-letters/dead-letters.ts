/**
 * Retries and purges the dead letters of outboxes and inboxes.
 *
 * A retried dead letter returns in one of two ways:
 * - Outbox: one transaction moves it back to the end of the `outbox` table. The relay publishes it like a new
 *   message, with its original id.
 * - Inbox: its row gets `retry_requested = 1`. The consumer polls for such rows (every 5 s by default) and
 *   runs the handler once, without the broker. The handler's transaction deletes the row. If the handler
 *   fails, the row stays, with the new reason (inbox/dead-letter-retries.ts).
 */

import type { InsertColumn } from '../../store/sql/dialect.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { wakeRelays } from '../local-relays.ts'
import { outboxOf } from './source.ts'

/** Selects the dead letters that match all given fields. */
export interface DeadLetterFilter {
  readonly ids?: readonly string[]
  readonly source?: string
  readonly topic?: string
  readonly key?: string
  readonly cause?: string
  /** Matches dead letters that are at least this old, on the store's clock. Pass 0 to match any age. */
  readonly olderThanMs?: number
}

export function matching(
  store: Store,
  { ids, source, topic, key, cause, olderThanMs }: DeadLetterFilter,
): Sql {
  const { dialect } = store
  const clauses = [
    sql`1 = 1`,
    ids !== undefined && dialect.isOneOf(sql.ident('id'), 'text', ids),
    source !== undefined && sql`source = ${source}`,
    topic !== undefined && sql`topic = ${topic}`,
    key !== undefined && sql`substr(message_key, 1, 200) = substr(${key}, 1, 200) and message_key = ${key}`,
    cause !== undefined && sql`cause = ${cause}`,
    olderThanMs !== undefined && sql`failed_at_ms <= ${dialect.nowMs} - ${Math.ceil(olderThanMs)}`,
  ].filter((clause) => clause !== false)
  return sql.join(clauses, ' and ')
}

interface Locked {
  readonly id: string
  readonly source: string
}

/** Retries or purges the oldest matching dead letters in one transaction, and returns their ids. */
export async function changeDeadLetters(
  store: Store,
  verb: 'retry' | 'purge',
  where: Sql,
  limit: number,
): Promise<string[]> {
  const found = await store.transaction(
    async (tx) => {
      const deadLetterRows = await lockDeadLetters(tx, where, limit)
      if (deadLetterRows.length > 0)
        await (verb === 'retry' ? retryLockedDeadLetters : remove)(tx, deadLetterRows)
      return deadLetterRows
    },
    { isolation: 'read-committed' },
  )
  for (const name of new Set(found.map((deadLetter) => outboxOf(deadLetter.source)))) {
    if (name !== undefined) wakeRelays(store, name)
  }
  return found.map(({ id }) => id)
}

/** Locks the oldest matching dead letters. Skips rows that a concurrent `retry` or `purge` has locked. */
function lockDeadLetters(tx: Transaction, where: Sql, limit: number): Promise<Locked[]> {
  const { dialect } = tx.store
  return tx.query<Locked>(sql`
    select id, source
    from ${tx.store.table('dead_letter')}
    where ${where}
    order by failed_at_ms, id
    limit ${limit}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`)
}

async function retryLockedDeadLetters(tx: Transaction, deadLetterRows: readonly Locked[]): Promise<void> {
  const ofOutboxes = deadLetterRows.filter((deadLetter) => outboxOf(deadLetter.source) !== undefined)
  const others = deadLetterRows.filter((deadLetter) => outboxOf(deadLetter.source) === undefined)
  if (ofOutboxes.length > 0) {
    await copyToOutboxes(tx, ofOutboxes)
    await remove(tx, ofOutboxes)
  }
  if (others.length > 0) {
    await tx.execute(sql`
      update ${tx.store.table('dead_letter')}
      set retry_requested = 1, requested_at_ms = ${tx.store.dialect.nowMs}
      where ${idIn(tx.store, others)}`)
  }
}

const NAMED: readonly InsertColumn[] = [
  { name: 'id', type: 'text' },
  { name: 'name', type: 'text' },
]

/**
 * Copies dead letters back to their outboxes. INSERT ... SELECT avoids loading the payloads into this
 * process.
 */
async function copyToOutboxes(tx: Transaction, deadLetterRows: readonly Locked[]): Promise<void> {
  const { store } = tx
  const columns = sql.raw('partition_no, message_id, topic, message_key, payload, headers')
  const named = store.dialect.rowsAs(
    'named',
    NAMED,
    deadLetterRows.map(({ id, source }) => [id, outboxOf(source) as string]),
  )
  await tx.execute(sql`
    insert into ${store.table('outbox')} (name, ready_at_ms, published_at_ms, ${columns})
    select named.name, ${store.dialect.nowMs}, coalesce(published_at_ms, ${store.dialect.nowMs}), ${columns}
    from ${store.table('dead_letter')} as deadLetter
    join ${named} on named.id = deadLetter.id
    order by failed_at_ms, deadLetter.id`)
}

async function remove(tx: Transaction, deadLetterRows: readonly Locked[]): Promise<void> {
  await tx.execute(sql`delete from ${tx.store.table('dead_letter')} where ${idIn(tx.store, deadLetterRows)}`)
}

function idIn(store: Store, deadLetterRows: readonly Locked[]): Sql {
  return store.dialect.isOneOf(
    sql.ident('id'),
    'text',
    deadLetterRows.map((deadLetter) => deadLetter.id),
  )
}
