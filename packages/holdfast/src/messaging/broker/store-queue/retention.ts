import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'

interface QueueRetentionOptions {
  /** The age at which a message is deleted if all registered groups have acknowledged it. */
  readonly retentionMs: number
  /** How long messages are kept if a group has not acknowledged them. Default: forever. */
  readonly maxRetentionMs?: number | undefined
}

/** The maximum number of rows that one transaction deletes. */
const BATCH = 1_000

/**
 * Deletes old messages from the beginning of each partition, in one transaction per partition. Returns the
 * number of deleted messages. `more` is true if a batch was full.
 *
 * Several processes may sweep concurrently. A topic without registered groups keeps its messages for
 * `maxRetentionMs`.
 */
export async function sweep(
  store: Store,
  options: QueueRetentionOptions,
  signal: AbortSignal,
): Promise<{ removed: number; more: boolean }> {
  let removed = 0
  let more = false
  const reading = { readOnly: true, signal }
  for (const candidate of await store.transaction((tx) => findCandidates(tx), reading)) {
    // This read-only check avoids a write transaction if there is nothing to delete.
    const boundary = await store.transaction((tx) => findBoundary(tx, candidate, options), reading)
    if (boundary <= candidate.first) continue
    const count = await store.transaction((tx) => removeOld(tx, candidate.id, options), {
      isolation: 'read-committed',
      signal,
    })
    removed += count
    more ||= count >= BATCH
  }
  return { removed, more }
}

interface PrunablePartition {
  readonly id: bigint
  readonly first: bigint
  readonly end: bigint
  /** All groups have acknowledged the messages below this offset. Equals `first` if no group exists. */
  readonly consumed: bigint
}

async function findCandidates(tx: Transaction, id?: bigint): Promise<PrunablePartition[]> {
  const { store } = tx
  const only = id === undefined ? sql`` : sql` and p.id = ${id}`
  const rows = await tx.query<{
    id: string
    first_offset: string
    next_offset: string
    consumed: string | null
  }>(
    sql`select p.id, p.first_offset, p.next_offset, (select min(c.next_offset) from ${store.table('queue_cursor')} c where c.partition_id = p.id) as consumed from ${store.table('queue_partition')} p where p.first_offset < p.next_offset${only}`,
  )
  return rows.map((row) => ({
    id: BigInt(row.id),
    first: BigInt(row.first_offset),
    end: BigInt(row.next_offset),
    consumed: BigInt(row.consumed ?? row.first_offset),
  }))
}

/** Returns the offset below which messages can be deleted, limited to one batch. */
async function findBoundary(
  tx: Transaction,
  { id, first, end, consumed }: PrunablePartition,
  { retentionMs, maxRetentionMs }: QueueRetentionOptions,
): Promise<bigint> {
  const { store } = tx
  const limit = min(end, first + BigInt(BATCH))
  const message = store.table('queue_message')
  // A wrong clock may have given the oldest messages future timestamps, which would delay their deletion. Use
  // the first valid timestamp after them instead. They are at least that old.
  const next = sql`from ${message} where partition_id = ${id} and log_offset >= ${first} and appended_at_ms <= ${store.dialect.nowMs} order by log_offset limit 1`
  const appendedAtMs = sql`case when log_offset < (select log_offset ${next}) then (select appended_at_ms ${next}) else appended_at_ms end`
  // The batch ends before the first message that must stay.
  const mustStay = [
    sql`(log_offset < ${consumed} and ${appendedAtMs} > ${store.dialect.nowMs} - ${Math.ceil(retentionMs)})`,
    maxRetentionMs === undefined
      ? sql`log_offset >= ${consumed}`
      : sql`(log_offset >= ${consumed} and ${appendedAtMs} > ${store.dialect.nowMs} - ${Math.ceil(maxRetentionMs)})`,
  ]
  const [row] = await tx.query<{ stay: string | null }>(
    sql`select min(log_offset) as stay from ${message} where partition_id = ${id} and log_offset >= ${first} and log_offset < ${limit} and (${sql.join(mustStay, ' or ')})`,
  )
  return row?.stay == null ? limit : BigInt(row.stay)
}

/**
 * Finds and deletes old messages. Both steps must be in one transaction, because after a failover the same
 * offsets could belong to new messages.
 */
async function removeOld(tx: Transaction, id: bigint, options: QueueRetentionOptions): Promise<number> {
  const [candidate] = await findCandidates(tx, id)
  if (candidate === undefined) return 0
  const boundary = await findBoundary(tx, candidate, options)
  const count = await tx.execute(
    sql`delete from ${tx.store.table('queue_message')} where partition_id = ${id} and log_offset >= ${candidate.first} and log_offset < ${boundary}`,
  )
  await failpoint('store-queue.sweep.deleted')
  // Update this row last, because its lock blocks the partition's publishers until COMMIT.
  await tx.execute(
    sql`update ${tx.store.table('queue_partition')} set first_offset = ${boundary} where id = ${id} and first_offset < ${boundary}`,
  )
  return count
}

function min(a: bigint, b: bigint): bigint {
  return a < b ? a : b
}
