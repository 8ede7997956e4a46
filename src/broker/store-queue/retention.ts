import { failpoint } from '../../core/failpoint.ts'
import { sql } from '../../store/sql.ts'
import type { Store } from '../../store/store.ts'

export interface RetentionOptions {
  /** How long messages are kept after every known group has acknowledged them. */
  readonly retentionMs: number
  /** How long messages are kept that a group has not acknowledged. Default: forever. */
  readonly retentionMaxMs?: number | undefined
}

/** Rows that one transaction deletes. */
const BATCH = 1_000

/**
 * Deletes old messages from the beginning of each partition, in one transaction per partition. Returns the number of
 * deleted messages. `more` is true if a batch was full.
 *
 * Several processes may run it concurrently. A group is known from its first subscription on. A topic without groups keeps
 * all messages until `retentionMaxMs`.
 */
export async function sweep(
  store: Store,
  options: RetentionOptions,
  signal: AbortSignal,
): Promise<{ removed: number; more: boolean }> {
  let removed = 0
  let more = false
  for (const candidate of await findCandidates(store, signal)) {
    const count = await removeOld(store, candidate, options, signal)
    removed += count
    more ||= count >= BATCH
  }
  return { removed, more }
}

interface Candidate {
  readonly id: bigint
  readonly first: bigint
  readonly end: bigint
  /** Every known group has acknowledged everything below this offset. The beginning of the log if no group is known. */
  readonly consumed: bigint
}

async function findCandidates(store: Store, signal: AbortSignal): Promise<Candidate[]> {
  const rows = await store.transaction(
    (tx) =>
      tx.query<{ id: string; first_offset: string; next_offset: string; consumed: string | null }>(
        sql`select p.id, p.first_offset, p.next_offset, (select min(c.next_offset) from ${store.table('queue_cursor')} c where c.partition_id = p.id) as consumed from ${store.table('queue_partition')} p where p.first_offset < p.next_offset`,
      ),
    { readOnly: true, signal },
  )
  return rows.map((row) => ({
    id: BigInt(row.id),
    first: BigInt(row.first_offset),
    end: BigInt(row.next_offset),
    consumed: BigInt(row.consumed ?? row.first_offset),
  }))
}

async function removeOld(
  store: Store,
  { id, first, end, consumed }: Candidate,
  { retentionMs, retentionMaxMs }: RetentionOptions,
  signal: AbortSignal,
): Promise<number> {
  const limit = min(end, first + BigInt(BATCH))
  const message = store.table('queue_message')
  const partition = store.table('queue_partition')
  // The batch ends before the first message that must stay.
  const mustStay = [
    sql`(log_offset < ${consumed} and appended_at_ms > ${store.dialect.nowMs} - ${Math.ceil(retentionMs)})`,
    retentionMaxMs === undefined
      ? sql`log_offset >= ${consumed}`
      : sql`(log_offset >= ${consumed} and appended_at_ms > ${store.dialect.nowMs} - ${Math.ceil(retentionMaxMs)})`,
  ]
  const [row] = await store.transaction(
    (tx) =>
      tx.query<{ stay: string | null }>(
        sql`select min(log_offset) as stay from ${message} where partition_id = ${id} and log_offset >= ${first} and log_offset < ${limit} and (${sql.join(mustStay, ' or ')})`,
      ),
    { readOnly: true, signal },
  )
  const boundary = row?.stay == null ? limit : BigInt(row.stay)
  if (boundary <= first) return 0
  return store.transaction(
    async (tx) => {
      const count = await tx.execute(
        sql`delete from ${message} where partition_id = ${id} and log_offset >= ${first} and log_offset < ${boundary}`,
      )
      await failpoint('store-queue.sweep.deleted')
      // Last, because publishers of the partition wait for this row until COMMIT.
      await tx.execute(
        sql`update ${partition} set first_offset = ${boundary} where id = ${id} and first_offset < ${boundary}`,
      )
      return count
    },
    { isolation: 'read-committed', signal },
  )
}

function min(a: bigint, b: bigint): bigint {
  return a < b ? a : b
}
