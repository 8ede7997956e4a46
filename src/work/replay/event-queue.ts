/**
 * The events that wait in a saga's timeline. A saga with thousands of branches has as many events, so no operation looks at
 * events that it does not return.
 */
import { whenAborted } from '../../core/time/abort.ts'

export const REPLAYED = Number.NEGATIVE_INFINITY
export const CAUGHT_UP = Number.POSITIVE_INFINITY

export interface TimelineEvent {
  /** The stored time of the event, or `REPLAYED` or `CAUGHT_UP`. */
  readonly atMs: number
  /** Orders events with the same time. Default 0. */
  readonly rank?: number | undefined
  /**
   * True if the event is a timer, such as the end of a sleep. Before it fires, the timeline reads the store,
   * which may have a signal that was sent earlier.
   */
  readonly isTimer?: boolean | undefined
  readonly signal?: AbortSignal | undefined
}

export interface QueuedEvent extends TimelineEvent {
  /** Counts the added events. Equal events, and those that are taken together, keep this order. */
  readonly number: number
  readonly release: () => void
}

/** Most events leave the queue at once, and looking at a few signals is cheaper than listening to them. */
const UNWATCHED_MAX = 8

export class EventQueue {
  /** Each queued event, with the function that stops watching its signal. */
  readonly #queued = new Map<QueuedEvent, (() => void) | undefined>()
  /** The events whose signals have no listener yet. */
  readonly #unwatched = new Set<QueuedEvent>()
  readonly #aborted = new Set<QueuedEvent>()
  readonly #replayed = new Set<QueuedEvent>()
  readonly #caughtUp = new Set<QueuedEvent>()
  /** The events with a stored time, as a binary heap. A taken event stays in it until it reaches the top. */
  readonly #timed: QueuedEvent[] = []
  #added = 0

  get size(): number {
    return this.#queued.size
  }

  /** The event with the earliest stored time. */
  get earliest(): QueuedEvent | undefined {
    while (this.#timed[0] !== undefined && !this.#queued.has(this.#timed[0])) this.#popTimed()
    return this.#timed[0]
  }

  add({ atMs, rank, isTimer, signal }: TimelineEvent, release: () => void): void {
    const event = { atMs, rank, isTimer, signal, release, number: this.#added++ }
    this.#queued.set(event, undefined)
    if (signal !== undefined) this.#unwatched.add(event)
    if (atMs === REPLAYED) this.#replayed.add(event)
    else if (atMs === CAUGHT_UP) this.#caughtUp.add(event)
    else this.#pushTimed(event)
  }

  take(event: QueuedEvent): void {
    this.#queued.get(event)?.()
    this.#queued.delete(event)
    for (const group of [this.#unwatched, this.#aborted, this.#replayed, this.#caughtUp]) group.delete(event)
  }

  /** Takes the events whose signal has aborted, or those that wait for this point of the timeline. */
  takeAll(kind: 'aborted' | 'replayed' | 'caught-up'): QueuedEvent[] {
    if (kind === 'aborted') this.#findAborted()
    const group = kind === 'aborted' ? this.#aborted : kind === 'replayed' ? this.#replayed : this.#caughtUp
    if (group.size === 0) return []
    const events = [...group].sort((a, b) => a.number - b.number)
    for (const event of events) this.take(event)
    return events
  }

  #findAborted(): void {
    for (const event of this.#unwatched) if (event.signal?.aborted) this.#aborted.add(event)
    if (this.#unwatched.size <= UNWATCHED_MAX) return
    for (const event of this.#unwatched)
      this.#queued.set(
        event,
        whenAborted(event.signal as AbortSignal, () => void this.#aborted.add(event)),
      )
    this.#unwatched.clear()
  }

  #pushTimed(event: QueuedEvent): void {
    const heap = this.#timed
    let index = heap.length
    while (index > 0) {
      const parent = (index - 1) >> 1
      if (!isBefore(event, heap[parent] as QueuedEvent)) break
      heap[index] = heap[parent] as QueuedEvent
      index = parent
    }
    heap[index] = event
  }

  #popTimed(): void {
    const heap = this.#timed
    const last = heap.pop() as QueuedEvent
    if (heap.length === 0) return
    let index = 0
    for (let child = 1; child < heap.length; child = 2 * index + 1) {
      const right = heap[child + 1]
      if (right !== undefined && isBefore(right, heap[child] as QueuedEvent)) child += 1
      if (!isBefore(heap[child] as QueuedEvent, last)) break
      heap[index] = heap[child] as QueuedEvent
      index = child
    }
    heap[index] = last
  }
}

function isBefore(a: QueuedEvent, b: QueuedEvent): boolean {
  return (a.atMs - b.atMs || (a.rank ?? 0) - (b.rank ?? 0) || a.number - b.number) < 0
}
