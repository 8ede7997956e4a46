import { deferred } from '../core/deferred.ts'
import type { HeldLease } from '../lease/index.ts'
import type { Activity, Life } from '../worker/background.ts'
import type { LeasedPart } from '../worker/run-partitions.ts'
import type { RowName } from './relay-statements.ts'
import { UnansweredPublishes } from './unanswered-publishes.ts'

/** Carries one batch at a time from a partition to the broker. */
export class Route {
  readonly publishing: Activity
  readonly storing: Activity
  readonly silences = new UnansweredPublishes()
  /** True while a batch is at the broker, or its failures are being stored. */
  isBusy = false
  /** On the monotonic clock. */
  pausedUntilMs = 0
  #calls = new AbortController()

  constructor(life: Life) {
    this.publishing = life.activity('publish to the broker')
    this.storing = life.activity('access parked messages')
  }

  /** Forgets the failures, because the route has no more messages. */
  clear(): void {
    for (const activity of [this.publishing, this.storing]) if (activity.failures > 0) activity.ended()
  }

  /** The signal for the next call of the broker. */
  get signal(): AbortSignal {
    return this.#calls.signal
  }

  /** Aborts the running call of the broker. */
  abandon(reason: unknown): void {
    this.#calls.abort(reason)
    this.#calls = new AbortController()
  }
}

/**
 * The state of a partition that this relay holds.
 *
 * Invariant: the relay reads for a route again only after the route's previous batch has settled, and a key uses one route
 * at a time. This keeps the order of each key, whatever the order in which transactions commit.
 */
export class RelayPartition implements LeasedPart {
  readonly id: number
  readonly lease: HeldLease
  /** Fires if the lease is lost, or if the relay stops without waiting any longer. */
  readonly signal: AbortSignal
  /** The route of new messages. */
  readonly ready: Route
  /** The route of parked messages, so that a slow retry does not delay new messages. */
  readonly parked: Route
  /** There may be messages that have not been read. */
  dirty = true
  /** Messages that the broker has stored and that are not deleted yet. */
  readonly deleting = new Set<RowName>()
  /** The id of the last delayed message that was made ready, until the relay has read it. */
  lastMovedId: string | undefined
  /** When the last retry started, on the monotonic clock. */
  retriedAtMs = 0
  readonly #drained = deferred<void>()
  #isLeaving = false

  constructor(lease: HeldLease, life: Life) {
    this.id = Number(lease.name)
    this.lease = lease
    this.signal = AbortSignal.any([lease.signal, life.aborting])
    this.ready = new Route(life)
    this.parked = new Route(life)
    this.signal.addEventListener('abort', () => this.#settle(), { once: true })
  }

  /** False if the partition is lost or goes to another relay. */
  get isOpen(): boolean {
    return !this.#isLeaving && !this.signal.aborted
  }

  isReadable(nowMs: number): boolean {
    return this.dirty && this.isOpen && !this.ready.isBusy && nowMs >= this.ready.pausedUntilMs
  }

  /**
   * Reads nothing more. Resolves when the messages in flight are published and deleted, so that the next relay does not
   * find them, or after the lease was lost.
   */
  drain(): Promise<void> {
    this.#isLeaving = true
    this.#settle()
    return this.#drained.promise
  }

  /** Call this when a publish and the handling of its failures have ended. */
  published(route: Route): void {
    route.isBusy = false
    this.#settle()
  }

  /** Call this when these rows are deleted, or when the relay no longer tries to delete them. */
  deleted(rows: readonly RowName[]): void {
    for (const row of rows) this.deleting.delete(row)
    this.#settle()
  }

  #settle(): void {
    const isLost = this.signal.aborted
    if (isLost)
      for (const route of [this.ready, this.parked]) {
        route.abandon(this.signal.reason)
        route.clear()
      }
    if (this.ready.isBusy || this.parked.isBusy) return
    if (isLost || (this.#isLeaving && this.deleting.size === 0)) this.#drained.resolve()
  }
}
