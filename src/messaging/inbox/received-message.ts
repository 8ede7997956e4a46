import { createHash, randomUUID } from 'node:crypto'
import { HoldfastError } from '../../core/errors/errors.ts'
import { isName } from '../../core/validation/arguments.ts'
import { parseJsonWithBigints } from '../bigint-json.ts'
import type { Message } from '../broker/broker.ts'
import { contentOf, PRODUCER_ID_HEADER, rawRecordOf, toBytes } from '../broker/record.ts'

/** A message as handlers receive it. The payload is parsed from JSON, unless the consumer has `isRaw`. */
export interface ReceivedMessage<Payload = unknown> extends Omit<Message, 'payload'> {
  readonly payload: Payload
  /** The id of the message's idempotency record. It differs from `id` if another type has that id too (event-records.ts). */
  readonly recordId: string
}

export interface ReceiveOptions {
  readonly maxPayloadBytes: number
  readonly isRaw?: boolean | undefined
}

/** @throws MESSAGE_INVALID if the payload is too large or is not JSON */
export function receive(
  message: Message,
  { maxPayloadBytes, isRaw }: ReceiveOptions,
  recordId = message.id,
): ReceivedMessage {
  const invalid = (problem: string) =>
    new HoldfastError('MESSAGE_INVALID', { reason: `message of ${message.topic}: payload ${problem}` })
  if (typeof message.payload !== 'string') throw invalid(`must be JSON text, got ${typeof message.payload}`)
  const bytes = Buffer.byteLength(message.payload)
  if (bytes > maxPayloadBytes) throw invalid(`has ${bytes} bytes, but the limit is ${maxPayloadBytes}`)
  if (isRaw) return { ...message, recordId }
  const payload = parseJsonWithBigints(message.payload)
  if (payload === undefined) throw invalid('is not valid JSON')
  return { ...message, payload, recordId }
}

/**
 * Returns the message in a form that the database can store, without losing any of its bytes. A broker accepts
 * ids and keys that are empty or too long for an index.
 */
export function toStorableMessage(message: Message): Message {
  const { id, topic, key, payload, headers = {}, publishedAtMs } = message
  const hasValidKey = key === null || isName('key', key) === true
  const hasValidTime = Number.isSafeInteger(Math.trunc(publishedAtMs))
  const isText = isStorableText(payload) && Object.entries(headers).flat().every(isStorableText)
  if (hasValidKey && hasValidTime && isText && isName('id', id) === true && message.headers) return message
  const record = rawRecordOf({ key, payload, headers })
  const bytes = {
    ...record,
    key: toBytes(record.key),
    value: toBytes(record.value),
    headers: record.headers.map(([name, value]) => [name, toBytes(value)] as const),
  }
  const content = contentOf(bytes, key === null ? undefined : storableName(key))
  const producerId = headers[PRODUCER_ID_HEADER]
  return {
    id: id ? storableName(id) : randomUUID(),
    topic,
    ...content,
    ...(producerId !== undefined && { headers: { ...content.headers, [PRODUCER_ID_HEADER]: producerId } }),
    publishedAtMs: hasValidTime ? publishedAtMs : 0,
  }
}

/**
 * Replaces a name that the database cannot store with its hash. Equal names stay equal, and different names
 * stay different.
 */
export function storableName(name: string): string {
  if (isName('name', name) === true) return name
  return `sha256:${createHash('sha256').update(String(name), 'utf16le').digest('base64url')}`
}

function isStorableText(text: unknown): boolean {
  return typeof text === 'string' && !text.includes('\0') && text.isWellFormed()
}
