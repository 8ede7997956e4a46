/**
 * Tracks how far a subscription has read a partition of Kafka or NATS, as the position that the consumer keeps in its
 * store (inbox/position-keeper.ts).
 *
 * A subscription starts at the lower of two positions: the broker's and the store's. The store's is lower after the store
 * has lost commits, or after a crash. Until the subscription has caught up with the stored position, it skips the messages
 * that this position knows as acknowledged. It cannot leave those to the inbox, whose records may have expired.
 *
 * Invariant: each message before `next` is either acknowledged, or listed in `unacknowledged`.
 */
import type { GroupPosition, LogPlace } from './broker.ts'

export class ReadProgress {
  readonly #log: string
  /** The place before each unacknowledged message, by its offset, oldest first. */
  readonly #unacknowledged = new Map<bigint, LogPlace>()
  #next: LogPlace | undefined
  /** Defined until the subscription has caught up with the stored position. */
  #stored: { readonly next: LogPlace; readonly unacknowledged: ReadonlySet<bigint> } | undefined

  /** `start` is undefined if only the first delivery will reveal it. */
  constructor(log: string, start: LogPlace | undefined, stored: GroupPosition | undefined) {
    this.#log = log
    this.#stored = stored && { next: stored.next, unacknowledged: new Set(stored.unacknowledged) }
    if (start !== undefined) this.pass(start)
  }

  /** The place after the last message that was delivered or skipped. */
  get next(): LogPlace | undefined {
    return this.#next
  }

  /** The place before the oldest unacknowledged message, or else `next`. */
  get oldest(): LogPlace | undefined {
    const [oldest = this.#next] = this.#unacknowledged.values()
    return oldest
  }

  get unacknowledgedCount(): number {
    return this.#unacknowledged.size
  }

  /** True if the stored position knows the message as acknowledged. */
  isFinished(offset: bigint): boolean {
    const stored = this.#stored
    return stored !== undefined && offset < stored.next.offset && !stored.unacknowledged.has(offset)
  }

  /** Call this if the log has lost messages, so that the stored offsets now belong to other messages. */
  forgetStored(): void {
    this.#stored = undefined
  }

  pass(next: LogPlace): void {
    this.#next = next
    if (this.#stored !== undefined && next.offset >= this.#stored.next.offset) this.forgetStored()
  }

  deliver(offset: bigint, before: LogPlace): void {
    this.#unacknowledged.set(offset, before)
  }

  acknowledge(offset: bigint): void {
    this.#unacknowledged.delete(offset)
  }

  position(): GroupPosition | undefined {
    const { next, oldest } = this
    if (next === undefined || oldest === undefined) return undefined
    const ahead = [...(this.#stored?.unacknowledged ?? [])].filter((offset) => offset >= next.offset)
    return {
      log: this.#log,
      oldest,
      next: this.#stored?.next ?? next,
      unacknowledged: [...this.#unacknowledged.keys(), ...ahead],
    }
  }
}
