import * as v from 'valibot'
import { checkArguments, isFunction } from '../../core/arguments.ts'
import type { Logger } from '../../core/log.ts'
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
} from '../../core/option-schemas.ts'
import { isStore } from '../../store/arguments.ts'
import type { Store } from '../../store/store.ts'
import { type Background, background } from '../../worker/background.ts'
import { every } from '../../worker/every.ts'
import { runTogether } from '../../worker/run-together.ts'
import type { Broker, Delivery, PublishResult, SubscribeOptions } from '../broker.ts'
import { checkSubscription, declaredGroup } from '../check.ts'
import { BrokerLifecycle } from '../lifecycle.ts'
import { CursorWriter } from './cursor-writer.ts'
import { readCursor, registerGroup, removeGroup } from './cursors.ts'
import { type GroupFigures, readGroupFigures } from './figures.ts'
import { Origins } from './origins.ts'
import { Poller } from './poller.ts'
import { publishBatch } from './publish.ts'
import { sweep } from './retention.ts'
import { QueueSubscription } from './subscription.ts'
import { QueueTopics } from './topics.ts'
import { wentBack } from './went-back.ts'

export interface StoreQueueOptions {
  /** Fixed for the life of a topic. Default 8. */
  readonly partitions?: number | undefined
  /**
   * The name of the store that this process publishes from (`orders`), unique among the stores that share the queue. With
   * it, the queue refuses a relay whose lease another relay has taken over. Needs the tables of `holdfast/fence` in the
   * queue's store.
   */
  readonly source?: string | undefined
  /** Pause between two reads while messages arrive, in milliseconds. Default 5. */
  readonly pollMinMs?: number | undefined
  /** The longest pause. A pause is a fifth of the time since the last message. Default 500. */
  readonly pollMaxMs?: number | undefined
  /** Interval at which acknowledgments are stored, in milliseconds. After a crash, at most this much is repeated. Default 50. */
  readonly ackEveryMs?: number | undefined
  /** Time limit of one call of `publish`, in milliseconds. Default 10,000. */
  readonly publishTimeoutMs?: number | undefined
  /** How many messages a group reads beyond its oldest unacknowledged message in a partition. Default 10,000. */
  readonly aheadMax?: number | undefined
  /** How long messages are kept after every known group has acknowledged them. Default one hour. */
  readonly retentionMs?: number | undefined
  /** How long messages are kept that a group has not acknowledged. Default: forever. */
  readonly retentionMaxMs?: number | undefined
  /** Interval at which old messages are deleted, in milliseconds. Default 5,000. */
  readonly sweepEveryMs?: number | undefined
  readonly log?: Logger | undefined
}

const Options = v.pipe(
  v.object({
    partitions: v.optional(count(1, 1_000), 8),
    source: v.optional(storedName(100)),
    pollMinMs: v.optional(durationMs(), 5),
    pollMaxMs: v.optional(durationMs(), 500),
    ackEveryMs: v.optional(durationMs(), 50),
    publishTimeoutMs: v.optional(durationMs(), 10_000),
    aheadMax: v.optional(count(1, 10_000_000), 10_000),
    retentionMs: v.optional(ageMs, 3_600_000),
    retentionMaxMs: v.optional(ageMs),
    sweepEveryMs: v.optional(durationMs(), 5_000),
    log: logOption,
  } satisfies EntriesOf<StoreQueueOptions>),
  isAtMost('pollMinMs', 'pollMaxMs'),
  isAtMost('retentionMs', 'retentionMaxMs'),
)

const DeclareOptions = v.object({
  topic: storedName(),
  group: storedName(),
  from: v.optional(oneOf('earliest', 'latest'), 'earliest'),
})

export interface StoreQueue extends Broker {
  /**
   * Registers a group before its first subscription. It then receives all messages published from now on, and with
   * `from: 'earliest'` (default) also those that the queue still has.
   */
  declare(options: { topic: string; group: string; from?: 'earliest' | 'latest' }): Promise<void>
  /** Deletes the position of a group, so that no messages are kept for it. Stop its consumers before. */
  removeGroup(options: { topic: string; group: string }): Promise<void>
  /** Deletes one batch of old messages per partition. Processes with subscriptions do this by themselves. */
  sweep(): Promise<{ removed: number }>
  figures(): Promise<{ readonly groups: readonly GroupFigures[] }>
}

/** Reads for the subscriptions and deletes old messages, while there are subscriptions. */
interface Service {
  readonly poller: Poller
  readonly part: Background
}

/** How long a read or a deletion may take after the last subscription has closed. */
const STOP_MS = 1_000

/**
 * A store as the queue: one SQLite file or one PostgreSQL database that the services share. It needs `queueTables`.
 * `close` leaves the store open.
 *
 * Guarantee: see `Broker`. `stored` means committed in the store. Each partition is a log, and each group has a cursor in
 * it. Messages that a crashed process did not acknowledge are delivered to the next subscription immediately. If the store
 * goes back in time, subscriptions are lost and continue at the stored cursor.
 * @throws CONFIG_INVALID for invalid options
 */
export function storeQueue(store: Store, options: StoreQueueOptions = {}): StoreQueue {
  checkArguments('storeQueue', isStore(store))
  const { partitions, source, publishTimeoutMs, aheadMax, ackEveryMs, sweepEveryMs, log, ...resolved } =
    resolveOptions('storeQueue', Options, options)
  const topics = new QueueTopics(store, partitions, publishTimeoutMs)
  const target = {
    store,
    topics,
    origins: new Origins(store),
    partitions,
    source,
    timeoutMs: publishTimeoutMs,
  }
  const cursors = new CursorWriter(store, ackEveryMs)
  const life = new BrokerLifecycle<QueueSubscription>('store-queue')
  /** Undefined without subscriptions, so that the process can end. */
  let service: Service | undefined
  let stopped: Promise<unknown> = Promise.resolve()

  const queue: StoreQueue = {
    name: 'store-queue',
    partitions,
    timeoutMs: publishTimeoutMs,

    async publish(batch, { signal, publisher }): Promise<readonly PublishResult[]> {
      life.assertOpen()
      const call = publishBatch(target, batch, {
        signal,
        ...(publisher && { publisher }),
        onStoring: (ends) => service?.poller.expect(ends),
        onStored: (ends) => service?.poller.announce(ends),
      })
      return life.publishing(call)
    },

    async subscribe(subscription, deliver) {
      life.assertOpen()
      checkSubscription(subscription, partitions)
      checkArguments('subscribe', isFunction('deliver', deliver))
      const opened = await open(subscription, deliver)
      return life.subscribing(opened, async () => {
        service ??= startService()
        service.poller.add(opened)
      })
    },

    async declare(options) {
      life.assertOpen()
      const { from, ...name } = resolveOptions('storeQueue.declare', DeclareOptions, options)
      topics.forget(name.topic)
      await topics.ids(name.topic)
      await registerGroup(store, name, from)
    },

    removeGroup: async (options) => removeGroup(store, declaredGroup('storeQueue.removeGroup', options)),

    sweep: async () => {
      const { removed } = await sweep(store, resolved, life.signal)
      return { removed }
    },

    figures: async () => ({ groups: await readGroupFigures(store) }),

    close: () => life.close(() => Promise.all([stopService(), cursors.close()])),
    [Symbol.asyncDispose]: () => queue.close(),
  }
  return queue

  async function open(
    { topic, group, partition, prefetch, from = 'earliest' }: SubscribeOptions,
    deliver: (delivery: Delivery) => void,
  ): Promise<QueueSubscription> {
    topics.forget(topic) // a store that went back in time may have lost the topic, or have it with other partitions
    await topics.ids(topic)
    await registerGroup(store, { topic, group }, from)
    const cursor = await readCursor(store, { topic, group }, partition)
    if (cursor === undefined) throw wentBack()
    return new QueueSubscription({ topic, prefetch, aheadMax, cursor }, deliver, {
      onProgress: (subscription) => cursors.mark(subscription),
      onRoom: (subscription) => service?.poller.hasRoom(subscription),
      onClose: async (subscription, isLost) => {
        life.forget(subscription)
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

  function startService(): Service {
    const poller = new Poller(store, resolved)
    const { clock } = store
    const part = background({ name: 'store queue', clock, log, drainMs: STOP_MS }, async (partLife) => {
      partLife.started()
      await runTogether(
        partLife,
        (inner) => poller.run(inner),
        (inner) =>
          every(
            inner,
            { name: 'delete old messages of the queue', everyMs: sweepEveryMs, isDelayed: true },
            async (signal) => ((await sweep(store, resolved, signal)).more ? 'more' : undefined),
          ),
      )
    })
    return { poller, part }
  }

  /** Resolves when the reads of all former subscriptions have ended. */
  function stopService(): Promise<unknown> {
    stopped = Promise.all([stopped, service?.part.stop()])
    service = undefined
    return stopped
  }
}
