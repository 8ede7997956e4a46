import * as v from 'valibot'
import type { Logger } from '../../../core/diagnostics/log.ts'
import { orAbort } from '../../../core/time/abort.ts'
import { type Clock, systemClock } from '../../../core/time/clock.ts'
import { within } from '../../../core/time/timer.ts'
import { checkArguments } from '../../../core/validation/arguments.ts'
import {
  clock as clockOption,
  count,
  durationMs,
  type EntriesOf,
  log as logOption,
  resolveOptions,
} from '../../../core/validation/option-schemas.ts'
import type { Broker, Message, PublishResult, SubscribeOptions } from '../broker.ts'
import { checkMessage, prefixSchema, resolveGroupOptions } from '../check.ts'
import { publishInKeyOrder } from '../in-key-order.ts'
import { BrokerLifecycle } from '../lifecycle.ts'
import { OncePerKey } from '../once-per-key.ts'
import { partitionOfMessage } from '../partition.ts'
import { prepareTopics } from '../prepare-topics.ts'
import { refusedPermanently } from '../refused.ts'
import { type PublishSignals, serverBroker } from '../server-broker.ts'
import type { ServerSubscription } from '../subscription.ts'
import { brokerUnavailable } from '../unavailable.ts'
import { RabbitChannels } from './channels.ts'
import { RabbitConsumer } from './consumer.ts'
import { rabbitNames } from './names.ts'
import { PublisherChannel } from './publisher-channel.ts'
import { declareGroup, declareTopic } from './queues.ts'
import type { RabbitChannelLike, RabbitConnectionLike } from './rabbitmq-client.ts'

/** These timeouts are needed because an unhealthy server may never reply. */
const SETUP_MS = 10_000
const CLOSE_MS = 5_000

/**
 * The retry limits for declaring queues. If two processes create the same queue concurrently, RabbitMQ closes
 * the connection with an internal error.
 */
const DECLARE = { maxAttempts: 6, pauseMaxMs: 1_000 }

export interface RabbitMqOptions {
  /** The number of partitions per topic. It cannot change after a topic is created. Default 8. */
  readonly partitions?: number | undefined
  /** Prefix of the names of all exchanges and queues. Default `holdfast`. */
  readonly prefix?: string | undefined
  /** Time limit of one call of `publish`, in milliseconds. Default 10,000. */
  readonly publishTimeoutMs?: number | undefined
  /** The maximum number of messages that are sent but not yet confirmed. Default 256. */
  readonly maxInFlight?: number | undefined
  /**
   * Payloads above this size are refused without being sent. RabbitMQ closes the channel after an oversized
   * message, which would fail all other messages in flight. Default 16 MiB.
   */
  readonly maxPayloadBytes?: number | undefined
  readonly clock?: Clock | undefined
  readonly log?: Logger | undefined
}

const Options = v.object({
  partitions: v.optional(count(1, 1_000), 8),
  prefix: v.optional(prefixSchema(/^[A-Za-z0-9._-]{1,40}$/, 'letters, digits, dots, - and _'), 'holdfast'),
  publishTimeoutMs: v.optional(durationMs(), 10_000),
  maxInFlight: v.optional(count(1, 10_000), 256),
  maxPayloadBytes: v.optional(count(1, 512 * 1024 * 1024), 16 * 1024 * 1024),
  clock: v.optional(clockOption, systemClock),
  log: logOption,
} satisfies EntriesOf<RabbitMqOptions>)

export interface RabbitMqBroker extends Broker {
  /**
   * Creates the queues of a group. Declare all groups when you set up the system: a group receives only
   * messages published after its declaration, and a topic without groups refuses messages.
   * @throws CONFIG_INVALID if the topic has a different number of partitions
   */
  declare(options: { topic: string; group: string }): Promise<void>
  /** Deletes the queues of a group with their messages. */
  removeGroup(options: { topic: string; group: string }): Promise<void>
}

/**
 * Creates a broker for RabbitMQ with quorum queues. It uses the application's `Connection` from
 * `rabbitmq-client`, which `close` leaves open.
 *
 * Guarantee: see `Broker`. `stored` means that a majority of each queue's replicas has confirmed the message.
 * RabbitMQ does not check leases, so `publisher` is not used. Even with `from: 'earliest'`, a group receives
 * only messages published after its declaration.
 * @throws CONFIG_INVALID for invalid options
 */
export function rabbitmqBroker(driver: RabbitConnectionLike, options: RabbitMqOptions = {}): RabbitMqBroker {
  checkArguments(
    'rabbitmq',
    typeof driver?.acquire === 'function' || 'the first argument must be a Connection of rabbitmq-client',
  )
  const { partitions, prefix, publishTimeoutMs, maxInFlight, maxPayloadBytes, clock, log } = resolveOptions(
    'rabbitmq',
    Options,
    options,
  )
  const names = rabbitNames(prefix)
  const lifecycle = new BrokerLifecycle<ServerSubscription>('rabbitmq')
  const channels = new RabbitChannels(driver, { clock, log })
  const { connection } = channels
  const topics = new OncePerKey<void>()
  const groups = new OncePerKey<void>()
  /** The groups that this broker instance has declared, by topic. */
  const declared = new Map<string, Set<string>>()
  /** Aborted when the connection is lost. All groups must then be declared again. */
  let declaredUntil = connection.lost
  let publisher: PublisherChannel | undefined
  let opening: Promise<PublisherChannel> | undefined

  return {
    ...serverBroker({
      name: 'rabbitmq',
      partitions,
      publishTimeoutMs,
      clock,
      lifecycle,
      connection,
      publish,
      createConsumer,
      close,
    }),

    async declare(options) {
      lifecycle.assertOpen()
      const { topic, group } = resolveGroupOptions('rabbitmq.declare', options)
      groups.forget(groupKey(topic, group))
      await declare(topic, group)
    },

    prepareGroup: ({ topic, group }) => declare(topic, group),

    async removeGroup(options) {
      const { topic, group } = resolveGroupOptions('rabbitmq.removeGroup', options)
      await withChannel(async (channel) => {
        groups.forget(groupKey(topic, group))
        declared.get(topic)?.delete(group)
        for (let partition = 0; partition < partitions; partition++)
          await channel.queueDelete({ queue: names.queue(topic, group, partition) })
      })
    },
  }

  function createConsumer(options: SubscribeOptions): RabbitConsumer {
    const { topic, group, partition } = options
    return new RabbitConsumer(options, {
      channels,
      queue: names.queue(topic, group, partition),
      declare: () => declare(topic, group),
      forget: () => groups.forget(groupKey(topic, group)),
    })
  }

  async function close(): Promise<void> {
    if (publisher !== undefined) await within(clock, CLOSE_MS, publisher.close()).catch(() => {})
    channels.close()
  }

  async function publish(
    batch: readonly Message[],
    { signal, callerSignal }: PublishSignals,
  ): Promise<PublishResult[]> {
    const channel = await orAbort(openPublisher(), signal)
    const prepared = await prepareTopics('rabbitmq', batch, declareExchange, signal)
    const send = async (message: Message): Promise<PublishResult> => {
      const refusal = refusalOf(message)
      if (refusal !== undefined) return refusedPermanently('rabbitmq', refusal)
      const topic = prepared.get(message.topic)
      if (topic !== undefined && 'failure' in topic) return topic.failure
      try {
        return await orAbort(channel.send(message, partitionOfMessage(message, partitions)), signal)
      } catch (error) {
        // After a timeout, discard the unresponsive channel so that the next call opens a new channel.
        if (!callerSignal.aborted && !lifecycle.signal.aborted) dropPublisher(channel)
        return { kind: 'unknown', error }
      }
    }
    return publishInKeyOrder(batch, send, { maxInFlight, signal })
  }

  function refusalOf(message: Message): string | undefined {
    const check = checkMessage(message)
    if (check !== true) return String(check)
    const bytes = Buffer.byteLength(message.payload)
    if (bytes > maxPayloadBytes)
      return `the payload has ${bytes} bytes, but maxPayloadBytes is ${maxPayloadBytes}`
    return undefined
  }

  /** Opens the channel for publishing if needed. A caller's timeout does not cancel the opening. */
  function openPublisher(): Promise<PublisherChannel> {
    if (publisher?.usable) return Promise.resolve(publisher)
    topics.clear() // the server may have lost its exchanges
    opening ??= channels
      .open(lifecycle.signal)
      .then((channel) => PublisherChannel.open(channel, names))
      .then(async (channel) => {
        if (lifecycle.signal.aborted) await channel.close()
        publisher = channel
        return channel
      })
      .finally(() => {
        opening = undefined
      })
    return opening
  }

  function dropPublisher(channel: PublisherChannel): void {
    if (publisher === channel) publisher = undefined
    void channel.close()
  }

  /** Declares the exchange on a separate channel, because RabbitMQ closes the channel if this fails. */
  function declareExchange(topic: string): Promise<void> {
    return topics.run(topic, async () => {
      await withChannel((channel) => declareTopic(channel, names, { topic, partitions }))
      // Declare the known groups again. A server that was restored from a backup may lack the queues of a
      // group. It would still confirm messages, but that group would never receive them.
      for (const group of declared.get(topic) ?? []) await declare(topic, group)
    })
  }

  /** Declares the group's queues for all partitions, once per connection. */
  function declare(topic: string, group: string): Promise<void> {
    if (declaredUntil.aborted) groups.clear()
    declaredUntil = connection.lost
    declared.set(topic, (declared.get(topic) ?? new Set<string>()).add(group))
    return groups.run(groupKey(topic, group), async () => {
      for (let attempt = 1; ; attempt++) {
        try {
          return await withChannel((channel) => declareGroup(channel, names, { topic, group, partitions }))
        } catch (error) {
          const isRace = (error as { code?: string }).code === 'INTERNAL_ERROR'
          if (!isRace || attempt === DECLARE.maxAttempts) throw brokerUnavailable(connection.label, error)
          await clock.sleep(clock.random() * DECLARE.pauseMaxMs, lifecycle.signal)
        }
      }
    })
  }

  async function withChannel(work: (channel: RabbitChannelLike) => Promise<void>): Promise<void> {
    lifecycle.assertOpen()
    const channel = await channels.open(lifecycle.signal)
    try {
      await within(clock, SETUP_MS, orAbort(work(channel), lifecycle.signal))
    } finally {
      // Do not await: `close` waits for pending replies, and a queue without a leader never replies.
      void channel.close()
    }
  }
}

function groupKey(topic: string, group: string): string {
  return `${topic}\0${group}`
}
