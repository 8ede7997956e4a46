/**
 * Reads one partition through a durable JetStream consumer that no other subscriber uses.
 *
 * Takeover. JetStream redelivers an unacknowledged message only after a timeout, and delivers newer messages
 * in the meantime. Reusing the previous subscriber's consumer would therefore break the order. Instead, each
 * subscriber creates a new consumer that starts at the oldest unacknowledged message, and then deletes the
 * old consumer. This keeps the order, redelivers immediately, and stops deliveries to the replaced
 * subscriber. A crash between the two steps does not lose the position: the next subscriber reads it from the
 * newest consumer (position.ts).
 *
 * The store's position. If the store has kept a lower position, the new consumer starts there (stored-position.ts).
 *
 * Lost deliveries. The server numbers the deliveries of each consumer. A gap in these numbers ends the
 * subscription, because the next message would be out of order.
 *
 * Data loss on the server. A stream that has lost its latest messages reuses their sequence numbers. The
 * subscription therefore ends if a known sequence number arrives with a newer timestamp. If the old
 * consumer's position is beyond the end of the stream, the new consumer reads from the group's start again.
 * Publishers also check the consumers' positions before they add messages (rewind.ts).
 */

import { randomBytes } from 'node:crypto'
import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import type { Log } from '../../../core/diagnostics/log.ts'
import type { GroupPosition, StoredPosition, SubscribeOptions } from '../broker.ts'
import { ReadProgress } from '../read-progress.ts'
import { claimGroup } from '../store-mark.ts'
import type { ServerConsumer, ServerConsumerEvents } from '../subscription.ts'
import { fromNats } from './envelope.ts'
import { consumerName, partitionOfConsumer, type StreamLayout } from './names.ts'
import type {
  JetStreamLike,
  JetStreamManagerLike,
  NatsConsumerInfo,
  NatsMessageLike,
  NatsMessagesLike,
  NatsStart,
  NatsStreamInfo,
} from './nats-client.ts'
import {
  beginAfter,
  describeGroup,
  type GroupStart,
  groupStartAt,
  groupStartOf,
  listConsumers,
  markOf,
  reachOf,
  resumeAfter,
  rewindTo,
} from './position.ts'
import { hasDeletedUnread, lowerOf, placeOfStart, startAtAnchor } from './stored-position.ts'

const ACK_TIMEOUT_MS = 4_000
/** How long one pull request lasts. A lost request can go unnoticed for this long. */
const PULL_MS = 4_000

interface NatsConsumerContext {
  readonly jetstream: JetStreamLike
  readonly stream: string
  /** Reads the stream's current settings. */
  readonly prepare: () => Promise<{ manager: JetStreamManagerLike; layout: StreamLayout }>
  readonly ackTimeoutMs: number
  readonly log: Log
}

export class NatsConsumer implements ServerConsumer {
  readonly #options: SubscribeOptions
  readonly #context: NatsConsumerContext
  readonly #stream: string
  /**
   * The unacknowledged messages, by stream sequence. A redelivery replaces the entry, because the server
   * accepts an acknowledgment only for the latest delivery.
   */
  readonly #unacknowledged = new Map<number, NatsMessageLike>()
  readonly #acknowledging = new Set<Promise<unknown>>()
  #messages: NatsMessagesLike | undefined
  #nextDelivery = 1
  /** All messages up to this stream sequence have been delivered. */
  #delivered = 0
  /** When the stream stored the newest delivered message. */
  #storedAtNanos = 0
  /** Messages up to this stream sequence were already delivered to an earlier subscriber. */
  #deliveredBefore = 0
  /** Messages up to this stream sequence were already acknowledged to an earlier subscriber. */
  #acknowledgedBefore = 0
  #reading = new ReadProgress('', undefined, undefined)
  #stored: StoredPosition | undefined

  constructor(options: SubscribeOptions, context: NatsConsumerContext) {
    this.#options = options
    this.#context = context
    this.#stream = context.stream
  }

  async open(events: ServerConsumerEvents): Promise<void> {
    const { jetstream, prepare } = this.#context
    const { prefetch } = this.#options
    const { manager, layout } = await prepare()
    const name = await this.#replaceConsumer(manager, layout)
    const consumer = await jetstream.consumers.get(this.#stream, name)
    const messages = await consumer.consume({
      max_messages: prefetch,
      expires: PULL_MS,
      abort_on_missing_resource: true,
      callback: (message) => this.#accept(message, events),
    })
    this.#messages = messages
    const end = (reason: unknown): void =>
      events.fail(reason ?? new Error('the consumer was deleted, or another subscriber has replaced it'))
    messages.closed().then(end, end)
    if (events.signal.aborted) await messages.close()
  }

  groupPosition(): GroupPosition | undefined {
    return this.#reading.position()
  }

  async close(): Promise<void> {
    await this.#messages?.close()
    await Promise.all(this.#acknowledging)
  }

  /**
   * Returns all consumers of this group, and separately those that read this partition. Both lists are sorted
   * oldest first.
   */
  async #listConsumers(manager: JetStreamManagerLike) {
    const { group, partition } = this.#options
    const { found, missing } = await listConsumers(manager, this.#stream)
    // Fail if the partition's consumer is unavailable, because the partition would otherwise look unread.
    const silent = missing.find((name) => partitionOfConsumer(name, group) === partition)
    if (silent !== undefined) throw new Error(`consumer ${silent} has no leader`)
    const ofGroup = found
      .filter(({ name }) => partitionOfConsumer(name, group) !== undefined)
      .sort((a, b) => compareInstants(a.created, b.created))
    return { ofGroup, own: ofGroup.filter(({ name }) => partitionOfConsumer(name, group) === partition) }
  }

  async #isAhead(manager: JetStreamManagerLike): Promise<boolean> {
    const { ofGroup, own } = await this.#listConsumers(manager)
    const newest = own.at(-1)
    const first = ofGroup[0]
    const end = newest === undefined ? ((first && groupStartOf(first))?.sequence ?? 0) : reachOf(newest)
    return end > 0 && end > (await manager.streams.info(this.#stream)).state.last_seq
  }

  /** `from` applies only to the first consumer of a group. Later consumers inherit its start position. */
  #groupStart(stream: NatsStreamInfo, earlier: NatsConsumerInfo | undefined): GroupStart | undefined {
    if (earlier !== undefined) return groupStartOf(earlier)
    return this.#options.from === 'latest' ? groupStartAt(stream) : undefined
  }

  #resume(predecessor: NatsConsumerInfo): NatsStart {
    this.#deliveredBefore = predecessor.delivered.stream_seq
    this.#acknowledgedBefore = predecessor.ack_floor.stream_seq
    return lowerOf(resumeAfter(predecessor), this.#stored)
  }

  #logDeleted({ state }: NatsStreamInfo): void {
    const { topic, group, partition } = this.#options
    this.#context.log.error(
      "the broker has deleted messages that the group had not acknowledged; raise the stream's limits",
      { broker: 'nats', topic, group, partition, oldest: String(state.first_seq) },
    )
  }

  async #replaceConsumer(manager: JetStreamManagerLike, layout: StreamLayout): Promise<string> {
    const { group, partition, prefetch } = this.#options
    if (partition >= layout.partitions)
      throw new Error(`stream ${this.#stream} has no partition ${partition}`)
    const filter = layout.partitionSubjects?.[partition]
    const isAhead = await this.#isAhead(manager)
    // List the consumers again, because a publisher may have replaced them in the meantime (rewind.ts).
    const { ofGroup, own } = await this.#listConsumers(manager)
    const mark = claimGroup(this.#options, ofGroup.map(markOf))
    const newest = own.at(-1)
    const stream = await manager.streams.info(this.#stream)
    const groupStart = this.#groupStart(stream, newest ?? ofGroup[0])
    const log = `nats ${mark} ${stream.created} ${filter}`
    const stored = this.#options.stored?.log === log ? this.#options.stored : undefined
    this.#stored = stored
    let start: NatsStart = isAhead ? rewindTo(groupStart) : beginAfter(groupStart)
    // Resume only if the subject filter is unchanged, because a position says nothing about other subjects.
    if (newest !== undefined && !isAhead && (newest.config?.filter_subject || undefined) === filter)
      start = this.#resume(newest)
    else if (newest === undefined && stored !== undefined) start = startAtAnchor(stored)
    if (stored !== undefined && hasDeletedUnread(stream, stored)) this.#logDeleted(stream)
    const remove = (name: string) => manager.consumers.delete(this.#stream, name).catch(ignoreMissing)
    const deleteOld = async (): Promise<void> => {
      for (const old of own.splice(0)) await remove(old.name)
    }
    // A stream with the `workqueue` retention policy deletes acknowledged messages, and allows only one
    // consumer per subject.
    if (layout.isWorkQueue) {
      start = { deliver_policy: 'all' }
      await deleteOld()
    }
    this.#delivered = (start.opt_start_seq ?? 1) - 1
    this.#reading = new ReadProgress(log, placeOfStart(start, stream, groupStart, stored), stored)
    const name = consumerName(group, partition, randomBytes(8).toString('hex'))
    await manager.consumers.add(this.#stream, {
      durable_name: name,
      description: describeGroup(groupStart, mark),
      ack_policy: 'explicit',
      ack_wait: this.#context.ackTimeoutMs * 1_000_000,
      max_deliver: -1,
      max_ack_pending: prefetch,
      ...(filter !== undefined && { filter_subject: filter }),
      ...start,
    })
    await failpoint('nats.subscribe.created')
    if (mark !== undefined && !ofGroup.some(markOf))
      await this.#yieldToEarlierStore(manager, () => remove(name))
    await deleteOld()
    return name
  }

  /**
   * Resolves a race in which two stores both found the group unclaimed. The store with the oldest consumer
   * wins.
   */
  async #yieldToEarlierStore(manager: JetStreamManagerLike, undo: () => Promise<unknown>): Promise<void> {
    const { ofGroup } = await this.#listConsumers(manager)
    try {
      claimGroup(this.#options, ofGroup.map(markOf))
    } catch (error) {
      await undo()
      throw error
    }
  }

  #accept(message: NatsMessageLike, { signal, isPaused, deliver, fail }: ServerConsumerEvents): void {
    if (signal.aborted) return
    const { streamSequence, deliverySequence, timestampNanos } = message.info
    if (deliverySequence !== this.#nextDelivery) {
      fail(new Error(`expected delivery ${this.#nextDelivery} but received delivery ${deliverySequence}`))
      return
    }
    this.#nextDelivery++
    if (streamSequence <= this.#delivered) {
      if (timestampNanos > this.#storedAtNanos) {
        fail(new Error(`the stream has lost messages and reused sequence number ${streamSequence}`))
        return
      }
      // A redelivery: the subscriber is still handling the message, or the acknowledgment was lost.
      if (this.#unacknowledged.has(streamSequence)) this.#unacknowledged.set(streamSequence, message)
      else this.#acknowledge(message)
      return
    }
    if (isPaused()) return
    this.#storedAtNanos = Math.max(this.#storedAtNanos, timestampNanos)
    this.#delivered = streamSequence
    if (this.#advance(message) === 'finished') {
      this.#acknowledge(message)
      return
    }
    this.#unacknowledged.set(streamSequence, message)
    const isReread = streamSequence <= this.#acknowledgedBefore
    const redelivered = message.redelivered || (!isReread && streamSequence <= this.#deliveredBefore)
    const acknowledge = (): void => {
      const newest = this.#unacknowledged.get(streamSequence) as NatsMessageLike
      this.#unacknowledged.delete(streamSequence)
      this.#reading.acknowledge(BigInt(streamSequence))
      this.#acknowledge(newest)
    }
    deliver(fromNats(message, this.#options), redelivered, acknowledge, { isReread })
  }

  /** Moves the position past a message. The message is `finished` if the stored position knows it as acknowledged. */
  #advance({ info }: NatsMessageLike): 'finished' | 'unacknowledged' {
    const offset = BigInt(info.streamSequence)
    const storedAtMs = Math.floor(info.timestampNanos / 1e6)
    if (storedAtMs > Number(this.#stored?.next.anchor)) this.#reading.forgetStored()
    const isFinished = this.#reading.isFinished(offset)
    if (!isFinished) this.#reading.deliver(offset, { offset, anchor: this.#reading.next?.anchor ?? '0' })
    this.#reading.pass({ offset: offset + 1n, anchor: String(storedAtMs) })
    return isFinished ? 'finished' : 'unacknowledged'
  }

  /** Ignores errors. After a failed acknowledgment, the server redelivers and `#accept` retries. */
  #acknowledge(message: NatsMessageLike): void {
    const acknowledging = message
      .ackAck({ timeout: ACK_TIMEOUT_MS })
      .catch(() => {})
      .finally(() => this.#acknowledging.delete(acknowledging))
    this.#acknowledging.add(acknowledging)
  }
}

/** Returns true for JetStream's errors "consumer not found" and "stream not found". */
export function isMissing(error: unknown): boolean {
  return [10014, 10059].includes((error as { code?: number }).code ?? 0)
}

export function ignoreMissing(error: unknown): void {
  if (!isMissing(error)) throw error
}

/** Compares RFC 3339 timestamps in UTC as text, because `Date` would drop their nanoseconds. */
function compareInstants(a: string, b: string): number {
  const [x, y] = [a, b].map((text) =>
    text.replace(/\.?(\d*)Z$/, (_, digits: string) => `.${digits.padEnd(9, '0')}`),
  )
  return (x as string) < (y as string) ? -1 : 1
}
