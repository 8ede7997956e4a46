import { deferred } from '../../../core/time/deferred.ts'
import type { Delivery, SubscribeOptions, Subscription } from '../broker.ts'
import type { CursorOwner } from './cursor-writer.ts'
import type { Cursor, CursorPosition, CursorProgress, LogPosition } from './cursors.ts'
import type { PolledSubscription } from './poller.ts'
import { type LogEntry, RANGE_BYTES_MAX } from './read.ts'
import { Window, type WindowEntry } from './window.ts'

interface SubscriptionHooks {
  /** Called when messages were delivered or settled, so that the cursor must be stored. */
  onProgress(subscription: QueueSubscription): void
  /** Called when a message was settled, so that the subscription may accept more messages. */
  onCapacity(subscription: QueueSubscription): void
  /** Called when the subscription ends. If `isLost` is true, do not store its position. */
  onClose(subscription: QueueSubscription, isLost: boolean): Promise<void>
}

interface QueueSubscriptionOptions extends Pick<SubscribeOptions, 'topic' | 'prefetch'> {
  readonly maxReadAhead: number
  readonly cursor: Cursor
}

/** A group's subscription to one partition of the store queue. */
export class QueueSubscription implements Subscription, PolledSubscription, CursorOwner {
  readonly #options: QueueSubscriptionOptions
  readonly #window: Window
  readonly #deliver: (delivery: Delivery) => void
  readonly #hooks: SubscriptionHooks
  readonly #done = deferred<void>()
  #cursor: Cursor
  #lastRead: LogPosition | undefined
  #closed: Promise<void> | undefined

  constructor(
    options: QueueSubscriptionOptions,
    deliver: (delivery: Delivery) => void,
    hooks: SubscriptionHooks,
  ) {
    this.#options = options
    this.#cursor = options.cursor
    this.#window = new Window(options.cursor.next)
    this.#deliver = deliver
    this.#hooks = hooks
  }

  get done(): Promise<void> {
    return this.#done.promise
  }

  get cursor(): Cursor {
    return this.#cursor
  }

  get lastRead(): LogPosition | undefined {
    return this.#lastRead
  }

  get prefetch(): number {
    return this.#options.prefetch
  }

  get next(): bigint {
    return this.#window.next
  }

  /**
   * The number of further messages that may be delivered. Three limits apply:
   * - `prefetch` limits the number of unsettled messages.
   * - `maxReadAhead` limits how far reading can advance beyond the oldest unacknowledged message.
   * - `RANGE_BYTES_MAX` limits the total size of the unsettled messages. It is checked before each read, so
   *   the total can reach twice the limit.
   */
  get capacity(): number {
    if (this.#closed !== undefined || this.#window.openBytes >= RANGE_BYTES_MAX) return 0
    const { prefetch, maxReadAhead } = this.#options
    return Math.max(0, Math.min(prefetch - this.#window.open, maxReadAhead - this.#window.size))
  }

  /** The position to store. Available only after the first message has arrived. */
  get progress(): CursorProgress {
    return {
      ...this.#cursor,
      next: this.#window.cursor,
      delivered: this.#window.next,
      version: this.#cursor.version + 1n,
      stored: this.#cursor,
      lastRead: this.#lastRead as LogPosition,
    }
  }

  accept(entries: readonly LogEntry[]): void {
    const { topic, cursor } = this.#options
    const last = entries.at(-1) as LogEntry
    this.#lastRead = { offset: last.offset, messageId: last.message.id, appendedAtMs: last.appendedAtMs }
    for (const { offset, message, bytes } of entries) {
      if (this.#closed !== undefined) return
      const entry = this.#window.add(offset, bytes)
      this.#deliver({
        message: { ...message, topic },
        redelivered: offset < cursor.delivered,
        ack: () => this.#settle(entry, 'acknowledged'),
        release: () => this.#settle(entry, 'released'),
      })
    }
    this.#hooks.onProgress(this)
  }

  skipTo(offset: bigint): void {
    this.#window.skipTo(offset)
  }

  stored({ next, delivered, version }: CursorPosition): void {
    this.#cursor = { ...this.#cursor, next, delivered, version }
  }

  fail(error: unknown): void {
    if (this.#closed !== undefined) return
    this.#done.reject(error)
    this.#closed = this.#hooks.onClose(this, true)
  }

  close(): Promise<void> {
    this.#closed ??= this.#hooks.onClose(this, false).finally(() => this.#done.resolve())
    return this.#closed
  }

  #settle(entry: WindowEntry, state: 'acknowledged' | 'released'): void {
    if (this.#closed !== undefined || entry.state !== 'open') return
    this.#window.settle(entry, state)
    this.#hooks.onProgress(this)
    this.#hooks.onCapacity(this)
  }
}
