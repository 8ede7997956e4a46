/**
 * If the queue is in the consumer's own database, the consumer marks a message as finished by deleting the
 * pending row, in the transaction that handles or parks the message. Only one transaction can delete the row,
 * so the message needs neither an idempotency record nor an acknowledgment.
 *
 * The claim also checks the lease, without locking it. This proves that the consumer still held the lease
 * when it read the message. A read after losing the lease could have missed an earlier message with the same
 * key, which the next holder had already parked.
 */

import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import type { LeaseEpoch } from '../../primitives/idempotency/record.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import type { Delivery } from '../broker/broker.ts'

export interface PendingRow {
  readonly groupId: bigint
  readonly partition: number
  readonly offset: string
  readonly appendedAtMs: string
  /** True if Holdfast has generated the id, so that no other message can be a duplicate of this one. */
  readonly hasRandomId: boolean
}

/** With `pending`, the subscriber must claim the row before it calls `ack`. */
export interface QueueDelivery extends Delivery {
  readonly pending?: PendingRow | undefined
}

/**
 * Makes the transaction fail unless it deletes all rows under the lease. The rows are from one partition. On
 * PostgreSQL, the claim is sent together with COMMIT.
 */
export async function claim(tx: Transaction, rows: readonly PendingRow[], lease: LeaseEpoch): Promise<void> {
  const [first] = rows
  if (first === undefined) return
  await failpoint('queue.claim.before')
  const { store } = tx
  const { scope, name, epoch, owner = null, serverRun = null } = lease
  if (store.dialect.name === 'postgres') {
    const { groupId, partition, offset, appendedAtMs } = first
    const list = (name: 'offset' | 'appendedAtMs') => `{${rows.map((row) => row[name])}}`
    const call =
      rows.length === 1
        ? sql`
            select ${store.table('queue_claim')}(
              ${groupId}::bigint, ${partition}::integer, ${BigInt(offset)}::bigint,
              ${BigInt(appendedAtMs)}::bigint, ${scope}::text, ${epoch}::bigint, ${owner}::text,
              ${serverRun}::integer
            ) as claimed`
        : sql`
            select ${store.table('queue_claim_all')}(
              ${groupId}::bigint, ${partition}::integer, ${list('offset')}::text::bigint[],
              ${list('appendedAtMs')}::text::bigint[], ${scope}::text, ${epoch}::bigint, ${owner}::text,
              ${serverRun}::integer
            ) as claimed`
    return tx.beforeCommit(sendLast, call)
  }
  const claimed = await tx.execute(sql`
    delete from ${store.table('queue_pending')}
    where ${matches(tx, rows)}
      and exists (
        select 1
        from ${store.table('lease')}
        where scope = ${scope}
          and name = ${name}
          and epoch = ${epoch}
          and owner = ${owner}
      )`)
  if (claimed < rows.length) throw finished(lease)
  await failpoint('queue.claim.deleted')
}

const sendLast = async (_tx: Transaction, [call]: readonly Sql[]) => call

/** @throws STALE_EPOCH if another transaction has finished the message, or the store has lost it */
export async function assertPending(tx: Transaction, row: PendingRow, lease: LeaseEpoch): Promise<void> {
  const find = sql`select 1 as found from ${tx.store.table('queue_pending')} where ${matches(tx, [row])}`
  if ((await tx.query(replanned(find))).length === 0) throw finished(lease)
}

function matches({ store }: Transaction, rows: readonly PendingRow[]): Sql {
  const { groupId, partition } = rows[0] as PendingRow
  // Without statistics, PostgreSQL before version 17 may search a list by reading the whole partition.
  const isAmong = (column: Sql, values: string[]) =>
    values.length === 1
      ? sql`${column} = ${BigInt(values[0] as string)}`
      : store.dialect.isOneOf(column, 'bigint', values.map(BigInt))
  return sql`group_id = ${groupId} and partition_no = ${partition}
    and ${isAmong(
      sql`log_offset`,
      rows.map((row) => row.offset),
    )} and ${isAmong(
      sql`appended_at_ms`,
      rows.map((row) => row.appendedAtMs),
    )}`
}

function finished({ scope, name, epoch }: LeaseEpoch): HoldfastError {
  const subject = `a message under the lease ${name} of "${scope}"`
  return new HoldfastError('STALE_EPOCH', { subject, presented: epoch, current: undefined })
}
