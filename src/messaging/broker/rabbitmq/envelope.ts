import { HoldfastError } from '../../../core/errors/errors.ts'
import type { Message } from '../broker.ts'
import { fromWire, ID_HEADER, type Reader, toWire } from '../envelope.ts'
import { type RawHeader, toBuffer, toBytes } from '../record.ts'
import {
  PROPERTIES,
  type RabbitChannelLike,
  type RabbitEnvelope,
  type RabbitMessageLike,
  type RabbitProperties,
} from './rabbitmq-client.ts'

/** AMQP's limit for routing keys, properties and the names of headers. */
const SHORT_BYTES_MAX = 255
const JSON_TYPE = 'application/json'
const PROPERTY_OF_HEADER = new Map(PROPERTIES.map((name) => [`amqp_${name}`, name]))

export interface RabbitAddress {
  readonly exchange: string
  readonly mandatory: boolean
}

export function toRabbit(message: Message, to: RabbitAddress): [RabbitEnvelope, Buffer] {
  const record = toWire(message, { hasKeys: false })
  const body = toBuffer(record.value) ?? Buffer.alloc(0)
  const properties: RabbitProperties = body[0] === 0x7b || body[0] === 0x5b ? { contentType: JSON_TYPE } : {}
  const headers = record.headers.filter(([name, value]) => {
    const property = PROPERTY_OF_HEADER.get(name)
    if (property !== undefined) properties[property] = String(value)
    return property === undefined
  })
  const key = message.key ?? ''
  const routingKey =
    record.routingKey ?? (isShort(key) ? key : key.slice(0, SHORT_BYTES_MAX / 3).toWellFormed())
  const id = isShort(message.id) && { messageId: message.id }
  return [
    { ...to, routingKey, durable: true, ...id, ...properties, headers: Object.fromEntries(headers) },
    body,
  ]
}

/** The bytes of a frame of headers without its texts: its own header and end, the flags, the delivery mode and a timestamp. */
const FRAME_BYTES = 8 + 14 + 1 + 8 + 4

/**
 * Returns the reason why RabbitMQ can never accept this envelope, if there is one. Sending it would close the channel, and so
 * fail all other messages in flight.
 */
export function refusalOfEnvelope(envelope: RabbitEnvelope, frameMax: number): string | undefined {
  const { routingKey, messageId, headers } = envelope
  const properties = [messageId, ...PROPERTIES.map((name) => envelope[name])].filter(
    (text) => text !== undefined,
  )
  if (![routingKey, ...properties, ...Object.keys(headers)].every(isShort))
    return 'its routing key, a property or a header name has more than 255 bytes'
  if ('CC' in headers || 'BCC' in headers) return 'RabbitMQ reserves the headers CC and BCC'
  let bytes = FRAME_BYTES
  for (const text of properties) bytes += 1 + Buffer.byteLength(text)
  for (const [name, value] of Object.entries(headers))
    bytes += 6 + Buffer.byteLength(name) + Buffer.byteLength((value as string | Buffer | null) ?? '')
  if (bytes <= frameMax) return undefined
  return `its headers need a frame of ${bytes} bytes, but frameMax of the connection is ${frameMax}`
}

export function fromDelivery(
  delivery: RabbitMessageLike,
  { topic, mayDecodeId, queue, nowMs }: { queue: string; nowMs: number } & Reader,
): Message {
  const { body, routingKey, messageId, timestamp, headers: given = {} } = delivery
  // Quorum queues add `x-delivery-count` to a redelivery.
  const headers = Object.entries(given)
    .filter(([name]) => name !== 'x-delivery-count')
    .map(([name, value]): RawHeader => [name, toBytes(value)])
  for (const [name, property] of PROPERTY_OF_HEADER) {
    const value = delivery[property]
    if (value && !(value === JSON_TYPE && ID_HEADER in given)) headers.push([name, value])
  }
  const storedAtMs = timestamp === undefined ? nowMs : Number(timestamp) * 1_000
  return fromWire(
    { key: null, value: body, headers, routingKey },
    { topic, mayDecodeId, producerId: messageId, orderKey: `queue ${queue}`, storedAtMs },
  )
}

/**
 * Makes a channel deliver every body as bytes. The driver parses a body by its content type unless the
 * message has a content encoding, and has no option to turn that off. Its JSON parsing would round large
 * integers.
 * @throws UNSUPPORTED if the driver lacks the private method that this needs
 */
export function keepBytes(channel: RabbitChannelLike): void {
  const internals = channel as { _onHeader?(frame: { fields: object }): void }
  const onHeader = internals._onHeader?.bind(channel)
  if (onHeader === undefined)
    throw new HoldfastError('UNSUPPORTED', { reason: 'this adapter needs version 5 of rabbitmq-client' })
  internals._onHeader = (frame) => {
    // The driver checks this property, but copies only enumerable properties to the message.
    if (!(frame.fields as RabbitProperties).contentEncoding)
      Object.defineProperty(frame.fields, 'contentEncoding', { value: 'identity', enumerable: false })
    onHeader(frame)
  }
}

function isShort(text: string): boolean {
  return Buffer.byteLength(text) <= SHORT_BYTES_MAX
}
