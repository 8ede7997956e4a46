import type { Message } from '../broker.ts'
import { parseEnvelope } from '../envelope.ts'
import type { RabbitEnvelope, RabbitMessageLike } from './rabbitmq-client.ts'

/** The adapter's own headers. To avoid conflicts, application headers are sent as JSON in `HEADERS`. */
const KEY = 'holdfast-key'
const PUBLISHED_AT = 'holdfast-published-at-ms'
const HEADERS = 'holdfast-headers'

interface RabbitAddress {
  readonly exchange: string
  readonly partition: number
  /** Identifies the message if RabbitMQ returns it as unroutable. */
  readonly correlationId: string
}

export function toEnvelope(message: Message, to: RabbitAddress): RabbitEnvelope {
  return {
    exchange: to.exchange,
    routingKey: String(to.partition),
    mandatory: true,
    durable: true,
    // This property is limited to 255 bytes. The headers contain the whole id.
    ...(Buffer.byteLength(message.id) <= 255 && { messageId: message.id }),
    correlationId: to.correlationId,
    contentType: 'application/json',
    // Without an encoding, the consumer's driver would parse the JSON and round large numbers.
    contentEncoding: 'utf-8',
    headers: {
      // Sent as a string, because the driver would encode a number as a double.
      [PUBLISHED_AT]: String(message.publishedAtMs),
      [HEADERS]: JSON.stringify({ id: message.id, headers: message.headers }),
      ...(message.key !== null && { [KEY]: message.key }),
    },
  }
}

/**
 * Converts a RabbitMQ delivery, and never throws. A message from another program gets an empty id, so the
 * inbox stores it as a dead letter.
 */
export function fromDelivery(delivery: RabbitMessageLike, topic: string): Message {
  const { headers = {}, body } = delivery
  const own = parseEnvelope<{ id: string; headers: Record<string, string> }>(headers[HEADERS])
  return {
    id: own.id ?? '',
    topic,
    key: typeof headers[KEY] === 'string' ? headers[KEY] : null,
    payload: Buffer.isBuffer(body) || typeof body === 'string' ? body.toString() : JSON.stringify(body),
    headers: own.headers ?? {},
    publishedAtMs: Number(headers[PUBLISHED_AT] ?? 0),
  }
}
