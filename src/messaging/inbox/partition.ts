import { setMaxListeners } from 'node:events'
import { asOwnWork } from '../../core/diagnostics/channels.ts'
import { HoldfastError, isHoldfastError, isPermanent } from '../../core/errors/errors.ts'
import { linkSignals, orAbort } from '../../core/time/abort.ts'
import { deferred } from '../../core/time/deferred.ts'
import type { HeldLease } from '../../primitives/lease/held-lease.ts'
import type { LeasedPart } from '../../primitives/lease/run-partitions.ts'
import type { Activity, Life } from '../../primitives/worker/background.ts'
import type { PrioritySemaphore } from '../../store/priority-semaphore.ts'
import type { Store } from '../../store/store.ts'
import type { Delivery, StoredPosition, Subscription } from '../broker/broker.ts'
import { inboxSource } from '../consumer-id.ts'
import type { ResolvedConsumer } from './consumer-options.ts'
import { staleEpoch } from './hold-lease.ts'
import type { MessageSource } from './message-source.ts'
import { Parking } from './parking.ts'
import type { PartitionSessions } from './partition-sessions.ts'
import { PositionKeeper } from './position-keeper.ts'
import type { MessageScheduler } from './scheduler.ts'
import type { ConsumerSession } from './sessions.ts'
import { noteOtherStore, type OwnMark } from './takeover.ts'

/** After a failure, a subscription is reported as healthy again once it has lasted this long. */
const STEADY_MS = 1_000

/** The pause before resubscribing after a STALE_EPOCH error. */
const STALE_MS = 1_000

interface PartitionContext {
  readonly life: Life
  readonly store: Store
  readonly options: ResolvedConsumer
  readonly scheduler: MessageScheduler
  readonly sessions: PartitionSessions
  readonly parkingTurns: PrioritySemaphore
  /** Called after each successful subscription. */
  readonly onSubscribed: () => void
  /** Called if reading fails with an error that a retry cannot fix. */
  readonly onFailed: (error: unknown) => void
}

/**
 * Reads one partition of a topic while this process holds its lease, and passes the messages to the
 * scheduler. If the subscription is lost, it subscribes again.
 */
export class ConsumerPartition implements LeasedPart {
  /** Resolves when the acknowledgments are sent and the subscription is closed. Never rejects. */
  readonly ended: Promise<void>
  readonly #context: PartitionContext
  readonly #topic: string
  readonly #lease: HeldLease
  readonly #draining = new AbortController()
  #source: MessageSource | undefined
  #isSubscribed = false
  #hasParked = false

  constructor(context: PartitionContext, topic: string, lease: HeldLease) {
    this.#context = context
    this.#topic = topic
    this.#lease = lease
    this.ended = this.#run()
  }

  get isSubscribed(): boolean {
    return this.#isSubscribed
  }

  /**
   * Defined while the partition can handle messages: during a subscription, and while another store owns the
   * group.
   */
  get source(): MessageSource | undefined {
    return this.#source
  }

  /** Drops the waiting messages, and resolves when the running handlers and the subscription have ended. */
  drain(): Promise<void> {
    const { log, stopping } = this.#context.life
    const { signal, name } = this.#lease
    if (signal.aborted && !this.#draining.signal.aborted && !stopping.aborted)
      log.warn('lost its lease on some events; the next holder will handle the unfinished ones', {
        topic: this.#topic,
        partition: name,
        error: signal.reason,
      })
    this.#draining.abort()
    return this.ended
  }

  async #run(): Promise<void> {
    const { life, onFailed } = this.#context
    const stop = linkSignals(this.#draining.signal, this.#lease.signal, life.stopping).signal
    const reading = life.activity('read messages from the broker')
    while (!stop.aborted) {
      try {
        await this.#subscribe(stop, reading)
      } catch (error) {
        if (stop.aborted) break
        if (isPermanent(error)) {
          onFailed(error)
          break
        }
        // STALE_EPOCH usually means that the lease is lost, and `stop` then fires soon. But after a database
        // restart or a failover, the lease may still be valid, so the loop subscribes again.
        if (isHoldfastError(error, 'STALE_EPOCH')) await life.clock.sleep(STALE_MS, stop).catch(() => {})
        else await this.#backOff(error, stop, reading)
      }
    }
    reading.ended()
  }

  async #backOff(error: unknown, stop: AbortSignal, reading: Activity): Promise<void> {
    const pauseMs = reading.failed(error, { topic: this.#topic, partition: this.#lease.name })
    await this.#context.life.clock.sleep(pauseMs, stop).catch(() => {})
  }

  async #open(
    partition: number,
    { mark, stored }: { mark: OwnMark | undefined; stored: StoredPosition | undefined },
    deliver: (delivery: Delivery) => void,
  ): Promise<Subscription> {
    const { store, options } = this.#context
    const { topic, group, prefetch, from, isRaw: mayDecodeId, broker } = options
    try {
      return await broker.subscribe(
        {
          topic,
          group,
          partition,
          prefetch,
          from,
          mayDecodeId,
          storeMark: mark?.storeMark,
          ...(stored && { stored }),
        },
        deliver,
      )
    } catch (error) {
      if (mark === undefined || !isHoldfastError(error, 'GROUP_TAKEN')) throw error
      await noteOtherStore(store, options, mark, error.details.mark)
      // The error suggests a command, so it needs the consumer's name in this store. For a shard, the name on
      // the broker is different.
      throw new HoldfastError('GROUP_TAKEN', { ...error.details, group })
    }
  }

  /**
   * Subscribes and receives messages until `stop` fires. If another store owns the group, returns after a
   * pause.
   * @throws if the subscription fails or is lost
   */
  async #subscribe(stop: AbortSignal, reading: Activity): Promise<void> {
    const { life, store, options, scheduler, sessions, onSubscribed } = this.#context
    const { group, prefetch, owner } = options
    const topic = this.#topic
    const partition = Number(this.#lease.name)
    const session: ConsumerSession = { scope: this.#lease.scope, partition, owner }
    const place = { scope: inboxSource(group), topic, partition }
    const { lease, hasCrashed, stored, keyQueues, deadKeys, mark } = await sessions.open(this.#lease, stop)
    const lost = deferred<never>()
    const closed = new AbortController()
    const { signal, unlink } = linkSignals(this.#lease.signal, life.aborting)
    setMaxListeners(0, signal) // one listener for each message that waits for a retry
    const suspects = hasCrashed ? prefetch : 0
    const parking = new Parking({
      store,
      place,
      lease,
      signal,
      turns: this.#context.parkingTurns,
      maxWaitMs: options.retry.maxDelayMs,
      resume: (key, work) => scheduler.push(source, key, work),
      lose: lost.reject,
    })
    const source: MessageSource = {
      topic,
      partition,
      lease,
      heldLease: this.#lease,
      suspects,
      signal,
      deadKeys,
      parking,
      lose: lost.reject,
    }
    scheduler.open(source)
    parking.start(keyQueues, { hasCrashed, wasUsed: this.#hasParked })
    let subscription: Subscription | undefined
    const positions = new PositionKeeper({
      store,
      session,
      serverRun: Number(lease.serverRun),
      read: () => subscription?.groupPosition?.(),
    })
    try {
      subscription = await this.#open(partition, { mark, stored }, (delivery) =>
        asOwnWork(() => scheduler.accept(source, delivery)),
      ).finally(() => parking.afterSubscribing())
      if (mark !== undefined) await noteOtherStore(store, options, mark, null)
      if (subscription.groupPosition !== undefined)
        await positions.start(closed.signal, () => lost.reject(staleEpoch(lease)))
      this.#source = source
      this.#isSubscribed = true
      onSubscribed()
      if (reading.failures > 0)
        life.clock.sleep(STEADY_MS, closed.signal).then(
          () => reading.succeeded(),
          () => {},
        )
      await orAbort(Promise.race([subscription.done, lost.promise]), stop).catch((error: unknown) => {
        if (!stop.aborted) throw error
      })
      if (!stop.aborted) throw new Error('the broker has ended the subscription')
    } catch (error) {
      if (stop.aborted || subscription !== undefined || !isHoldfastError(error, 'GROUP_TAKEN')) throw error
      // When another store takes over the group, the parked messages and dead letters remain in this store.
      // Keep the source available, so that they can still be retried.
      this.#source = source
      await this.#backOff(error, stop, reading)
    } finally {
      closed.abort()
      this.#isSubscribed = false
      this.#source = undefined
      // Running handlers may still commit. Keep the subscription open until they have acknowledged their
      // messages.
      await Promise.all([scheduler.drop(source), parking.close(), positions.stopped]).finally(unlink)
      this.#hasParked = parking.wasUsed
      await subscription?.close().catch((error: unknown) => {
        life.log.warn('could not close a subscription', { topic, partition, error })
      })
      // The row in `inbox_session` is the only evidence of the previous consumer's crash. If subscribing has
      // failed, keep that evidence for the next subscription.
      if (subscription !== undefined || !hasCrashed) {
        await sessions.close(partition, positions).catch((error: unknown) => {
          life.log.warn(
            'could not record that this consumer has stopped reading; the next consumer will assume a crash',
            {
              topic,
              partition,
              error,
            },
          )
        })
      }
    }
  }
}
