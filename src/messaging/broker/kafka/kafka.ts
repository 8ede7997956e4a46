import * as v from 'valibot'
import type { Logger } from '../../../core/diagnostics/log.ts'
import { requireTestedVersion } from '../../../core/tested-versions.ts'
import { type Clock, systemClock } from '../../../core/time/clock.ts'
import { checkArguments } from '../../../core/validation/arguments.ts'
import {
  clock as clockOption,
  count,
  durationMs,
  type EntriesOf,
  flag,
  ownLog,
  resolveOptions,
  storedName,
  valueThat,
} from '../../../core/validation/option-schemas.ts'
import type { Broker, Message, PublishResult, SubscribeOptions } from '../broker.ts'
import { brokerLog } from '../broker-log.ts'
import { checkMessage, prefixSchema, resolveGroupOptions, resolveTopicOptions } from '../check.ts'
import { BrokerConnection } from '../connection.ts'
import { BrokerLifecycle } from '../lifecycle.ts'
import { type PreparedTopic, prepareTopics } from '../prepare-topics.ts'
import { refusedPermanently } from '../refused.ts'
import { type PublishSignals, serverBroker } from '../server-broker.ts'
import type { ServerSubscription } from '../subscription.ts'
import { Cluster } from './cluster.ts'
import { KafkaConsumer } from './consumer.ts'
import { recordBytes, toKafka } from './envelope.ts'
import type { KafkaAddress, KafkaDriverLike, NewRecord } from './kafka-client.ts'
import { javaPartitionOf } from './murmur2.ts'
import { parseKafkaAddress } from './node-connection.ts'
import { type GroupPartition, readProgress } from './offsets.ts'
import { Producer } from './producer.ts'
import { KafkaReader } from './reader.ts'
import type { RoundEntry } from './rounds.ts'
import { StartPositions } from './start-positions.ts'
import { KafkaTopics, type TopicSettings } from './topics.ts'

/**
 * - Keys are hashed with murmur2, as in Java and kafkajs. For librdkafka and kcat, set
 *   `partitioner=murmur2_random`.
 * - Running consumers notice added partitions within five seconds, and publishers within ten. As with any
 *   Kafka client, the keys that move to a new partition can then overtake their older messages.
 * - Compacted topics work. A consumer receives the records that compaction has left.
 * - `from: 'latest'` stores the first position of each group in the compacted topic `holdfast.group-starts`
 *   (or `<prefix>.group-starts`), and creates that topic if necessary. The positions in all partitions are
 *   fixed when the group first starts. Partitions that are added later are read from their start.
 * - If you reset a group's offsets, the consumer still skips the messages that it has already handled. If the
 *   offset is beyond the end, the group reads the whole partition again.
 * - After such a reset, Holdfast may not detect that the log was truncated and has grown again. Detection
 *   resumes when the group acknowledges its next message. The same limit applies if `from: 'latest'` starts
 *   right after an unreadable batch.
 * - If a node enforces a quota, the process waits for as long as the node asks, and logs one warning. That
 *   time does not count towards any timeout.
 * - A process opens at most four connections per node, whatever the number of consumers.
 * - Aborted transactions are skipped (`read_committed`).
 * - gzip, lz4 and zstd are always supported. Snappy from Java (or from a topic's
 *   `compression.type`) needs version 2.15 of the driver. A batch that cannot be read stops its partition
 *   with an error, and is not skipped. The error names the offset. Upgrade, or move the group past the batch.
 * - A fetch is limited to 1 MiB per partition, or one larger batch, before decompression.
 */
export interface KafkaOptions {
  /** `host:port` of one or more nodes. */
  readonly bootstrapBrokers: readonly string[]
  /**
   * Options of the driver's connections: `tls`, `tlsServerName` and `sasl`. Default: neither TLS nor SASL.
   */
  readonly connection?: object | undefined
  /** Identifies this process in the server's logs and quotas. Default `holdfast`. */
  readonly clientId?: string | undefined
  /** Whether publishers and consumers create a missing topic. By default, they wait for it. */
  readonly createTopics?: boolean | undefined
  /** The number of partitions of new topics. Default 8. */
  readonly partitions?: number | undefined
  /** If set, the names of topics and groups on the server start with this prefix and a dot. Default: none. */
  readonly prefix?: string | undefined
  /**
   * The replication factor of new topics. A majority of the replicas must store each message. Default: the
   * cluster's settings.
   */
  readonly replicas?: number | undefined
  /** How long new topics keep a message, consumed or not. Default: the cluster's setting. */
  readonly retentionMs?: number | undefined
  /** The timeout for one call of `publish`, in milliseconds. Default 10,000. */
  readonly publishTimeoutMs?: number | undefined
  /** A connection is closed if a node does not reply within this time. Default 5,000. */
  readonly requestTimeoutMs?: number | undefined
  /**
   * Messages above this size are rejected without being sent. Keep the limit below the server's
   * `socket.request.max.bytes`. Default 16 MiB.
   */
  readonly maxPayloadBytes?: number | undefined
  /** The source of time, for tests. Default: the system's clock. */
  readonly clock?: Clock | undefined
  /** Receives warnings and errors. Default: the `log` of `holdfast()`. */
  readonly log?: Logger | undefined
}

const Options = v.object({
  bootstrapBrokers: valueThat<readonly string[]>(
    'a list of one or more "host:port"',
    (value) => Array.isArray(value) && value.length > 0 && value.every(parseKafkaAddress),
  ),
  connection: v.optional(
    valueThat<object>('an object', (value) => typeof value === 'object' && value !== null),
    {},
  ),
  clientId: v.optional(storedName(), 'holdfast'),
  createTopics: v.optional(flag, false),
  partitions: v.optional(count(1, 1_000), 8),
  prefix: v.optional(prefixSchema(/^[\w.-]{1,40}$/, 'letters, digits, dots, - and _')),
  replicas: v.optional(count(1, 9)),
  retentionMs: v.optional(count(1, Number.MAX_SAFE_INTEGER)),
  publishTimeoutMs: v.optional(durationMs(), 10_000),
  requestTimeoutMs: v.optional(count(2_000, 600_000), 5_000),
  maxPayloadBytes: v.optional(count(1, 2 ** 30), 16 * 1024 * 1024),
  clock: v.optional(clockOption, systemClock),
  log: ownLog,
} satisfies EntriesOf<KafkaOptions>)

/** A quota is logged again after the client has stayed below it for this long. */
const QUOTA_LOG_MS = 3_600_000

export interface KafkaBroker extends Broker {
  /** Creates the topic if it does not exist. */
  declare(options: { topic: string }): Promise<void>
  /**
   * Returns the group's lag in offsets, summed over all partitions for which it has committed an offset.
   * Parked messages do not count.
   */
  backlog(options: { topic: string; group: string }): Promise<number>
}

/**
 * Creates a broker for Apache Kafka. `driver` has the class `Connection` of `@platformatic/kafka`, and the requests
 * of its subpath `apis`. If your version has no such subpath, pass the whole module. Connections are opened on first
 * use and closed by `close`.
 *
 * Guarantee: see `Broker`. `stored` means that all in-sync replicas have the message. Kafka does not check
 * leases, so `publisher` is not used.
 * @throws CONFIG_INVALID for invalid options
 * @example
 * ```ts
 * import { Connection } from '@platformatic/kafka'
 * import * as apis from '@platformatic/kafka/apis'
 *
 * const driver = { Connection, ...apis }
 * const hf = holdfast(url, { broker: () => kafkaBroker(driver, { bootstrapBrokers: ['kafka:9092'] }) })
 * ```
 */
export function kafkaBroker(driver: KafkaDriverLike, options: KafkaOptions): KafkaBroker {
  requireTestedVersion('@platformatic/kafka')
  checkArguments(
    'kafkaBroker',
    (typeof driver?.Connection === 'function' && driver.fetchV13 !== undefined) ||
      'the first argument must be { Connection, ...apis }, from @platformatic/kafka and @platformatic/kafka/apis',
  )
  const settings = resolveOptions('kafkaBroker', Options, options)
  const { bootstrapBrokers, prefix, publishTimeoutMs, clock } = settings
  const { log, logInheritance } = brokerLog(settings.log)
  const nameOf = (name: string): string => (prefix === undefined ? name : `${prefix}.${name}`)
  const startsTopic = `${prefix ?? 'holdfast'}.group-starts`
  /** The last known number of partitions of each topic. */
  const counts = new Map<string, number>()
  const cluster = new Cluster(bootstrapBrokers.map(parseKafkaAddress) as KafkaAddress[], {
    ...settings,
    driver,
    onThrottled,
  })
  let throttledUntilMs = Number.NEGATIVE_INFINITY
  const topics = new KafkaTopics(cluster, settingsOf)
  const producer = new Producer(cluster, topics)
  const startPositions = new StartPositions({ cluster, topics, producer, topic: startsTopic })
  const lifecycle = new BrokerLifecycle<ServerSubscription>('kafka')
  // Used only to name the cluster in errors. Each KafkaConsumer detects the loss of its own connection.
  const connection = new BrokerConnection({
    broker: 'kafka',
    address: () => bootstrapBrokers.join(','),
    clock,
    log,
  })

  return {
    ...logInheritance,
    ...serverBroker({
      name: 'kafka',
      publishTimeoutMs,
      clock,
      lifecycle,
      connection,
      publish,
      msSinceThrottled: () => clock.monotonic() - throttledUntilMs,
      destinationOf: (message) => `${message.topic}:${recordOf(message).partition}`,
      partitionsOf: ({ topic }) => reload(topic),
      createConsumer,
      close: async () => cluster.close(),
    }),

    partitionOfKey: (key, partitions) => javaPartitionOf(Buffer.from(key), partitions),

    async declare(options) {
      lifecycle.assertOpen()
      const { topic } = resolveTopicOptions('broker.declare', options)
      topics.forget(nameOf(topic))
      await cluster.retry(() => topics.prepare(nameOf(topic), true), lifecycle.signal)
    },

    async backlog(options) {
      lifecycle.assertOpen()
      const names = resolveGroupOptions('broker.backlog', options)
      const partitions = await reload(names.topic)
      let sum = 0
      for (let partition = 0; partition < partitions; partition++)
        sum += await cluster.retry(() => lagOf(groupPartitionOf({ ...names, partition })), lifecycle.signal)
      return sum
    },
  }

  function onThrottled(ms: number): void {
    const nowMs = clock.monotonic()
    if (nowMs - throttledUntilMs > QUOTA_LOG_MS)
      log.warn('Kafka slows this client down because of a quota; raise the quota if events lag', {
        clientId: settings.clientId,
        throttleTimeMs: ms,
      })
    throttledUntilMs = Math.max(throttledUntilMs, nowMs + ms)
  }

  function createConsumer(options: SubscribeOptions): KafkaConsumer {
    return new KafkaConsumer(options, {
      cluster,
      topics,
      startPositions,
      log,
      groupPartition: groupPartitionOf(options),
    })
  }

  async function publish(batch: readonly Message[], { signal }: PublishSignals): Promise<PublishResult[]> {
    topics.expire()
    const prepared = await prepareTopics('kafka', batch, (topic) => prepare(topic, signal), signal)
    return producer.send(
      batch.map((message) => ({ key: message.key, content: contentOf(message, prepared) })),
      signal,
    )
  }

  function contentOf(
    message: Message,
    prepared: ReadonlyMap<string, PreparedTopic<number>>,
  ): RoundEntry['content'] {
    const check = checkMessage(message)
    if (check !== true) return refusedPermanently('kafka', check)
    const topic = prepared.get(message.topic) as PreparedTopic<number>
    if ('failure' in topic) return topic.failure
    const record = recordOf(message, topic.value)
    if (recordBytes(record) <= settings.maxPayloadBytes) return record
    return refusedPermanently('kafka', 'it is larger than the maxPayloadBytes option')
  }

  function recordOf(message: Message, partitions = counts.get(message.topic) ?? 1): NewRecord {
    return toKafka(message, nameOf(message.topic), partitions)
  }

  /** Returns the topic's number of partitions. */
  async function prepare(topic: string, signal: AbortSignal): Promise<number> {
    const partitions = await cluster.retry(() => topics.partitionsOf(nameOf(topic)), signal)
    counts.set(topic, partitions)
    return partitions
  }

  function reload(topic: string): Promise<number> {
    topics.forget(nameOf(topic))
    return prepare(topic, lifecycle.signal)
  }

  async function lagOf(groupPartition: GroupPartition): Promise<number> {
    const progress = await readProgress(cluster, groupPartition)
    if (progress === undefined) return 0
    topics.forget(groupPartition.topic)
    const leader = await topics.leader(groupPartition.topic, groupPartition.partition)
    const reader = new KafkaReader(leader, cluster.connectionTo('metadata', leader.address))
    const next = (await reader.verify(progress)) ?? (await reader.start())
    return Math.max(0, Number((await reader.offset('end')) - next.offset))
  }

  function groupPartitionOf({
    topic,
    group,
    partition,
  }: Pick<SubscribeOptions, keyof GroupPartition>): GroupPartition {
    return { topic: nameOf(topic), group: nameOf(group), partition }
  }

  function settingsOf(name: string): TopicSettings {
    const { createTopics, partitions, replicas, retentionMs } = settings
    if (name === startsTopic)
      return { isAutomatic: true, partitions: 1, replicas, configs: { 'cleanup.policy': 'compact' } }
    const retention = retentionMs === undefined ? {} : { 'retention.ms': String(retentionMs) }
    return {
      isAutomatic: createTopics,
      partitions,
      replicas,
      configs: { 'cleanup.policy': 'delete', ...retention },
    }
  }
}
