import * as v from 'valibot'
import { orAbort } from '../../core/abort.ts'
import { checkArguments } from '../../core/arguments.ts'
import { type Clock, systemClock } from '../../core/clock.ts'
import type { Logger } from '../../core/log.ts'
import {
  clock as clockOption,
  count,
  durationMs,
  type EntriesOf,
  log as logOption,
  resolveOptions,
} from '../../core/option-schemas.ts'
import { within } from '../../core/timer.ts'
import type { Broker, Message, PublishResult, SubscribeOptions } from '../broker.ts'
import { checkMessage, checkSubscription, declaredGroup, prefixOf } from '../check.ts'
import { publishInKeyOrder } from '../in-key-order.ts'
import { BrokerLifecycle } from '../lifecycle.ts'
import { OncePerKey } from '../once.ts'
import { partitionOfMessage } from '../partition.ts'
import { prepareTopics } from '../prepare-topics.ts'
import { publishInTime } from '../publish-in-time.ts'
import { neverAccepted } from '../refused.ts'
import { type LinkSubscription, subscribeOver } from '../subscription.ts'
import { brokerUnavailable } from '../unavailable.ts'
import { RabbitChannels } from './channels.ts'
import { RabbitLink } from './link.ts'
import { rabbitNames } from './names.ts'
import { PublisherChannel } from './publisher-channel.ts'
import { declareGroup, declareTopic } from './queues.ts'
import type { RabbitChannelLike, RabbitConnectionLike } from './rabbitmq-client.ts'

/** Limits for calls that a server in trouble may leave unanswered. */
const SETUP_MS = 10_000
const CLOSE_MS = 5_000

/**
 * RabbitMQ closes the connection with an internal error if two processes create the same queue concurrently. A pause of
 * random length separates them.
 */
const DECLARE = { attemptsMax: 6, pauseMaxMs: 1_000 }

export interface RabbitMqOptions {
  /** Fixed for the life of a topic. Default 8. */
  readonly partitions?: number | undefined
  /** Prefix of the names of all exchanges and queues. Default `holdfast`. */
  readonly prefix?: string | undefined
  /** Time limit of one call of `publish`, in milliseconds. Default 10,000. */
  readonly publishTimeoutMs?: number | undefined
  /** Messages that are sent but not confirmed yet. Default 256. */
  readonly inFlightMax?: number | undefined
  /**
   * Larger payloads are refused before they are sent, because RabbitMQ would close the channel for all messages.
   * Default 16 MiB.
   */
  readonly payloadBytesMax?: number | undefined
  readonly clock?: Clock | undefined
  readonly log?: Logger | undefined
}

const Options = v.object({
  partitions: v.optional(count(1, 1_000), 8),
  prefix: v.optional(prefixOf(/^[A-Za-z0-9._-]{1,40}$/, 'letters, digits, dots, - and _'), 'holdfast'),
  publishTimeoutMs: v.optional(durationMs(), 10_000),
  inFlightMax: v.optional(count(1, 10_000), 256),
  payloadBytesMax: v.optional(count(1, 512 * 1024 * 1024), 16 * 1024 * 1024),
  clock: v.optional(clockOption, systemClock),
  log: logOption,
} satisfies EntriesOf<RabbitMqOptions>)

export interface RabbitMqBroker extends Broker {
  /**
   * Creates the queues of a group. The group does not receive messages that were published before, and messages of a
   * topic without any group are refused. So declare the groups when you set up the system.
   * @throws CONFIG_INVALID if the topic has another number of partitions
   */
  declare(options: { topic: string; group: string }): Promise<void>
  /** Deletes the queues of a group with their messages. */
  removeGroup(options: { topic: string; group: string }): Promise<void>
}

/**
 * RabbitMQ with quorum queues, over the application's own `Connection` of `rabbitmq-client`. `close` leaves the
 * connection open.
 *
 * Guarantee: see `Broker`. `stored` means that a majority of the replicas of each queue has confirmed the message.
 * RabbitMQ does not check leases, so `publisher` is not used. With `from: 'earliest'` a group starts at its declaration.
 * @throws CONFIG_INVALID for invalid options
 */
export function rabbitmq(driver: RabbitConnectionLike, options: RabbitMqOptions = {}): RabbitMqBroker {
  checkArguments(
    'rabbitmq',
    typeof driver?.acquire === 'function' || 'the first argument must be a Connection of rabbitmq-client',
  )
  const { partitions, prefix, publishTimeoutMs, inFlightMax, payloadBytesMax, clock, log } = resolveOptions(
    'rabbitmq',
    Options,
    options,
  )
  const names = rabbitNames(prefix)
  const life = new BrokerLifecycle<LinkSubscription>('rabbitmq')
  const channels = new RabbitChannels(driver, { clock, log })
  const { connection } = channels
  const topics = new OncePerKey<void>()
  const groups = new OncePerKey<void>()
  /** The groups of each topic that this object has declared. */
  const declared = new Map<string, Set<string>>()
  /** Fires if the connection is lost over which `groups` were declared. */
  let declaredUntil = connection.lost
  const prefetches = new Map<string, number>()
  let publisher: PublisherChannel | undefined
  let opening: Promise<PublisherChannel> | undefined

  const broker: RabbitMqBroker = {
    name: 'rabbitmq',
    partitions,
    timeoutMs: publishTimeoutMs,

    async publish(batch, { signal }): Promise<readonly PublishResult[]> {
      life.assertOpen()
      signal.throwIfAborted()
      return life.publishing(publish(batch, signal))
    },

    async subscribe(subscription, deliver) {
      life.assertOpen()
      checkSubscription(subscription, partitions)
      const { topic, group, partition } = subscription
      const createLink = (options: SubscribeOptions) =>
        new RabbitLink(options, {
          channels,
          queue: names.queue(topic, group, partition),
          declare: () => declare(topic, group),
          forget: () => groups.forget(groupKey(topic, group)),
        })
      return subscribeOver(
        { options: subscription, createLink },
        { life, connection, clock, prefetches },
        deliver,
      )
    },

    async declare(options) {
      life.assertOpen()
      const { topic, group } = declaredGroup('rabbitmq.declare', options)
      groups.forget(groupKey(topic, group))
      await declare(topic, group)
    },

    async removeGroup(options) {
      const { topic, group } = declaredGroup('rabbitmq.removeGroup', options)
      await withChannel(async (channel) => {
        groups.forget(groupKey(topic, group))
        declared.get(topic)?.delete(group)
        for (let partition = 0; partition < partitions; partition++)
          await channel.queueDelete({ queue: names.queue(topic, group, partition) })
      })
    },

    close: () =>
      life.close(async () => {
        if (publisher !== undefined) await within(clock, CLOSE_MS, publisher.close()).catch(() => {})
        channels.close()
      }),
    [Symbol.asyncDispose]: () => broker.close(),
  }
  return broker

  function publish(batch: readonly Message[], caller: AbortSignal): Promise<PublishResult[]> {
    const limits = { label: connection.label, clock, timeoutMs: publishTimeoutMs }
    return publishInTime(limits, [caller, life.signal], async (signal) => {
      const channel = await orAbort(openPublisher(), signal)
      const prepared = await prepareTopics('rabbitmq', batch, declareExchange, signal)
      const send = async (message: Message): Promise<PublishResult> => {
        const refusal = refusalOf(message)
        if (refusal !== undefined) return neverAccepted('rabbitmq', refusal)
        const topic = prepared.get(message.topic)
        if (topic !== undefined && 'failure' in topic) return topic.failure
        try {
          return await orAbort(channel.send(message, partitionOfMessage(message, partitions)), signal)
        } catch (error) {
          // The time limit has passed. The next call must not use a channel that does not answer.
          if (!caller.aborted && !life.signal.aborted) dropPublisher(channel)
          return { kind: 'unknown', error }
        }
      }
      return publishInKeyOrder(batch, send, { inFlightMax, signal })
    })
  }

  function refusalOf(message: Message): string | undefined {
    const check = checkMessage(message)
    if (check !== true) return String(check)
    const bytes = Buffer.byteLength(message.payload)
    if (bytes > payloadBytesMax)
      return `the payload has ${bytes} bytes, payloadBytesMax is ${payloadBytesMax}`
    return undefined
  }

  /** A channel that opens too late for the call that needed it serves the next call. */
  function openPublisher(): Promise<PublisherChannel> {
    if (publisher?.usable) return Promise.resolve(publisher)
    topics.clear() // the server may have lost its exchanges
    opening ??= channels
      .open(life.signal)
      .then((channel) => PublisherChannel.open(channel, names))
      .then(async (channel) => {
        if (life.signal.aborted) await channel.close()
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

  /** Uses a separate channel, because RabbitMQ closes the channel if the topic has another number of partitions. */
  function declareExchange(topic: string): Promise<void> {
    return topics.run(topic, async () => {
      await withChannel((channel) => declareTopic(channel, names, { topic, partitions }))
      // A restored server may lack a group, and would confirm messages that only the other groups receive.
      for (const group of declared.get(topic) ?? []) await declare(topic, group)
    })
  }

  /** Declares the queues once per connection, for all partitions that this process subscribes to. */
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
          if (!isRace || attempt === DECLARE.attemptsMax) throw brokerUnavailable(connection.label, error)
          await clock.sleep(clock.random() * DECLARE.pauseMaxMs, life.signal)
        }
      }
    })
  }

  async function withChannel(work: (channel: RabbitChannelLike) => Promise<void>): Promise<void> {
    life.assertOpen()
    const channel = await channels.open(life.signal)
    try {
      await within(clock, SETUP_MS, orAbort(work(channel), life.signal))
    } finally {
      // Not awaited: the driver waits for the replies to earlier calls, and a queue without a leader never replies.
      void channel.close()
    }
  }
}

function groupKey(topic: string, group: string): string {
  return `${topic}\0${group}`
}
