import * as v from 'valibot'
import type { Log } from '../../core/diagnostics/log.ts'
import { checkArguments, isFunction } from '../../core/validation/arguments.ts'
import {
  durationMs,
  type EntriesOf,
  flag,
  isAtMost,
  oneOf,
  privateOption,
  resolveOptions,
  storedName,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import { type Background, background, type Life } from '../../primitives/worker/background.ts'
import { every } from '../../primitives/worker/every.ts'
import { Cleanup } from '../../primitives/worker/expiry.ts'
import { runTogether } from '../../primitives/worker/run-together.ts'
import { Announcer } from '../../store/notifications.ts'
import type { Store } from '../../store/store.ts'
import { readStoreId } from '../../store/transaction/schema-check.ts'
import type { Broker, PublishResult, SubscribeOptions } from '../broker/broker.ts'
import { checkSubscription } from '../broker/check.ts'
import { BrokerLifecycle } from '../broker/lifecycle.ts'
import { OncePerKey } from '../broker/once-per-key.ts'
import { findReplacedGroups, markGroup } from './group-owner.ts'
import { registerGroup } from './log.ts'
import { OriginVerifier } from './origin-verifier.ts'
import { publishBatch } from './publish.ts'
import { type Mover, QueueLoop } from './queue-loop.ts'
import { messageExpiry, sweep } from './retention.ts'
import { type QueueGroupStats, readGroupStats } from './stats.ts'
import { QueueSubscription } from './subscription.ts'

export interface QueueOptions {
  /** The partitions per consumer group: 1, 2, 4, 8 (the default) or 16. It cannot change for a group. */
  readonly partitions?: number | undefined
  /** The poll interval while messages arrive without a notification. Default 10. */
  readonly minPollIntervalMs?: number | undefined
  /**
   * The longest poll interval. Polling slows down while the queue is idle: the interval is a fifth of the
   * idle time, up to this limit. Default 1,000.
   */
  readonly maxPollIntervalMs?: number | undefined
  /**
   * How often acknowledgments are stored. After a crash, messages that were acknowledged in the last interval
   * are redelivered. The queue in a worker's own database needs none. Default 50.
   * @internal
   */
  readonly ackIntervalMs?: number | undefined
  /** The timeout for one call of `publish`, in milliseconds. Default 10,000. */
  readonly publishTimeoutMs?: number | undefined
  /**
   * Interval at which expired messages and all other expired rows are deleted, in milliseconds. Default 10,000.
   * @internal
   */
  readonly sweepIntervalMs?: number | undefined
}

export const QueueOptions = v.pipe(
  v.object({
    partitions: v.optional(
      valueThat<number>('1, 2, 4, 8 or 16', (n) => [1, 2, 4, 8, 16].includes(n as number)),
      8,
    ),
    minPollIntervalMs: v.optional(durationMs(), 10),
    maxPollIntervalMs: v.optional(durationMs(), 1_000),
    ackIntervalMs: privateOption(v.optional(durationMs(), 50)),
    publishTimeoutMs: v.optional(durationMs(), 10_000),
    sweepIntervalMs: privateOption(v.optional(durationMs(), 10_000)),
  } satisfies EntriesOf<QueueOptions>),
  isAtMost('minPollIntervalMs', 'maxPollIntervalMs'),
)

interface ResolvedQueueOptions extends v.InferOutput<typeof QueueOptions> {
  /**
   * How the queue is used. `worker` is the queue in a worker's own database, `drain` is the same without
   * listening for notifications, and `broker` is a queue to which other databases publish.
   */
  readonly use: 'worker' | 'drain' | 'broker'
  /** The name of the outbox's store. If it is set, the queue rejects a relay after another has taken over. */
  readonly source?: string | undefined
  readonly log: Log
}

const DeclareOptions = v.object({
  topic: storedName(),
  group: storedName(),
  from: v.optional(oneOf('earliest', 'latest'), 'earliest'),
  needsHistory: privateOption(v.optional(flag, false)),
})

export interface DatabaseBroker extends Broker {
  readonly partitions: number
  /**
   * Registers a group before its first subscription. The group receives all messages published from now on.
   * With `from: 'earliest'` (the default), it also receives the messages that are already in the queue.
   */
  declare(options: { topic: string; group: string; from?: 'earliest' | 'latest' }): Promise<void>
  /** Deletes one batch of old messages per topic. Processes with subscriptions do this automatically. */
  sweep(): Promise<{ removed: number }>
  stats(): Promise<{ readonly groups: readonly QueueGroupStats[] }>
}

/** The queue in a worker's own database. Its subscribers claim their messages (claim.ts). */
export interface WorkerQueue extends DatabaseBroker {
  /** Starts or stops moving an outbox's messages to the queue. Returns the loop that does so. */
  setMover(mover: Mover | undefined): QueueLoop
  /** Looks for new messages for all subscriptions, without waiting for the next poll. */
  search(): void
}

/** How long a read or a deletion may take after the last subscription has closed. */
const STOP_MS = 1_000

/**
 * Creates a broker that keeps its messages in a shared SQLite file or PostgreSQL database. The store needs
 * `queueTables`. Closing the broker does not close the store.
 *
 * Guarantee: see `Broker`. `stored` means that the message is committed. After a crash, unacknowledged
 * messages are delivered to the next subscription immediately. If the store loses commits in a restore or
 * failover, the subscriptions fail, and new subscriptions resume at the first unfinished message.
 */
export function createQueue(store: Store, options: ResolvedQueueOptions): WorkerQueue {
  const { use, partitions, source, publishTimeoutMs: timeoutMs, sweepIntervalMs, log } = options
  const target = { store, origins: new OriginVerifier(store), source, timeoutMs }
  const loop = new QueueLoop(store, { ...options, isListening: use !== 'drain' })
  const announcer = new Announcer(store, 'messages', log)
  const lifecycle = new BrokerLifecycle<QueueSubscription>('store-queue')
  const joining = new OncePerKey<bigint>()
  /** Runs the loop and deletes old messages. Undefined while unused, so that the process can exit. */
  let task: Background | undefined
  let stopped: Promise<unknown> = Promise.resolve()

  const queue: WorkerQueue = {
    name: 'store-queue',
    identify: () => readStoreId(store),
    partitions,
    partitionsOf: async () => partitions,
    timeoutMs,
    async publish(batch, { signal, publisher }): Promise<readonly PublishResult[]> {
      lifecycle.assertOpen()
      const results = await lifecycle.trackPublish(
        publishBatch(target, batch, { signal, ...(publisher && { publisher }) }),
      )
      loop.search()
      announcer.announce(loop.sender)
      return results
    },
    async subscribe(given, deliver) {
      lifecycle.assertOpen()
      checkSubscription(given, partitions)
      checkArguments('broker.subscribe', isFunction('deliver', deliver))
      // A consumer subscribes to its partitions together, so they share these statements.
      const key = JSON.stringify([given.topic, given.group, given.storeMark])
      const groupId = await joining.run(key, () => joinGroup(given).finally(() => joining.forget(key)))
      const subscription: QueueSubscription = new QueueSubscription({
        ...given,
        groupId,
        isClaimed: use !== 'broker',
        deliver,
        onChange: () => loop.notify(),
        async onClose(isLost) {
          lifecycle.forget(subscription)
          loop.subscriptions.delete(subscription)
          startOrStop()
          if (!isLost) await loop.storeAcknowledgments([subscription])
        },
      })
      return lifecycle.startSubscription(subscription, async () => {
        loop.subscriptions.add(subscription)
        startOrStop()
      })
    },
    setMover(mover) {
      loop.mover = mover
      loop.wake()
      startOrStop()
      return loop
    },
    search: () => loop.search(),
    async declare(given) {
      lifecycle.assertOpen()
      const group = resolveOptions('broker.declare', DeclareOptions, given)
      await registerGroup(store, { ...group, partitions }, lifecycle.signal)
    },
    prepareGroup: (group) => queue.declare(group),
    sweep: async () => ({ removed: (await sweep(store, lifecycle.signal)).removed }),
    stats: async () => ({ groups: await readGroupStats(store) }),
    close: () =>
      lifecycle.close(() => {
        queue.setMover(undefined)
        return stopped
      }),
    [Symbol.asyncDispose]: () => queue.close(),
  }
  return queue

  /** Returns the id of the subscriber's group. */
  async function joinGroup(given: SubscribeOptions): Promise<bigint> {
    const group = { ...given, from: given.from ?? 'earliest', partitions }
    const id = await registerGroup(store, group, lifecycle.signal)
    return given.storeMark === undefined ? id : markGroup(store, given, lifecycle.signal)
  }

  function startOrStop(): void {
    loop.notify()
    if (loop.subscriptions.size > 0 || loop.mover !== undefined) task ??= startTask(stopped)
    else {
      stopped = Promise.all([stopped, task?.stop()])
      task = undefined
    }
  }

  function startTask(previous: Promise<unknown>): Background {
    const sweeping = {
      name: 'delete old messages of the queue',
      intervalMs: sweepIntervalMs,
      isDelayed: true,
    }
    const checking = { ...sweeping, name: 'check the groups of the queue' }
    function sweepMessages(life: Life): Promise<void> {
      const cleanup = new Cleanup(store, [messageExpiry])
      return every(life, sweeping, async (signal) => ((await cleanup.run(signal)) ? 'more' : undefined))
    }
    return background({ name: 'queue', clock: store.clock, log, drainTimeoutMs: STOP_MS }, async (life) => {
      await previous
      life.started()
      await runTogether(
        life,
        (inner) => loop.run(inner),
        (inner) => every(inner, checking, endReplacedSubscriptions),
        // Sweep here only if the queue serves as a shared broker, because its database may have no worker.
        // Otherwise the worker's own cleanup deletes old messages.
        ...(use === 'broker' ? [sweepMessages] : []),
      )
    })
  }

  /**
   * Ends the subscriptions whose group another store has taken over. They would silently receive nothing,
   * whereas subscribing again throws GROUP_TAKEN.
   */
  async function endReplacedSubscriptions(): Promise<undefined> {
    const all = [...loop.subscriptions]
    const replaced = await findReplacedGroups(store, [...new Set(all.map(({ groupId }) => groupId))])
    for (const subscription of all)
      if (replaced.includes(subscription.groupId))
        subscription.fail(new Error('the group was taken over or removed'))
  }
}
