import type { Delivery, Message } from '../broker/index.ts'
import type { Life } from '../worker/background.ts'
import type { ResolvedConsumer } from './consumer-options.ts'
import { type Lane, Lanes } from './lanes.ts'
import { storable } from './received-message.ts'
import type { HandlerRunner } from './runner.ts'
import { type Disposition, type MessageSource, mayBatch, newWork, type Retried, type Work } from './work.ts'

/** A short failure of the store is retried in memory. A longer one may concern only this key, if its handler uses another store. */
const PARK_FROM_STORE_FAILURES = 3

/**
 * Decides which message runs next: in order within a key, with at most `concurrency` handlers. The prefetch of the
 * subscriptions limits the number of messages that wait here.
 */
export class MessageScheduler {
  /** When a message last arrived or ended, on the monotonic clock. */
  lastActivityMs: number
  readonly #life: Life
  readonly #runner: HandlerRunner
  readonly #options: Pick<ResolvedConsumer, 'concurrency' | 'batchSizeMax'>
  readonly #lanes = new Lanes<Work, MessageSource>()
  readonly #runningOf = new Map<MessageSource, number>()
  readonly #onFeedIdle = new Map<MessageSource, () => void>()
  #running = 0
  #isExclusive = false

  constructor(
    life: Life,
    runner: HandlerRunner,
    options: Pick<ResolvedConsumer, 'concurrency' | 'batchSizeMax'>,
  ) {
    this.#life = life
    this.#runner = runner
    this.#options = options
    this.lastActivityMs = life.clock.monotonic()
  }

  /** Messages in flight, including those that run. */
  get size(): number {
    return this.#lanes.size
  }

  /** Handlers that run now. */
  get running(): number {
    return this.#running
  }

  open(feed: MessageSource): void {
    this.#lanes.open(feed)
  }

  /** Drops the waiting messages of `feed`, which the broker delivers again. Resolves when none of its handlers runs. */
  drop(feed: MessageSource): Promise<void> {
    this.#lanes.drop(feed)
    this.#pump()
    if (!this.#runningOf.has(feed)) return Promise.resolve()
    return new Promise((resolve) => this.#onFeedIdle.set(feed, resolve))
  }

  accept(feed: MessageSource, delivery: Delivery): void {
    const redelivered = delivery.redelivered || feed.suspects > 0
    if (feed.suspects > 0) feed.suspects -= 1
    const work = newWork({ ...storable(delivery.message), delivery, redelivered, retried: undefined })
    if (!feed.parking.append(work)) this.push(feed, work.message.key, work)
  }

  acceptRetried(feed: MessageSource, message: Message, retried: Retried): void {
    const delivery = { ack: () => {} }
    this.push(feed, message.key, newWork({ message, fault: undefined, delivery, redelivered: true, retried }))
  }

  push(feed: MessageSource, key: string | null, work: Work): void {
    this.lastActivityMs = this.#life.clock.monotonic()
    this.#lanes.push(feed, key, work)
    this.#pump()
  }

  /** Starts handlers until all are busy. Starts none if the consumer stops. */
  #pump(): void {
    while (!this.#life.stopping.aborted && !this.#isExclusive && this.#running < this.#options.concurrency) {
      const lane = this.#lanes.peek()
      if (lane === undefined) return
      if ((lane.queue[0] as Work).alone) {
        if (this.#running > 0) return
        this.#isExclusive = true
      }
      this.#start(lane)
    }
  }

  #start(lane: Lane<Work, MessageSource>): void {
    const feed = lane.owner
    this.#lanes.take(lane)
    this.#running += 1
    this.#runningOf.set(feed, (this.#runningOf.get(feed) ?? 0) + 1)
    const batch = this.#gather(lane)
    const works = batch.flatMap((part) => part.works)
    const run =
      works.length > 1 ? this.#runner.runBatch(feed, works) : this.#runner.run(feed, lane.queue[0] as Work)
    run.then((ending) => {
      for (const part of batch) this.#end(part.lane, part.works.length, ending)
      this.#running -= 1
      this.#isExclusive = false
      this.#ended(feed)
      this.lastActivityMs = this.#life.clock.monotonic()
      this.#pump()
    })
  }

  #ended(feed: MessageSource): void {
    const left = (this.#runningOf.get(feed) ?? 1) - 1
    if (left > 0) {
      this.#runningOf.set(feed, left)
      return
    }
    this.#runningOf.delete(feed)
    this.#onFeedIdle.get(feed)?.()
    this.#onFeedIdle.delete(feed)
  }

  /** Returns what runs together: the first message of the lane or, in batches, also new ones of it and of other lanes. */
  #gather(first: Lane<Work, MessageSource>): { lane: Lane<Work, MessageSource>; works: readonly Work[] }[] {
    const [work] = first.queue as [Work]
    const { batchSizeMax } = this.#options
    if (batchSizeMax === 1 || !mayBatch(work)) return [{ lane: first, works: [work] }]
    let left = batchSizeMax
    const part = (lane: Lane<Work, MessageSource>) => {
      const end = lane.queue.findIndex((w, i) => i === left || !mayBatch(w))
      const works = lane.queue.slice(0, end === -1 ? undefined : end)
      left -= works.length
      return { lane, works }
    }
    const batch = [part(first)]
    for (const lane of this.#lanes.readyOf(first.owner)) {
      if (left === 0) break
      if (!mayBatch(lane.queue[0] as Work)) continue
      this.#lanes.take(lane)
      batch.push(part(lane))
    }
    return batch
  }

  #end(lane: Lane<Work, MessageSource>, count: number, ending: Disposition): void {
    switch (ending.kind) {
      case 'settled':
        this.#lanes.finish(lane, count)
        return
      case 'alone':
        ;(lane.queue[0] as Work).alone = true
        this.#lanes.requeue(lane)
        return
      case 'singly':
        this.#lanes.requeue(lane)
        return
      case 'wait':
      case 'aside':
        this.#retryLater(lane, ending.waitMs, ending.kind === 'wait')
        return
      case 'dropped':
    }
  }

  #retryLater(lane: Lane<Work, MessageSource>, waitMs: number, blocksKey: boolean): void {
    if (!this.#lanes.isOpen(lane.owner)) return
    const { parking } = lane.owner
    const { isParked, storeFailures } = lane.queue[0] as Work
    const isShortOutage = storeFailures > 0 && storeFailures < PARK_FROM_STORE_FAILURES
    if (!isParked && (isShortOutage || parking.isFull)) {
      this.#wakeLater(blocksKey ? lane : this.#lanes.setAside(lane), waitMs)
      return
    }
    const works = this.#lanes.remove(lane, (work, i) => i === 0 || (blocksKey && work.retried === undefined))
    parking.park(works, { waitMs, isOrdered: blocksKey && lane.key !== null })
  }

  #wakeLater(lane: Lane<Work, MessageSource>, waitMs: number): void {
    this.#lanes.park(lane)
    this.#life.clock.sleep(waitMs, lane.owner.signal).then(
      () => {
        this.#lanes.wake(lane)
        this.#pump()
      },
      () => {}, // the partition is lost
    )
  }
}
