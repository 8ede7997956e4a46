import { OncePerKey, TopicCache } from '../once-per-key.ts'
import { destinationUnavailable, missingDestination } from '../unavailable.ts'
import type { Cluster } from './cluster.ts'
import { CODES, explainKafkaError, hasKafkaCode, replyIn } from './errors.ts'
import type { PartitionLeader, Replies } from './kafka-client.ts'

/** How a topic is created. An existing topic keeps its settings. */
export interface TopicSettings {
  /** If false, only `declare` creates the topic. */
  readonly isAutomatic: boolean
  readonly partitions: number
  readonly replicas: number | undefined
  readonly configs: Readonly<Record<string, string>>
}

const NEEDS_OPERATOR = [
  'TOPIC_AUTHORIZATION_FAILED',
  'INVALID_TOPIC_EXCEPTION',
  'INVALID_REPLICATION_FACTOR',
  'POLICY_VIOLATION',
] as const

/** Finds partition leaders and creates missing topics. All methods expect the topic's name on the server. */
export class KafkaTopics {
  readonly #cluster: Cluster
  readonly #settingsOf: (topic: string) => TopicSettings
  readonly #known: TopicCache<Replies['metadataV12']>
  readonly #creating = new OncePerKey<void>()

  constructor(cluster: Cluster, settingsOf: (topic: string) => TopicSettings) {
    this.#cluster = cluster
    this.#settingsOf = settingsOf
    this.#known = new TopicCache(cluster.options.clock)
  }

  /**
   * Returns the topic's metadata.
   * @throws DESTINATION_UNAVAILABLE if the topic is missing and is not created, or if the cluster denies access
   */
  prepare(topic: string, create = this.#settingsOf(topic).isAutomatic): Promise<Replies['metadataV12']> {
    const { label } = this.#cluster
    return this.#known.run(topic, async () => {
      try {
        return await this.#describe(topic).catch(async (error: unknown) => {
          if (!hasKafkaCode(error, 'UNKNOWN_TOPIC_OR_PARTITION')) throw error
          if (!create) throw missingDestination(label, `topic ${topic}`)
          await this.#creating.run(topic, () => this.#create(topic))
          return this.#describe(topic)
        })
      } catch (cause) {
        if (!hasKafkaCode(cause, ...NEEDS_OPERATOR)) throw cause
        const reason = `${explainKafkaError(cause)} Check its name and settings, and the ACLs of this user`
        throw destinationUnavailable(label, `topic ${topic}`, reason, { cause })
      }
    })
  }

  async partitionsOf(topic: string): Promise<number> {
    return (await this.prepare(topic)).topics[0].partitions.length
  }

  /** Returns the partition's leader from the cached metadata. Call `forget` first to reload the metadata. */
  async leader(topic: string, partition: number): Promise<PartitionLeader> {
    const { brokers, topics } = await this.prepare(topic)
    const [{ topicId, partitions }] = topics
    const found = partitions.find(({ partitionIndex }) => partitionIndex === partition)
    const address = brokers.find(({ nodeId }) => nodeId === found?.leaderId)
    if (found === undefined || address === undefined)
      throw new Error(`partition ${partition} of ${topic} does not have a leader`)
    return { topic, topicId, partition, address, epoch: found.leaderEpoch }
  }

  forget(topic: string): void {
    this.#known.forget(topic)
  }

  expire(): void {
    this.#known.expire()
  }

  async #describe(topic: string): Promise<Replies['metadataV12']> {
    const reply = await this.#cluster
      .onAnyNode((connection) => connection.request('metadataV12', [topic], false, false))
      .catch((error: unknown) => {
        // Ignore errors of single partitions, such as a missing leader. The other partitions are usable.
        const partial = replyIn<Replies['metadataV12']>(error)
        if (partial?.topics[0].errorCode !== CODES.NONE) throw error
        return partial
      })
    this.#cluster.updateNodes(reply.brokers)
    return reply
  }

  async #create(name: string): Promise<void> {
    const { partitions, replicas, configs } = this.#settingsOf(name)
    // Require a majority of the replicas. With Kafka's default of `min.insync.replicas = 1`, a leader can
    // confirm a write that no other node has stored.
    const inSync =
      replicas === undefined ? {} : { 'min.insync.replicas': String(Math.floor(replicas / 2) + 1) }
    const topic = {
      name,
      numPartitions: partitions,
      replicationFactor: replicas ?? -1,
      assignments: [],
      configs: Object.entries({ ...configs, ...inSync }).map(([name, value]) => ({ name, value })),
    }
    const { requestTimeoutMs } = this.#cluster.options
    try {
      await this.#cluster.onAnyNode((connection) =>
        connection.request('createTopicsV7', [topic], requestTimeoutMs, false),
      )
    } catch (error) {
      if (!hasKafkaCode(error, 'TOPIC_ALREADY_EXISTS')) throw error
    } finally {
      this.#creating.forget(name)
    }
  }
}
