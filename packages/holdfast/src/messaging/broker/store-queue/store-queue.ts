import * as v from 'valibot'
import type { Logger } from '../../../core/diagnostics/log.ts'
import { checkArguments, isFunction } from '../../../core/validation/arguments.ts'
import {
  ageMs,
  count,
  durationMs,
  type EntriesOf,
  isAtMost,
  log as logOption,
  oneOf,
  resolveOptions,
  storedName,
} from '../../../core/validation/option-schemas.ts'
import { type Background, background } from '../../../primitives/worker/background.ts'
import { every } from '../../../primitives/worker/every.ts'
import { runTogether } from '../../../primitives/worker/run-together.ts'
import { isStore } from '../../../store/arguments.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import type { Broker, Delivery, PublishResult, SubscribeOptions } from '../broker.ts'
import { checkSubscription, resolveGroupOptions } from '../check.ts'
import { BrokerLifecycle } from '../lifecycle.ts'
import { CursorWriter } from './cursor-writer.ts'
import { readCursor, registerGroup, removeGroup } from './cursors.ts'
import { queueDataLost } from './data-lost.ts'
import { OriginVerifier } from './origin-verifier.ts'
import { Poller } from './poller.ts'
import { publishBatch } from './publish.ts'
import { sweep } from './retention.ts'
import { type GroupStats, readGroupStats } from './stats.ts'
import { QueueSubscription } from './subscription.ts'
import { QueueTopics } from './topics.ts'

export interface StoreQueueOptions {
  /** The number of partitions per topic. It cannot change after a topic is created. Default 8. */
  readonly partitions?: number | undefined
  /**
   * Set this to make the queue reject a relay after another relay has taken over. The value names the
   * outbox's store, such as `orders`, and each store needs a different name.
   */
  readonly source?: string | undefined
  /** The poll interval while messages are arriving. Default 5. */
  readonly minPollIntervalMs?: number | undefined
  /**
   * The longest poll interval. Polling slows down while the queue is idle: the interval is a fifth of the
   * idle time, up to this limit. Default 500.
   */
  readonly maxPollIntervalMs?: number | undefined
  /**
   * How often acknowledgments are stored. After a crash, messages that were acknowledged in the last interval
   * are redelivered. Default 50.
   */
  readonly ackIntervalMs?: number | undefined
  /** Time limit of one call of `publish`, in milliseconds. Default 10,000. */
  readonly publishTimeoutMs?: number | undefined
  /**
   * How many messages a group reads beyond its oldest unacknowledged message in a partition. Default 10,000.
   */
  readonly maxReadAhead?: number | undefined
  /**
   * The age at which a message is deleted if all registered groups have acknowledged it. Default one hour.
   */
  readonly retentionMs?: number | undefined
  /** How long messages are kept if a group has not acknowledged them. Default: forever. */
  readonly maxRetentionMs?: number | undefined
  /** Interval at which old messages are deleted, in milliseconds. Default 5,000. */
  readonly sweepIntervalMs?: number | undefined
  readonly log?: Logger | undefined
}

const Options = v.pipe(
  v.object({
    partitions: v.optional(count(1, 1_000), 8),
    source: v.optional(storedName(100)),
    minPollIntervalMs: v.optional(durationMs(), 5),
    maxPollIntervalMs: v.optional(durationMs(), 500),
    ackIntervalMs: v.optional(durationMs(), 50),
    publishTimeoutMs: v.optional(durationMs(), 10_000),
    maxReadAhead: v.optional(count(1, 10_000_000), 10_000),
    retentionMs: v.optional(ageMs, 3_600_000),
    maxRetentionMs: v.optional(ageMs),
    sweepIntervalMs: v.optional(durationMs(), 5_000),
    log: logOption,
  } satisfies EntriesOf<StoreQueueOptions>),
  isAtMost('minPollIntervalMs', 'maxPollIntervalMs'),
  isAtMost('retentionMs', 'maxRetentionMs'),
)

const DeclareOptions = v.object({
  topic: storedName(),
  group: storedName(),
  from: v.optional(oneOf('earliest', 'latest'), 'earliest'),
})

export interface StoreQueue extends Broker {
  /**
   * Registers a group before its first subscription. The group receives all messages published from now on.
   * With `from: 'earliest'` (the default), it also receives the messages that are already in the queue.
   */
  declare(options: { topic: string; group: string; from?: 'earliest' | 'latest' }): Promise<void>
  /**
   * Deletes a group's cursors, so that the queue no longer keeps messages for it. Stop its consumers first.
   */
  removeGroup(options: { topic: string; group: string }): Promise<void>
  /** Deletes one batch of old messages per partition. Processes with subscriptions do this automatically. */
  sweep(): Promise<{ removed: number }>
  stats(): Promise<{ readonly groups: readonly GroupStats[] }>
}

/** The background task that polls and deletes old messages. It runs only while subscriptions are open. */
interface RunningPoller {
  readonly poller: Poller
  readonly task: Background
}

/** How long a read or a deletion may take after the last subscription has closed. */
const STOP_MS = 1_000

/**
 * Creates a broker that keeps its messages in a shared SQLite file or PostgreSQL database. The store needs
 * `queueTables`. Closing the broker does not close the store.
 *
 * Guarantee: see `Broker`. `stored` means that the message is committed. Each partition is a log in which
 * each group has a cursor. After a crash, unacknowledged messages are delivered to the next subscription
 * immediately. If the store loses commits in a restore or failover, the subscriptions fail, and new
 * subscriptions resume at the stored cursor.
 * @throws CONFIG_INVALID for invalid options
 */
export function storeQueue(
  store: Store,
  options: StoreQueueOptions = {},
  beforeAppend?: (tx: Transaction) => Promise<void>,
): StoreQueue {
  checkArguments('storeQueue', isStore(store))
  const {
    partitions,
    source,
    publishTimeoutMs,
    maxReadAhead,
    ackIntervalMs,
    sweepIntervalMs,
    log,
    ...resolved
  } = resolveOptions('storeQueue', Options, options)
  const topics = new QueueTopics(store, partitions, publishTimeoutMs)
  const target = {
    store,
    topics,
    origins: new OriginVerifier(store),
    partitions,
    source,
    beforeAppend,
    timeoutMs: publishTimeoutMs,
  }
  const cursors = new CursorWriter(store, ackIntervalMs)
  const lifecycle = new BrokerLifecycle<QueueSubscription>('store-queue')
  /** Undefined while there are no subscriptions, so that polling does not keep the process alive. */
  let service: RunningPoller | undefined
  let stopped: Promise<unknown> = Promise.resolve()

  const queue: StoreQueue = {
    name: 'store-queue',
    partitions,
    timeoutMs: publishTimeoutMs,

    async publish(batch, { signal, publisher }): Promise<readonly PublishResult[]> {
      lifecycle.assertOpen()
      const call = publishBatch(target, batch, {
        signal,
        ...(publisher && { publisher }),
        onStoring: (ends) => service?.poller.expect(ends),
        onStored: (ends) => service?.poller.announce(ends),
      })
      return lifecycle.trackPublish(call)
    },

    async subscribe(subscription, deliver) {
      lifecycle.assertOpen()
      checkSubscription(subscription, partitions)
      checkArguments('subscribe', isFunction('deliver', deliver))
      const opened = await open(subscription, deliver)
      return lifecycle.startSubscription(opened, async () => {
        service ??= startService()
        service.poller.add(opened)
      })
    },

    async declare(options) {
      lifecycle.assertOpen()
      const { from, ...name } = resolveOptions('storeQueue.declare', DeclareOptions, options)
      topics.forget(name.topic)
      await topics.ids(name.topic)
      await registerGroup(store, name, from)
    },

    prepareGroup: (options) => queue.declare(options),

    removeGroup: async (options) =>
      removeGroup(store, resolveGroupOptions('storeQueue.removeGroup', options)),

    sweep: async () => {
      const { removed } = await sweep(store, resolved, lifecycle.signal)
      return { removed }
    },

    stats: async () => ({ groups: await readGroupStats(store) }),

    close: () => lifecycle.close(() => Promise.all([stopService(), cursors.close()])),
    [Symbol.asyncDispose]: () => queue.close(),
  }
  return queue

  async function open(
    { topic, group, partition, prefetch, from = 'earliest' }: SubscribeOptions,
    deliver: (delivery: Delivery) => void,
  ): Promise<QueueSubscription> {
    topics.forget(topic) // after a restore or failover, the cached partition ids may be wrong
    await topics.ids(topic)
    await registerGroup(store, { topic, group }, from)
    const cursor = await readCursor(store, { topic, group }, partition)
    if (cursor === undefined) throw queueDataLost()
    return new QueueSubscription({ topic, prefetch, maxReadAhead, cursor }, deliver, {
      onProgress: (subscription) => cursors.mark(subscription),
      onCapacity: (subscription) => service?.poller.onCapacity(subscription),
      onClose: async (subscription, isLost) => {
        lifecycle.forget(subscription)
        service?.poller.remove(subscription)
        if (service?.poller.isIdle) void stopService()
        try {
          if (!isLost) await cursors.flush()
        } finally {
          cursors.forget(subscription)
        }
      },
    })
  }

  function startService(): RunningPoller {
    const poller = new Poller(store, resolved)
    const { clock } = store
    const task = background(
      { name: 'store queue', clock, log, drainTimeoutMs: STOP_MS },
      async (taskLife) => {
        taskLife.started()
        await runTogether(
          taskLife,
          (inner) => poller.run(inner),
          (inner) =>
            every(
              inner,
              { name: 'delete old messages of the queue', intervalMs: sweepIntervalMs, isDelayed: true },
              async (signal) => ((await sweep(store, resolved, signal)).more ? 'more' : undefined),
            ),
        )
      },
    )
    return { poller, task }
  }

  /** Stops the background task. Resolves when this task and all earlier tasks have ended. */
  function stopService(): Promise<unknown> {
    stopped = Promise.all([stopped, service?.task.stop()])
    service = undefined
    return stopped
  }
}
