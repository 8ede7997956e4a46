import { HoldfastError } from '../../../core/errors/errors.ts'
import { OncePerKey } from '../once-per-key.ts'
import type { Cluster } from './cluster.ts'
import { CODES, explainKafkaError, hasKafkaCode, replyIn } from './errors.ts'
import type { KafkaAddress, Replies } from './kafka-client.ts'

export interface TopicSettings {
  readonly partitions: number
  readonly replicas: number | undefined
  readonly configs: Readonly<Record<string, string>>
}

export interface PartitionLeader {
  readonly topic: string
  /** Changes if the topic is deleted and created again. */
  readonly topicId: string
  readonly partition: number
  readonly address: KafkaAddress
  readonly epoch: number
}

/** Finds partition leaders and creates missing topics. All methods expect the topic's name on the server. */
export class KafkaTopics {
  readonly #cluster: Cluster
  readonly #settingsOf: (topic: string) => TopicSettings
  readonly #known = new OncePerKey<Replies['metadataV12']>()
  readonly #creating = new OncePerKey<void>()

  constructor(cluster: Cluster, settingsOf: (topic: string) => TopicSettings) {
    this.#cluster = cluster
    this.#settingsOf = settingsOf
  }

  /**
   * Returns the topic's metadata, and creates the topic if it does not exist.
   * @throws CONFIG_INVALID if the topic has a different number of partitions, or if the cluster denies access
   */
  prepare(topic: string): Promise<Replies['metadataV12']> {
    return this.#known.run(topic, async () => {
      try {
        return await this.#describe(topic).catch(async (error: unknown) => {
          if (!hasKafkaCode(error, 'UNKNOWN_TOPIC_OR_PARTITION')) throw error
          await this.#creating.run(topic, () => this.#create(topic))
          return this.#describe(topic)
        })
      } catch (cause) {
        if (!hasKafkaCode(cause, 'TOPIC_AUTHORIZATION_FAILED', 'INVALID_TOPIC_EXCEPTION', 'POLICY_VIOLATION'))
          throw cause
        const problem = `cannot find or create topic ${topic} (${explainKafkaError(cause)}); create it, or check the ACLs of this user`
        throw new HoldfastError('CONFIG_INVALID', { subject: 'kafka', problems: [problem] }, { cause })
      }
    })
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
    const actual = reply.topics[0].partitions.length
    const { partitions } = this.#settingsOf(topic)
    if (actual === partitions) return reply
    const problem = `topic ${topic} has ${actual} partitions instead of ${partitions}; set the option partitions to ${actual} in all processes, or use a new topic`
    throw new HoldfastError('CONFIG_INVALID', { subject: 'kafka', problems: [problem] })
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
