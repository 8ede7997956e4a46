import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { HoldfastError, isHoldfastError } from '../../../core/errors/errors.ts'
import type { InsertColumn } from '../../../store/sql/dialect.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { OwnTransaction, Transaction } from '../../../store/store.ts'
import type { Message } from '../broker.ts'
import { serverChanged } from './origin-verifier.ts'

export interface PartitionedMessage {
  readonly partition: number
  readonly partitionId: bigint
  readonly message: Message
}

/**
 * Appends messages to their partitions in three statements. Returns the new end offset of each partition.
 *
 * Guarantee: the offsets of a partition become visible in order and without gaps, because the partition's row
 * is locked until COMMIT. A reader that has seen an offset has seen all offsets below it.
 * @throws STORE_UNAVAILABLE if a cached partition id is out of date (see `isPartitionGone`)
 * @throws STORE_UNAVAILABLE if the server has restarted or failed over since `serverRun` was read
 */
export async function append(
  tx: OwnTransaction,
  partitioned: readonly PartitionedMessage[],
  serverRun?: number,
): Promise<ReadonlyMap<bigint, bigint>> {
  const ids = [...new Set(partitioned.map((p) => p.partitionId))]
  const { partitions, nowMs } = await lockPartitions(tx, ids)
  const ends = new Map<bigint, bigint>()
  await tx.execute(
    tx.store.dialect.insertRows(
      tx.store.table('queue_message'),
      COLUMNS,
      partitioned.map(({ partition, partitionId, message }) => {
        const row = partitions.get(partitionId)
        if (row?.topic !== message.topic || Number(row.partition_no) !== partition)
          throw new HoldfastError('STORE_UNAVAILABLE', { reason })
        if (serverRun !== undefined && Number(row.server_run) !== serverRun) throw serverChanged()
        const offset = ends.get(partitionId) ?? BigInt(row.next_offset)
        ends.set(partitionId, offset + 1n)
        return [
          partitionId,
          offset,
          message.id,
          message.key,
          message.payload,
          JSON.stringify(message.headers),
          message.publishedAtMs,
          nowMs,
        ]
      }),
    ),
  )
  await failpoint('store-queue.append.inserted')
  await advance(tx, ids)
  return ends
}

const reason =
  'the id of a queue partition has changed, for example after a restore, a failover or a truncation of the tables'

/** Returns whether `append` failed because the cached partition ids are out of date. */
export function isPartitionGone(error: unknown): boolean {
  return isHoldfastError(error, 'STORE_UNAVAILABLE') && error.details.reason === reason
}

const COLUMNS: readonly InsertColumn[] = [
  { name: 'partition_id', type: 'bigint' },
  { name: 'log_offset', type: 'bigint' },
  { name: 'message_id', type: 'text' },
  { name: 'message_key', type: 'text' },
  { name: 'payload', type: 'text' },
  { name: 'headers', type: 'text' },
  { name: 'published_at_ms', type: 'bigint' },
  { name: 'appended_at_ms', type: 'bigint' },
]

interface PartitionRow {
  readonly id: string
  readonly topic: string
  readonly partition_no: number
  readonly next_offset: string
  readonly now_ms: string
  readonly server_run: number
}

/** Locks the partitions' rows. All publishers lock them in the order of their ids, to avoid deadlocks. */
async function lockPartitions(
  tx: Transaction,
  ids: readonly bigint[],
): Promise<{ partitions: ReadonlyMap<bigint, PartitionRow>; nowMs: bigint }> {
  const { dialect } = tx.store
  const rows = await tx.query<PartitionRow>(
    sql`select id, topic, partition_no, next_offset, ${dialect.nowMs} as now_ms, ${dialect.serverRun} as server_run from ${tx.store.table('queue_partition')}
      where ${dialect.isOneOf(sql`id`, 'bigint', ids)} order by id${dialect.forUpdate()}`,
  )
  return {
    partitions: new Map(rows.map((row) => [BigInt(row.id), row])),
    nowMs: BigInt(rows[0]?.now_ms ?? 0),
  }
}

/** Updates the end offsets. The subquery keeps the SQL text the same for any number of partitions. */
async function advance(tx: Transaction, ids: readonly bigint[]): Promise<void> {
  const partition = tx.store.table('queue_partition')
  const message = tx.store.table('queue_message')
  await tx.execute(
    sql`update ${partition} set next_offset = (select max(log_offset) + 1 from ${message} where partition_id = ${partition}.id) where ${tx.store.dialect.isOneOf(sql`id`, 'bigint', ids)}`,
  )
}
