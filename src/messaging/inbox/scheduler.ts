import { CONTEXT_HEADER } from '../../core/context/carrier.ts'
import type { Life } from '../../primitives/worker/background.ts'
import type { Message } from '../broker/broker.ts'
import type { QueueDelivery } from '../queue/claim.ts'
import type { ResolvedConsumer } from './consumer-options.ts'
import {
  type DeadLetterRetry,
  type Disposition,
  type InFlightMessage,
  mayBatch,
  newInFlight,
  type Retry,
} from './in-flight.ts'
import { type KeyQueue, KeyQueues } from './key-queues.ts'
import type { MessageSource } from './message-source.ts'
import { toStorableMessage } from './received-message.ts'
import type { HandlerRunner } from './runner.ts'

/**
 * How long the prefetch buffer may stay full before keys with a long backlog are parked. Parking costs
 * writes, so the handlers first get this much time to empty half of the buffer.
 */
const FULL_MS = 100

/**
 * Decides which message runs next: in order within a key, with at most `concurrencyPerWorker` handlers. The prefetch
 * of the subscriptions limits the number of messages that wait here.
 */
export class MessageScheduler {
  readonly #life: Life
  readonly #runner: HandlerRunner
  readonly #options: Pick<ResolvedConsumer, 'concurrencyPerWorker' | 'maxBatchSize' | 'prefetch'>
  readonly #keyQueues = new KeyQueues<InFlightMessage, MessageSource>()
  readonly #runningOf = new Map<MessageSource, number>()
  readonly #onSourceIdle = new Map<MessageSource, () => void>()
  readonly #fullSinceMs = new WeakMap<MessageSource, number>()
  #running = 0
  #isExclusive = false
  #starting: Promise<void> | undefined

  constructor(
    life: Life,
    runner: HandlerRunner,
    options: Pick<ResolvedConsumer, 'concurrencyPerWorker' | 'maxBatchSize' | 'prefetch'>,
  ) {
    this.#life = life
    this.#runner = runner
    this.#options = options
  }

  /** The number of waiting and running messages. */
  get size(): number {
    return this.#keyQueues.size
  }

  /** The number of running handlers. */
  get running(): number {
    return this.#running
  }

  open(source: MessageSource): void {
    this.#keyQueues.open(source)
  }

  /**
   * Discards the waiting messages of `source` and waits for its running handlers. The broker will redeliver
   * the discarded messages.
   */
  drop(source: MessageSource): Promise<void> {
    this.#keyQueues.drop(source)
    this.#runner.forget(source)
    this.#startHandlers()
    if (!this.#runningOf.has(source)) return Promise.resolve()
    return new Promise((resolve) => this.#onSourceIdle.set(source, resolve))
  }

  accept(source: MessageSource, delivery: QueueDelivery): void {
    const isSuspect = source.suspects > 0 && !delivery.isReread
    if (isSuspect) source.suspects -= 1
    const redelivered = delivery.redelivered || isSuspect
    const work = newInFlight({
      message: toStorableMessage(delivery.message),
      delivery,
      redelivered,
      retried: undefined,
    })
    if (source.parking.append(work)) return
    // The earlier messages of its key were delivered at least as often, so they are normally parked by now. If one is in
    // memory, this message must queue behind it.
    if (delivery.mayBeDeleted && !source.parking.isFull && !this.#keyQueues.has(source, work.message.key)) {
      source.parking.park([work], { waitMs: 0, isOrdered: true, isBusy: true })
      return
    }
    this.#keyQueues.push(source, work.message.key, work)
    // Treat 75% as full. Messages finish while a read is in flight, so the count may never reach the
    // prefetch.
    if (this.#keyQueues.sizeOf(source) >= 0.75 * this.#options.prefetch && !this.#fullSinceMs.has(source))
      this.#fullSinceMs.set(source, this.#life.clock.monotonic())
    // For a batch handler, wait until the other messages from the same read have been queued.
    if (this.#options.maxBatchSize === 1) this.#startHandlers()
    else
      this.#starting ??= Promise.resolve().then(() => {
        this.#starting = undefined
        this.#startHandlers()
      })
  }

  acceptRetried(source: MessageSource, message: Message, retried: DeadLetterRetry): void {
    const delivery = { ack: () => {} }
    this.push(source, message.key, newInFlight({ message, delivery, redelivered: true, retried }))
  }

  push(source: MessageSource, key: string | null, work: InFlightMessage): void {
    this.#keyQueues.push(source, key, work)
    this.#startHandlers()
  }

  /** Starts handlers up to the concurrency limit, unless the consumer is stopping. */
  #startHandlers(): void {
    while (
      !this.#life.stopping.aborted &&
      !this.#isExclusive &&
      this.#running < this.#options.concurrencyPerWorker
    ) {
      const keyQueue = this.#keyQueues.peek()
      if (keyQueue === undefined) return
      if ((keyQueue.items[0] as InFlightMessage).alone) {
        if (this.#running > 0) return
        this.#isExclusive = true
      }
      this.#start(keyQueue)
    }
  }

  #start(keyQueue: KeyQueue<InFlightMessage, MessageSource>): void {
    const source = keyQueue.owner
    this.#keyQueues.take(keyQueue)
    this.#running += 1
    this.#runningOf.set(source, (this.#runningOf.get(source) ?? 0) + 1)
    const batch = this.#selectBatch(keyQueue)
    const works = batch.flatMap((part) => part.works)
    const run =
      works.length > 1
        ? this.#runner.runBatch(source, works)
        : this.#runner.run(source, keyQueue.items[0] as InFlightMessage)
    run.then((disposition) => {
      for (const part of batch) this.#end(part.keyQueue, part.works.length, disposition)
      this.#running -= 1
      this.#isExclusive = false
      this.#ended(source)
      this.#startHandlers()
    })
  }

  #ended(source: MessageSource): void {
    const left = (this.#runningOf.get(source) ?? 1) - 1
    if (left > 0) {
      this.#runningOf.set(source, left)
      return
    }
    this.#runningOf.delete(source)
    this.#onSourceIdle.get(source)?.()
    this.#onSourceIdle.delete(source)
  }

  /**
   * Selects the messages for one transaction, starting with the queue `first`. A normal handler gets one
   * message. A batch handler gets up to `maxBatchSize` messages, which can have different keys.
   */
  #selectBatch(
    first: KeyQueue<InFlightMessage, MessageSource>,
  ): { keyQueue: KeyQueue<InFlightMessage, MessageSource>; works: readonly InFlightMessage[] }[] {
    const [work] = first.items as [InFlightMessage]
    const { maxBatchSize } = this.#options
    if (maxBatchSize === 1 || !mayBatch(work)) return [{ keyQueue: first, works: [work] }]
    let left = maxBatchSize
    // A batch runs in one context, so it must not mix the messages of two tenants.
    const context = work.message.headers[CONTEXT_HEADER]
    const fits = (other: InFlightMessage) =>
      mayBatch(other) && other.message.headers[CONTEXT_HEADER] === context
    const part = (keyQueue: KeyQueue<InFlightMessage, MessageSource>) => {
      const end = keyQueue.items.findIndex((w, i) => i === left || !fits(w))
      const works = keyQueue.items.slice(0, end === -1 ? undefined : end)
      left -= works.length
      return { keyQueue, works }
    }
    const batch = [part(first)]
    for (const keyQueue of this.#keyQueues.readyOf(first.owner)) {
      if (left === 0) break
      if (!fits(keyQueue.items[0] as InFlightMessage)) continue
      this.#keyQueues.take(keyQueue)
      batch.push(part(keyQueue))
    }
    return batch
  }

  #end(keyQueue: KeyQueue<InFlightMessage, MessageSource>, count: number, disposition: Disposition): void {
    switch (disposition.kind) {
      case 'settled':
        if (this.#crowdsOutOthers(keyQueue, count)) {
          const works = this.#keyQueues.remove(keyQueue, () => true).slice(count)
          keyQueue.owner.parking.park(works, { waitMs: 0, isOrdered: true, isBusy: true })
        } else this.#keyQueues.finish(keyQueue, count)
        if (2 * this.#keyQueues.sizeOf(keyQueue.owner) <= this.#options.prefetch)
          this.#fullSinceMs.delete(keyQueue.owner)
        return
      case 'alone':
        ;(keyQueue.items[0] as InFlightMessage).alone = true
        this.#keyQueues.requeue(keyQueue)
        return
      case 'singly':
        this.#keyQueues.requeue(keyQueue)
        return
      case 'wait':
      case 'aside':
        this.#retryLater(keyQueue, disposition)
        return
      case 'dropped':
    }
  }

  /**
   * True if the prefetch is full while handlers are free, and this key occupies more than half of one
   * handler's share of the prefetch. Call this only between two messages of the key: after a crash, a running
   * message would be redelivered after the parked ones.
   */
  #crowdsOutOthers({ owner, items }: KeyQueue<InFlightMessage, MessageSource>, finished: number): boolean {
    const { concurrencyPerWorker, prefetch } = this.#options
    const sinceMs = this.#fullSinceMs.get(owner)
    if (
      sinceMs === undefined ||
      this.#running >= concurrencyPerWorker ||
      this.#life.clock.monotonic() - sinceMs < FULL_MS
    )
      return false
    if (!this.#keyQueues.isOpen(owner) || owner.parking.isFull || this.#isExclusive) return false
    const waiting = items.slice(finished)
    return (
      waiting.every((work) => work.retried === undefined) &&
      waiting.filter((work) => !work.isParked).length > prefetch / (2 * concurrencyPerWorker)
    )
  }

  #retryLater(
    keyQueue: KeyQueue<InFlightMessage, MessageSource>,
    { kind, waitMs, isShortOutage }: Retry,
  ): void {
    if (!this.#keyQueues.isOpen(keyQueue.owner)) return
    const { parking } = keyQueue.owner
    const { isParked } = keyQueue.items[0] as InFlightMessage
    const blocksKey = kind === 'wait'
    if (!isParked && (isShortOutage || parking.isFull)) {
      this.#wakeLater(blocksKey ? keyQueue : this.#keyQueues.setAside(keyQueue), waitMs)
      return
    }
    const works = this.#keyQueues.remove(
      keyQueue,
      (work, i) => i === 0 || (blocksKey && work.retried === undefined),
    )
    parking.park(works, { waitMs, isOrdered: blocksKey && keyQueue.key !== null })
  }

  #wakeLater(keyQueue: KeyQueue<InFlightMessage, MessageSource>, waitMs: number): void {
    this.#keyQueues.pause(keyQueue)
    this.#life.clock.sleep(waitMs, keyQueue.owner.signal).then(
      () => {
        this.#keyQueues.wake(keyQueue)
        this.#startHandlers()
      },
      () => {}, // the partition is lost
    )
  }
}
