/**
 * Reads one partition through a durable consumer that belongs to this link alone.
 *
 * JetStream redelivers unacknowledged messages after a wait, behind messages that it delivered in the meantime. So a
 * successor does not join its predecessor's consumer. It creates a new consumer that starts after the last message up to
 * which everything was acknowledged, and then deletes the old one. This keeps the order, redelivers immediately, and
 * stops deliveries to a replaced subscriber. The new consumer exists before the old one is deleted, so that a crash in
 * between does not lose the position: the newest consumer counts.
 *
 * The consumer numbers its deliveries. After a gap the next message would be out of order, so a gap ends the link.
 *
 * A stream that goes back in time reuses its sequence numbers. A delivery is therefore a repeat only if it was also stored
 * no later than the messages before. A consumer that is ahead of its stream has no usable position: its successor reads
 * the whole stream again. Publishers check the same before they refill the stream (rewind.ts).
 */
import { randomBytes } from 'node:crypto'
import { failpoint } from '../../core/failpoint.ts'
import type { SubscribeOptions } from '../broker.ts'
import type { LinkEvents, ServerConsumer } from '../subscription.ts'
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
/** How long one pull request lasts, and how long a lost one goes unnoticed. */
const PULL_MS = 4_000

export interface NatsLinkParts {
  readonly jetstream: JetStreamLike
  /** Creates the stream if it does not exist. */
  readonly prepare: () => Promise<JetStreamManagerLike>
  readonly names: NatsNames
  readonly partitions: number
  readonly ackWaitMs: number
}

export class NatsLink implements ServerConsumer {
  readonly #options: SubscribeOptions
  readonly #parts: NatsLinkParts
  readonly #stream: string
  /** The newest copy of each unacknowledged message by stream sequence. The server accepts no other copy's acknowledgment. */
  readonly #unacknowledged = new Map<number, NatsMessageLike>()
  readonly #acknowledging = new Set<Promise<unknown>>()
  #messages: NatsMessagesLike | undefined
  #nextDelivery = 1
  /** Stream sequence up to which everything was delivered to the subscriber. */
  #delivered = 0
  /** When the stream stored the newest of these messages. */
  #storedAtNanos = 0
  /** Stream sequence up to which everything was delivered to a predecessor. */
  #deliveredBefore = 0

  constructor(options: SubscribeOptions, parts: NatsLinkParts) {
    this.#options = options
    this.#parts = parts
    this.#stream = parts.names.stream(options.topic)
  }

  async open(events: LinkEvents): Promise<void> {
    const { jetstream, prepare } = this.#parts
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
      events.lose(reason ?? new Error('the consumer was deleted, or another subscriber has replaced it'))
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
      if (this.#parts.names.isConsumerOf(info.name, group, partition)) found.push(info)
    return found.sort((a, b) => compareInstants(a.created, b.created))
  }

  async #isAhead(manager: JetStreamManagerLike): Promise<boolean> {
    const end = (await this.#listConsumers(manager)).at(-1)?.delivered.stream_seq ?? 0
    return end > 0 && end > (await manager.streams.info(this.#stream)).state.last_seq
  }

  async #replaceConsumer(manager: JetStreamManagerLike): Promise<string> {
    const { names, partitions, ackWaitMs } = this.#parts
    const { topic, group, partition, prefetch, from } = this.#options
    const isAhead = await this.#isAhead(manager)
    // Listed again: during the check, a publisher may have rewound the consumer and refilled the stream.
    const olds = await this.#listConsumers(manager)
    const newest = olds.at(-1)
    const end = newest?.delivered.stream_seq ?? 0
    this.#deliveredBefore = isAhead ? 0 : end
    this.#delivered = isAhead ? 0 : (newest?.ack_floor.stream_seq ?? 0)
    const name = names.consumer(group, partition, randomBytes(8).toString('hex'))
    await manager.consumers.add(this.#stream, {
      durable_name: name,
      ack_policy: 'explicit',
      ack_wait: ackWaitMs * 1_000_000,
      max_deliver: -1,
      max_ack_pending: prefetch,
      filter_subject: names.subject(topic, partitions, partition),
      ...(newest === undefined
        ? { deliver_policy: from === 'latest' ? 'new' : 'all' }
        : { deliver_policy: 'by_start_sequence', opt_start_seq: this.#delivered + 1 }),
    })
    await failpoint('nats.subscribe.created')
    for (const old of olds) await manager.consumers.delete(this.#stream, old.name).catch(unlessMissing)
    return name
  }

  #accept(message: NatsMessageLike, { signal, isPaused, deliver, lose }: LinkEvents): void {
    if (signal.aborted) return
    const { streamSequence, deliverySequence, timestampNanos } = message.info
    if (deliverySequence !== this.#nextDelivery) {
      lose(new Error(`delivery ${this.#nextDelivery} is missing, delivery ${deliverySequence} arrived`))
      return
    }
    this.#nextDelivery++
    if (streamSequence <= this.#delivered) {
      if (timestampNanos > this.#storedAtNanos) {
        lose(new Error(`the stream went back in time: sequence ${streamSequence} belongs to a new message`))
        return
      }
      // The server repeats the message: the subscriber still has it, or the acknowledgment was lost.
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

  /** `close` waits for the server's reply. Without a reply the server repeats the message, which is acknowledged again. */
  #acknowledge(message: NatsMessageLike): void {
    const acknowledging = message
      .ackAck({ timeout: ACK_TIMEOUT_MS })
      .catch(() => {})
      .finally(() => this.#acknowledging.delete(acknowledging))
    this.#acknowledging.add(acknowledging)
  }
}

/** The API's error codes for a consumer and a stream that do not exist. */
export function isMissing(error: unknown): boolean {
  return [10014, 10059].includes((error as { code?: number }).code ?? 0)
}

export function unlessMissing(error: unknown): void {
  if (!isMissing(error)) throw error
}

/** Compares RFC 3339 instants in UTC. They have up to nine fractional digits, which Date would cut. */
function compareInstants(a: string, b: string): number {
  const [x, y] = [a, b].map((text) =>
    text.replace(/\.?(\d*)Z$/, (_, digits: string) => `.${digits.padEnd(9, '0')}`),
  )
  return (x as string) < (y as string) ? -1 : 1
}
