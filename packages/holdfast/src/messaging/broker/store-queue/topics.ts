import { requireRevision } from '../../../store/migrations/migration-runner.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import { partitionCountMismatch } from '../check.ts'
import { OncePerKey } from '../once-per-key.ts'
import { queueTables } from './tables.ts'

/** Creates topics on first use, and caches the ids of their partitions. */
export class QueueTopics {
  readonly #store: Store
  readonly #partitions: number
  readonly #timeoutMs: number
  readonly #known = new OncePerKey<readonly bigint[]>()

  constructor(store: Store, partitions: number, timeoutMs: number) {
    this.#store = store
    this.#partitions = partitions
    this.#timeoutMs = timeoutMs
  }

  /**
   * Returns the ids of a topic's partitions, ordered by partition number. The cached ids can be wrong after a
   * restore or failover, so each write must check them.
   * @throws CONFIG_INVALID if the topic has a different number of partitions
   * @throws SCHEMA_REVISION if the queue's tables are missing or incompatible
   */
  ids(topic: string): Promise<readonly bigint[]> {
    return this.#known.run(topic, () => this.#find(topic))
  }

  forget(topic: string): void {
    this.#known.forget(topic)
  }

  async #find(topic: string): Promise<readonly bigint[]> {
    const found = await this.#store.transaction(
      async (tx) => {
        await requireRevision(tx, queueTables)
        return readPartitions(tx, topic)
      },
      { readOnly: true, timeoutMs: this.#timeoutMs },
    )
    const ids = found.length > 0 ? found : await this.#create(topic)
    if (ids.length !== this.#partitions)
      throw partitionCountMismatch('storeQueue', topic, this.#partitions, { actual: ids.length })
    return ids
  }

  /**
   * Creates the partitions of a topic. If several processes try concurrently, the first to insert partition 0
   * creates them all. This matters if their `partitions` options differ.
   */
  #create(topic: string): Promise<readonly bigint[]> {
    const others = Array.from({ length: this.#partitions - 1 }, (_, i) => i + 1)
    return this.#store.transaction(
      async (tx) => {
        const isFirst = (await insertPartitions(tx, topic, [0])) === 1
        if (isFirst && others.length > 0) await insertPartitions(tx, topic, others)
        return readPartitions(tx, topic)
      },
      { isolation: 'read-committed', timeoutMs: this.#timeoutMs },
    )
  }
}

function insertPartitions(tx: Transaction, topic: string, partitions: readonly number[]): Promise<number> {
  return tx.execute(
    tx.store.dialect.insertRows(
      tx.store.table('queue_partition'),
      [
        { name: 'topic', type: 'text' },
        { name: 'partition_no', type: 'integer' },
        { name: 'next_offset', type: 'bigint' },
        { name: 'first_offset', type: 'bigint' },
      ],
      partitions.map((partition) => [topic, partition, 0, 0]),
      { onConflict: 'ignore' },
    ),
  )
}

async function readPartitions(tx: Transaction, topic: string): Promise<readonly bigint[]> {
  const rows = await tx.query<{ id: string | number }>(
    sql`select id from ${tx.store.table('queue_partition')} where topic = ${topic} order by partition_no`,
  )
  return rows.map(({ id }) => BigInt(id))
}
