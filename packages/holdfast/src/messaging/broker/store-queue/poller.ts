/**
 * Polls for all subscriptions of one queue instance. If there are no new messages, a poll needs only one
 * statement, however many partitions it covers. The interval grows from `minPollIntervalMs` to
 * `maxPollIntervalMs` while other processes publish nothing. If this process publishes, the poller reads
 * immediately.
 *
 * The store can lose commits, through a restore or a failover to a lagging standby. Offsets are then reused
 * for different messages, and handled messages must be handled again. So a subscription cannot rely on its
 * position in memory. It ends, and the subscriber resumes at the stored cursor, in these cases:
 *
 * - A poll or a cursor write fails. The cause may be a failover.
 * - The log has become shorter, or the stored cursor has moved backward. Each poll checks this.
 * - The last message read has been replaced by a different message at the same offset. Each read of messages
 *   and each cursor write checks this.
 */

import { PollInterval } from '../../../core/time/poll-interval.ts'
import { Wakeup } from '../../../core/time/wakeup.ts'
import type { Life } from '../../../primitives/worker/background.ts'
import type { Store } from '../../../store/store.ts'
import type { Cursor, CursorPosition, LogPosition } from './cursors.ts'
import { queueDataLost } from './data-lost.ts'
import { type CursorState, type LogEntry, readCursorStates, readRanges } from './read.ts'

/** The part of a subscription that the poller uses. */
export interface PolledSubscription {
  /** The cursor that the subscription last read from the store or wrote to it. */
  readonly cursor: Cursor
  readonly prefetch: number
  /** The offset to read next. */
  readonly next: bigint
  readonly lastRead: LogPosition | undefined
  /** The number of messages that may be delivered now. */
  readonly capacity: number
  /** Delivers the entries to the subscriber, unless the subscription has ended. */
  accept(entries: readonly LogEntry[]): void
  /** Advances the read position to `offset`, past messages that retention has deleted. */
  skipTo(offset: bigint): void
  /** Ends the subscription with an error. */
  fail(error: unknown): void
}

interface PollerOptions {
  readonly minPollIntervalMs: number
  readonly maxPollIntervalMs: number
}

/** The maximum number of messages that one poll reads for a subscription. */
const LIMIT_MAX = 500
const READ_TIMEOUT_MS = 30_000

export class Poller {
  readonly #store: Store
  readonly #options: PollerOptions
  readonly #subscriptions = new Set<PolledSubscription>()
  /** The last known committed end offset, by partition id. */
  readonly #ends = new Map<bigint, bigint>()
  /**
   * The end offset of this process's own writes, by partition id. If the store has a higher offset, another
   * process is writing, so the poller polls more often. After a failed commit, the value here is too high.
   * This only slows polling.
   */
  readonly #attemptedEnds = new Map<bigint, bigint>()
  readonly #wakeup = new Wakeup()

  constructor(store: Store, options: PollerOptions) {
    this.#store = store
    this.#options = options
  }

  get isIdle(): boolean {
    return this.#subscriptions.size === 0
  }

  add(subscription: PolledSubscription): void {
    this.#subscriptions.add(subscription)
    this.#wakeup.notify()
  }

  remove(subscription: PolledSubscription): void {
    this.#subscriptions.delete(subscription)
  }

  /** Called when a subscription can accept more messages. Wakes the poller if a read is worthwhile. */
  onCapacity(subscription: PolledSubscription): void {
    if (this.#isWorthReading(subscription)) this.#wakeup.notify()
  }

  /** Call this before COMMIT, so that a poll does not attribute the new messages to another process. */
  expect(ends: ReadonlyMap<bigint, bigint>): void {
    raise(this.#attemptedEnds, ends)
  }

  /** Records the end offsets that this process has committed, and wakes the poller. */
  announce(ends: ReadonlyMap<bigint, bigint>): void {
    raise(this.#ends, ends)
    this.#wakeup.notify()
  }

  /** Polls until the background task is stopped. */
  async run(life: Life): Promise<void> {
    const { minPollIntervalMs, maxPollIntervalMs } = this.#options
    const pollInterval = new PollInterval()
    while (!life.stopping.aborted) {
      const hasFound = await this.#read(life.aborting)
      pollInterval.recordPoll(hasFound, life.clock.monotonic(), {
        minMs: minPollIntervalMs,
        maxMs: maxPollIntervalMs,
      })
      const isMore = [...this.#subscriptions].some((subscription) => this.#isWorthReading(subscription))
      if (!isMore) await this.#wakeup.wait(pollInterval.pauseMs, life.stopping)
    }
  }

  /** Returns true if unread messages exist and the subscription has room for at least half of `prefetch`. */
  #isWorthReading(subscription: PolledSubscription): boolean {
    return (
      subscription.capacity * 2 >= subscription.prefetch &&
      subscription.next < (this.#ends.get(subscription.cursor.partitionId) ?? 0n)
    )
  }

  /** Polls once. Returns true if another process has published messages. Never rejects. */
  async #read(signal: AbortSignal): Promise<boolean> {
    const wanted = [...this.#subscriptions]
      .filter((subscription) => subscription.capacity > 0)
      // Capture the cursor now, because the cursor writer may advance it during the transaction.
      .map((subscription) => ({
        subscription,
        stored: subscription.cursor,
        limit: Math.min(subscription.capacity, LIMIT_MAX),
      }))
    if (wanted.length === 0) return false
    const known = new Map(this.#ends)
    try {
      const { states, ready, entries } = await this.#store.transaction(
        async (tx) => {
          const states = await readCursorStates(
            tx,
            wanted.map(({ stored }) => stored.id),
          )
          const ready = wanted.filter(
            ({ subscription, stored }) => subscription.next < (states.get(stored.id)?.end ?? 0n),
          )
          const ranges = ready.map(({ subscription, stored: { partitionId }, limit }) => ({
            partitionId,
            from: subscription.next,
            lastRead: subscription.lastRead,
            limit,
          }))
          return { states, ready, entries: await readRanges(tx, ranges) }
        },
        { readOnly: true, isolation: 'repeatable-read', signal, timeoutMs: READ_TIMEOUT_MS },
      )
      let hasFound = false
      for (const { subscription, stored } of wanted) {
        const state = states.get(stored.id)
        if (state === undefined || hasLostCommits(state, stored, subscription.next)) {
          subscription.fail(queueDataLost())
          continue
        }
        const { partitionId } = stored
        const end = known.get(partitionId) ?? 0n
        hasFound ||= state.end > max(end, this.#attemptedEnds.get(partitionId) ?? 0n)
        // Keep the known end offset if `announce` has raised it during the transaction.
        if ((this.#ends.get(partitionId) ?? 0n) === end) this.#ends.set(partitionId, state.end)
      }
      ready.forEach(({ subscription, stored }, i) => {
        const own = entries[i]
        if (own === undefined) subscription.fail(queueDataLost())
        else if (own.length > 0) subscription.accept(own)
        else subscription.skipTo((states.get(stored.id) as CursorState).end) // retention has deleted the messages
      })
      return hasFound
    } catch (error) {
      if (!signal.aborted) for (const subscription of [...this.#subscriptions]) subscription.fail(error)
      return false
    }
  }
}

function hasLostCommits(state: CursorState, stored: CursorPosition, next: bigint): boolean {
  return (
    state.end < next ||
    state.next < stored.next ||
    state.delivered < stored.delivered ||
    state.version < stored.version
  )
}

function raise(known: Map<bigint, bigint>, ends: ReadonlyMap<bigint, bigint>): void {
  for (const [id, end] of ends) known.set(id, max(known.get(id) ?? 0n, end))
}

function max(a: bigint, b: bigint): bigint {
  return a > b ? a : b
}
