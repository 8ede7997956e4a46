/**
 * Reads one partition through a durable JetStream consumer that no other subscriber uses.
 *
 * Takeover. JetStream redelivers an unacknowledged message only after a timeout, and delivers newer messages
 * in the meantime. Reusing the previous subscriber's consumer would therefore break the order. Instead, each
 * subscriber creates a new consumer that starts at the oldest unacknowledged message, and then deletes the
 * old consumer. This keeps the order, redelivers immediately, and stops deliveries to the replaced
 * subscriber. A crash between the two steps does not lose the position: the next subscriber reads it from the
 * newest consumer.
 *
 * Lost deliveries. The server numbers the deliveries of each consumer. A gap in these numbers ends the
 * subscription, because the next message would be out of order.
 *
 * Data loss on the server. A stream that has lost its latest messages reuses their sequence numbers. The
 * subscription therefore ends if a known sequence number arrives with a newer timestamp. If the old
 * consumer's position is beyond the end of the stream, the new consumer reads the whole stream again.
 * Publishers also check the consumers' positions before they add messages (rewind.ts).
 */
import { randomBytes } from 'node:crypto'
import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import type { SubscribeOptions } from '../broker.ts'
import type { ServerConsumer, ServerConsumerEvents } from '../subscription.ts'
import { fromNats } from './envelope.ts'
import type { NatsNames } from './names.ts'
import type {
  JetStreamLike,
  JetStreamManagerLike,
  NatsConsumerInfo,
  NatsMessageLike,
  NatsMessagesLike,
} from './nats-client.ts'

const ACK_TIMEOUT_MS = 4_000
/** How long one pull request lasts. A lost request can go unnoticed for this long. */
const PULL_MS = 4_000

interface NatsConsumerContext {
  readonly jetstream: JetStreamLike
  /** Creates the stream if it does not exist. */
  readonly prepare: () => Promise<JetStreamManagerLike>
  readonly names: NatsNames
  readonly partitions: number
  readonly ackTimeoutMs: number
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

  constructor(options: SubscribeOptions, context: NatsConsumerContext) {
    this.#options = options
    this.#context = context
    this.#stream = context.names.stream(options.topic)
  }

  async open(events: ServerConsumerEvents): Promise<void> {
    const { jetstream, prepare } = this.#context
    const { prefetch } = this.#options
    const manager = await prepare()
    const name = await this.#replaceConsumer(manager)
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

  async close(): Promise<void> {
    await this.#messages?.close()
    await Promise.all(this.#acknowledging)
  }

  /** Returns the consumers of this group and partition, oldest first. */
  async #listConsumers(manager: JetStreamManagerLike): Promise<NatsConsumerInfo[]> {
    const { group, partition } = this.#options
    const found: NatsConsumerInfo[] = []
    for await (const info of manager.consumers.list(this.#stream))
      if (this.#context.names.isConsumerOf(info.name, group, partition)) found.push(info)
    return found.sort((a, b) => compareInstants(a.created, b.created))
  }

  async #isAhead(manager: JetStreamManagerLike): Promise<boolean> {
    const end = (await this.#listConsumers(manager)).at(-1)?.delivered.stream_seq ?? 0
    return end > 0 && end > (await manager.streams.info(this.#stream)).state.last_seq
  }

  async #replaceConsumer(manager: JetStreamManagerLike): Promise<string> {
    const { names, partitions, ackTimeoutMs } = this.#context
    const { topic, group, partition, prefetch, from } = this.#options
    const isAhead = await this.#isAhead(manager)
    // List the consumers again, because a publisher may have replaced them in the meantime (rewind.ts).
    const oldConsumers = await this.#listConsumers(manager)
    const newest = oldConsumers.at(-1)
    const end = newest?.delivered.stream_seq ?? 0
    this.#deliveredBefore = isAhead ? 0 : end
    this.#delivered = isAhead ? 0 : (newest?.ack_floor.stream_seq ?? 0)
    const name = names.consumer(group, partition, randomBytes(8).toString('hex'))
    await manager.consumers.add(this.#stream, {
      durable_name: name,
      ack_policy: 'explicit',
      ack_wait: ackTimeoutMs * 1_000_000,
      max_deliver: -1,
      max_ack_pending: prefetch,
      filter_subject: names.subject(topic, partitions, partition),
      ...(newest === undefined
        ? { deliver_policy: from === 'latest' ? 'new' : 'all' }
        : { deliver_policy: 'by_start_sequence', opt_start_seq: this.#delivered + 1 }),
    })
    await failpoint('nats.subscribe.created')
    for (const old of oldConsumers)
      await manager.consumers.delete(this.#stream, old.name).catch(ignoreMissing)
    return name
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
    this.#unacknowledged.set(streamSequence, message)
    const redelivered = message.redelivered || streamSequence <= this.#deliveredBefore
    deliver(fromNats(message, this.#options.topic), redelivered, () => {
      const newest = this.#unacknowledged.get(streamSequence) as NatsMessageLike
      this.#unacknowledged.delete(streamSequence)
      this.#acknowledge(newest)
    })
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
