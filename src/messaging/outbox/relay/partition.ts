import { linkSignals } from '../../../core/time/abort.ts'
import { deferred } from '../../../core/time/deferred.ts'
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import type { LeasedPart } from '../../../primitives/lease/run-partitions.ts'
import type { Activity, Life } from '../../../primitives/worker/background.ts'
import { DeadKeys } from './dead-keys.ts'
import type { OutboxRowIdentity } from './relay-statements.ts'
import type { BatchLimit } from './unanswered-publishes.ts'

/**
 * The state of one stream of batches, which are published one at a time. Each partition has one for new
 * messages and one for retries. It is unrelated to the store's route in queue/route.ts.
 */
export interface Route extends BatchLimit {
  readonly publishing: Activity
  readonly storing: Activity
  /** True while a batch is being published or its failures are being recorded. */
  isBusy: boolean
  /** The end of the pause after a failure, on the monotonic clock. */
  pausedUntilMs: number
  /** Provides the signal for `broker.publish`. */
  controller: AbortController
}

/**
 * The state of a partition that this relay holds.
 *
 * New messages (`ready`) and retries (`parked`) are published independently, each one batch at a time. A key
 * is never in both batches at the same time, so its messages stay in order.
 */
export class RelayPartition implements LeasedPart {
  readonly id: number
  readonly lease: HeldLease
  /** Fires if the lease is lost, or if `stop` has waited for `drainTimeoutMs`. */
  readonly signal: AbortSignal
  /** The state of publishing new messages. */
  readonly ready: Route
  /** The state of retries. It is separate from `ready`, so that a slow retry does not delay new messages. */
  readonly parked: Route
  readonly deadKeys: DeadKeys
  /** True if the partition may have unread messages. */
  dirty = true
  /** Published messages that wait to be deleted. */
  readonly deleting = new Set<OutboxRowIdentity>()
  /**
   * The id of the last delayed message that was moved to `outbox`. The relay moves no further delayed
   * messages until it has read this one.
   */
  lastMovedId: string | undefined
  /** When the last retry started, on the monotonic clock. */
  retriedAtMs = 0
  readonly #drained = deferred<void>()
  #isLeaving = false

  constructor(lease: HeldLease, life: Life) {
    this.id = Number(lease.name)
    this.lease = lease
    this.deadKeys = new DeadKeys(this.id)
    this.signal = linkSignals(lease.signal, life.aborting).signal
    this.ready = createRoute(life)
    this.parked = createRoute(life)
    this.signal.addEventListener('abort', () => this.#settle(), { once: true })
  }

  /** False if the lease is lost or the partition is being handed over to another relay. */
  get isOpen(): boolean {
    return !this.#isLeaving && !this.signal.aborted
  }

  isReadable(nowMs: number): boolean {
    return this.dirty && this.isOpen && !this.ready.isBusy && nowMs >= this.ready.pausedUntilMs
  }

  /**
   * Stops reading. Resolves when the messages in flight are published and deleted, so that the next relay
   * does not repeat them. If the lease is lost, it does not wait for the deletes.
   */
  drain(): Promise<void> {
    this.#isLeaving = true
    this.#settle()
    return this.#drained.promise
  }

  /** Allows the next batch to start. Call it after a batch was published and its failures were recorded. */
  published(route: Route): void {
    route.isBusy = false
    this.#settle()
  }

  /** Stops tracking the rows. Call it when their deletion has succeeded or was abandoned. */
  deleted(rows: readonly OutboxRowIdentity[]): void {
    for (const row of rows) this.deleting.delete(row)
    this.#settle()
  }

  #settle(): void {
    const isLost = this.signal.aborted
    if (isLost)
      for (const route of [this.ready, this.parked]) {
        abortPublish(route, this.signal.reason)
        clearRouteFailures(route)
      }
    if (this.ready.isBusy || this.parked.isBusy) return
    if (isLost || (this.#isLeaving && this.deleting.size === 0)) this.#drained.resolve()
  }
}

function createRoute(life: Life): Route {
  return {
    publishing: life.activity('publish to the broker'),
    storing: life.activity('access parked messages'),
    isBusy: false,
    pausedUntilMs: 0,
    controller: new AbortController(),
    maxBatch: Number.POSITIVE_INFINITY,
    suspects: new Map(),
  }
}

/**
 * Resets the failure state of a partition's new messages or of its retries, once none are left to publish.
 */
export function clearRouteFailures({ publishing, storing }: Route): void {
  for (const activity of [publishing, storing]) if (activity.failures > 0) activity.ended()
}

/** Aborts the running call of `broker.publish`. */
export function abortPublish(route: Route, reason: unknown): void {
  route.controller.abort(reason)
  route.controller = new AbortController()
}
