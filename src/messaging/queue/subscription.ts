import { deferred } from '../../core/time/deferred.ts'
import type { SubscribeOptions, Subscription } from '../broker/broker.ts'
import type { PendingRow, QueueDelivery } from './claim.ts'
import type { LogRow, ReadPosition } from './step.ts'
import { READ_BYTES_MAX } from './step-function.ts'

/** The maximum number of messages that one step reads for a subscription. */
const LIMIT_MAX = 500

interface QueueSubscriptionOptions extends Pick<SubscribeOptions, 'topic' | 'partition' | 'prefetch'> {
  readonly groupId: bigint
  /** True if the subscriber claims the pending rows (claim.ts). Otherwise the queue deletes them. */
  readonly isClaimed: boolean
  deliver(delivery: QueueDelivery): void
  /** Called if acknowledgments wait to be stored, or if the subscription wants to read. */
  onChange(): void
  /** Called once, when the subscription ends. If `isLost` is true, do not store its acknowledgments. */
  onClose(isLost: boolean): Promise<void>
}

/** A group's subscription to one partition of the queue. */
export class QueueSubscription implements Subscription {
  /** The acknowledged rows that the queue has yet to delete. */
  readonly acknowledged: PendingRow[] = []
  /** Identifies the group and the partition in notifications. */
  readonly name: string
  /** True if a notification has announced new messages for this subscription since its last read began. */
  isAnnounced = false
  readonly #options: QueueSubscriptionOptions
  readonly #done = deferred<void>()
  #after = -1n
  #held = 0
  #unsettled = 0
  #unsettledBytes = 0
  /** True if the last read has stopped at a limit. */
  #isBehind = true
  #closed: Promise<void> | undefined

  constructor(options: QueueSubscriptionOptions) {
    this.#options = options
    this.name = `${options.groupId}/${options.partition}`
  }

  get groupId(): bigint {
    return this.#options.groupId
  }

  get done(): Promise<void> {
    return this.#done.promise
  }

  /**
   * Where the next read starts, and how many messages it may return. The byte limit is only checked before
   * each read, so the unsettled messages can reach twice that limit.
   */
  get position(): ReadPosition {
    const { groupId, partition, topic, prefetch } = this.#options
    const limit = this.#unsettledBytes >= READ_BYTES_MAX ? 0 : Math.min(prefetch - this.#unsettled, LIMIT_MAX)
    return {
      groupId,
      partition,
      topic,
      after: this.#after,
      limit,
      held: this.#held,
      isWanted: this.#isBehind || this.isAnnounced,
    }
  }

  /** True if unread messages may exist, and there is room for at least half of `prefetch`. */
  get isHungry(): boolean {
    return (
      this.#isBehind && this.#unsettled * 2 <= this.#options.prefetch && this.#unsettledBytes < READ_BYTES_MAX
    )
  }

  /** Delivers the result of a read at a position. The log had reached the offset `tail` before that read. */
  accept(rows: LogRow[], { limit, isWanted }: ReadPosition, tail = -1n): void {
    const { groupId, partition, topic, isClaimed, deliver } = this.#options
    this.#isBehind =
      rows.length === limit || rows.reduce((sum, row) => sum + Number(row.bytes), 0) >= READ_BYTES_MAX
    // After an empty read, skip to the tail. Otherwise an idle subscription would keep scanning the dead rows
    // that an earlier subscription left.
    if (isWanted && !this.#isBehind && rows.length === 0 && tail > this.#after) this.#after = tail
    const sorted = rows
      .map((row) => ({ row, offset: BigInt(row.log_offset) }))
      .sort((a, b) => (a.offset < b.offset ? -1 : 1))
    for (const { row, offset } of sorted) {
      if (this.#closed !== undefined) return
      const bytes = Number(row.bytes)
      const hasRandomId = Number(row.has_random_id) === 1
      const pending = {
        groupId,
        partition,
        offset: String(offset),
        appendedAtMs: String(row.appended_at_ms),
        hasRandomId,
      }
      this.#after = offset
      this.#held += 1
      this.#unsettled += 1
      this.#unsettledBytes += bytes
      let isSettled = false
      const settle = (isAcknowledged: boolean): void => {
        if (isSettled || this.#closed !== undefined) return
        isSettled = true
        this.#settle(bytes, isAcknowledged ? pending : undefined)
      }
      deliver({
        message: {
          id: row.message_id,
          topic,
          key: row.message_key,
          payload: row.payload,
          headers: row.headers === null ? {} : JSON.parse(row.headers),
          publishedAtMs: Number(row.published_at_ms),
        },
        redelivered: false,
        pending: isClaimed ? pending : undefined,
        ack: () => settle(true),
        release: () => settle(false),
      })
    }
  }

  /** Call it after rows of `acknowledged` were deleted. */
  deleted(count: number): void {
    this.#held -= count
  }

  fail(error: unknown): void {
    if (this.#closed !== undefined) return
    this.#done.reject(error)
    this.#closed = this.#options.onClose(true)
  }

  close(): Promise<void> {
    this.#closed ??= this.#options.onClose(false).finally(() => this.#done.resolve())
    return this.#closed
  }

  #settle(bytes: number, acknowledged: PendingRow | undefined): void {
    this.#unsettled -= 1
    this.#unsettledBytes -= bytes
    if (acknowledged !== undefined && this.#options.isClaimed) this.#held -= 1
    else if (acknowledged !== undefined) this.acknowledged.push(acknowledged)
    if (this.isHungry || this.acknowledged.length === 1) this.#options.onChange()
  }
}
