import { deferred } from '../core/deferred.ts'
import type { HeldLease } from '../lease/index.ts'
import type { SqlValue } from '../store/sql.ts'
import type { Activity, Life } from '../worker/background.ts'
import type { LeasedPart } from '../worker/run-partitions.ts'
import type { ReadyRow, RowPlace } from './relay-statements.ts'
import { Silences } from './silences.ts'

/** Limit of the keys of one partition that wait for a retry. Above it, the whole partition waits. */
export const BLOCKED_KEYS_MAX = 1_000

/**
 * The state of a partition that this relay holds. Times are on the monotonic clock.
 *
 * Invariant: the relay reads a partition again only after the publish of the previous read has settled. This keeps the
 * order within the partition, whatever the order in which transactions commit.
 */
export class Partition implements LeasedPart {
  readonly id: number
  readonly lease: HeldLease
  /** Fires if the lease is lost, or if the relay stops without waiting any longer. */
  readonly signal: AbortSignal
  readonly publishing: Activity
  /** True while its messages are at the broker, or a failure is being stored. */
  busy = false
  /** There may be messages that have not been read. */
  dirty = true
  /** Messages that the broker has stored and that are not deleted yet. */
  readonly deleting = new Set<SqlValue>()
  readonly silences = new Silences()
  #pausedUntilMs = 0
  /** Keys whose first message failed, with the time of its next attempt. */
  readonly #blocked = new Map<string, number>()
  /** Messages without a key that later messages overtake until the given time, by sequence. */
  readonly #avoided = new Map<SqlValue, number>()
  #nextUnblockMs = Number.POSITIVE_INFINITY
  readonly #drained = deferred<void>()
  #isLeaving = false

  constructor(lease: HeldLease, life: Life) {
    this.id = Number(lease.name)
    this.lease = lease
    this.signal = AbortSignal.any([lease.signal, life.aborting])
    this.publishing = life.activity('publish to the broker')
    this.signal.addEventListener('abort', () => this.#settle(), { once: true })
  }

  get blockedKeys(): readonly string[] {
    return this.#blocked.size === 0 ? NONE : [...this.#blocked.keys()]
  }

  /** The rows that the next read excludes. */
  *exceptSequences(): Iterable<SqlValue> {
    yield* this.deleting
    if (this.#avoided.size > 0) yield* this.#avoided.keys()
  }

  get isLeaving(): boolean {
    return this.#isLeaving
  }

  get blockedCount(): number {
    return this.#blocked.size
  }

  get nextUnblockMs(): number {
    return this.#nextUnblockMs
  }

  isReadable(nowMs: number): boolean {
    return (
      this.dirty && !this.busy && !this.#isLeaving && nowMs >= this.#pausedUntilMs && !this.signal.aborted
    )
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
  published(): void {
    this.busy = false
    this.#settle()
  }

  /** Call this when these rows are deleted, or when the relay no longer tries to delete them. */
  deleted(rows: readonly RowPlace[]): void {
    for (const row of rows) this.deleting.delete(row.sequence)
    this.#settle()
  }

  #settle(): void {
    const isLost = this.signal.aborted
    if (isLost) this.publishing.ended()
    if (this.busy) return
    if (isLost || (this.#isLeaving && this.deleting.size === 0)) this.#drained.resolve()
  }

  /** Excludes a key from the reads until the next attempt at its first message. */
  block(key: string, untilMs: number): void {
    this.#blocked.set(key, untilMs)
    this.#nextUnblockMs = Math.min(this.#nextUnblockMs, untilMs)
    if (this.#blocked.size >= BLOCKED_KEYS_MAX)
      this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.#nextUnblockMs)
  }

  /** Lets other messages of the partition overtake this one. Messages with the same key still wait for it. */
  avoid(row: ReadyRow, untilMs: number): void {
    if (row.message_key !== null) {
      this.block(row.message_key, untilMs)
      return
    }
    this.#avoided.set(row.sequence, untilMs)
    this.#nextUnblockMs = Math.min(this.#nextUnblockMs, untilMs)
  }

  /** Call this after a read without a result. A failure to publish is then over, for example because of a purge. */
  foundEmpty(): void {
    if (this.publishing.failures > 0 && this.#blocked.size === 0 && this.#avoided.size === 0)
      this.publishing.ended()
  }

  pause(untilMs: number): void {
    this.#pausedUntilMs = untilMs
    this.#nextUnblockMs = Math.min(this.#nextUnblockMs, untilMs)
  }

  /** Includes the keys and messages again whose time has come. */
  unblock(nowMs: number): void {
    if (nowMs < this.#nextUnblockMs) return
    let next = this.#pausedUntilMs > nowMs ? this.#pausedUntilMs : Number.POSITIVE_INFINITY
    for (const [key, untilMs] of this.#blocked) {
      if (untilMs <= nowMs) this.#blocked.delete(key)
      else next = Math.min(next, untilMs)
    }
    for (const [sequence, untilMs] of this.#avoided) {
      if (untilMs <= nowMs) this.#avoided.delete(sequence)
      else next = Math.min(next, untilMs)
    }
    this.#nextUnblockMs = next
    this.dirty = true
  }

  /**
   * Returns the rows that may be published now. A row whose next attempt is not due blocks its key, so later rows of the
   * key are excluded too. Such an attempt was made by the relay that held the partition before.
   */
  admit(rows: readonly ReadyRow[], nowMs: number): readonly ReadyRow[] {
    if (!rows.some((row) => row.wait_ms !== null && Number(row.wait_ms) > 0)) return rows
    return rows.filter((row) => {
      if (row.message_key !== null && this.#blocked.has(row.message_key)) return false
      const waitMs = row.wait_ms === null ? 0 : Number(row.wait_ms)
      if (waitMs <= 0) return true
      if (row.message_key !== null) this.block(row.message_key, nowMs + waitMs)
      return false
    })
  }
}

const NONE: readonly string[] = []
