import { OncePerKey } from '../once-per-key.ts'
import type { Cluster } from './cluster.ts'
import type { GroupPartition } from './offsets.ts'
import type { Producer } from './producer.ts'
import { type KafkaPosition, KafkaReader } from './reader.ts'
import type { KafkaTopics } from './topics.ts'

interface StartPositionsContext {
  readonly cluster: Cluster
  readonly topics: KafkaTopics
  readonly producer: Producer
  /** The topic that stores the start positions. It is compacted and has one partition. */
  readonly topic: string
}

/**
 * Stores the positions at which each group with `from: 'latest'` first started. The positions of all
 * partitions are recorded together, so no messages are skipped if a partition gets its first subscriber
 * later. A partition without a position was added later, and all its records are new.
 *
 * Kafka deletes a group's offsets after a week without a commit, or when the topic is deleted. Without a
 * stored start position, the group would then look new, start at the end again, and skip messages.
 */
export class StartPositions {
  readonly #context: StartPositionsContext
  /** A copy in memory, in case the cluster loses the start positions in a restore. */
  readonly #recorded = new Map<string, readonly KafkaPosition[]>()
  readonly #searches = new OncePerKey<readonly KafkaPosition[]>()

  constructor(context: StartPositionsContext) {
    this.#context = context
  }

  /** Returns the group's start position in each partition. If none are recorded, calls `choose` and records the result. */
  findOrRecord(
    { group, topic }: GroupPartition,
    choose: () => Promise<KafkaPosition[]>,
    signal: AbortSignal,
  ): Promise<readonly KafkaPosition[]> {
    const key = JSON.stringify([group, topic])
    const search = async () => {
      let starts: readonly KafkaPosition[] | undefined = await this.#find(key, signal)
      if (starts === undefined) {
        const chosen = this.#recorded.get(key) ?? (await choose())
        await this.#record(key, chosen, signal)
        // If another process has recorded positions concurrently, the first record wins.
        starts = (await this.#find(key, signal)) ?? chosen
      }
      this.#recorded.set(key, starts)
      return starts
    }
    return this.#searches.run(key, () => search().finally(() => this.#searches.forget(key)))
  }

  async #find(key: string, signal: AbortSignal): Promise<KafkaPosition[] | undefined> {
    const { cluster, topics, topic } = this.#context
    topics.forget(topic)
    const leader = await topics.leader(topic, 0)
    const reader = new KafkaReader(leader, cluster.connectionTo('metadata', leader.address))
    const end = await reader.offset('end')
    for (let next = await reader.offset('start'); next < end;) {
      signal.throwIfAborted()
      for (const { record, after } of await reader.read(next)) {
        next = after.offset
        if (record?.key?.toString() !== key) continue
        const lines = [...String(record.value).matchAll(/^(\d+) (\S+)$/gm)]
        if (lines.length > 0)
          return lines.map(([, offset = 0, anchor]) => ({ offset: BigInt(offset), anchor }))
      }
    }
    return undefined
  }

  async #record(key: string, starts: readonly KafkaPosition[], signal: AbortSignal): Promise<void> {
    const { producer, topic } = this.#context
    const value = Buffer.from(starts.map(({ offset, anchor }) => `${offset} ${anchor}`).join('\n'))
    const content = { topic, partition: 0, key: Buffer.from(key), value, headers: new Map() }
    const [result] = await producer.send([{ key, content }], signal)
    if (result?.kind !== 'stored') throw result?.error
  }
}
