/**
 * Converts between records, which are bytes, and messages, which are text that any database can store.
 *
 * Nothing is lost in either direction. Most records are text already. For all others, the header
 * `holdfast-record` describes what the message's fields cannot hold. See docs/design/messages.md.
 */
import { isUtf8 } from 'node:buffer'
import { HoldfastError } from '../../core/errors/errors.ts'
import { parseJsonOr } from '../../core/validation/json.ts'
import { parseJsonWithBigints } from '../bigint-json.ts'
import type { Message } from './broker.ts'

/** A record as the broker stores it. */
export interface BrokerRecord {
  readonly key: Buffer | null
  /** Null for a tombstone. */
  readonly value: Buffer | null
  /** The last value of each header. A value that is not text appears in base64. */
  readonly headers: Readonly<Record<string, string>>
  /** All headers in order, with their exact bytes. */
  readonly rawHeaders: readonly (readonly [name: string, value: Buffer | null])[]
  /** The routing key on RabbitMQ, or the subject on NATS. */
  readonly routingKey: string | undefined
  /**
   * Parses `value`. An integer above 2^53 becomes a bigint, where `JSON.parse` would round it.
   * @throws MESSAGE_INVALID if `value` is not JSON
   */
  json(): unknown
}

/** A string stands for its UTF-8 bytes. */
export type Bytes = string | Buffer
export type RawHeader = readonly [name: string, value: Bytes | null]

export interface RawRecord {
  readonly key: Bytes | null
  readonly value: Bytes | null
  readonly headers: readonly RawHeader[]
  readonly routingKey?: string | undefined
}

export type MessageContent = Pick<Message, 'key' | 'payload' | 'headers'>

const EXACT = 'holdfast-record'
const ROUTING_KEY = 'holdfast-routing-key'

/** The content of the header `holdfast-record`. All bytes are in base64. */
interface Exact {
  key?: string | null
  value?: 'base64' | null
  headers?: [name: string, value: string | null][]
}

/**
 * The header that specifies how long the database queue keeps an event (queue/retention-header.ts). It is not
 * sent to other brokers.
 */
export const RETENTION_HEADER = 'holdfast-retention'

/**
 * The header that keeps a record's original id, as JSON, if the message was given a different id
 * (envelope.ts).
 */
export const PRODUCER_ID_HEADER = 'holdfast-producer-id'

/** Returns the event id of a message. The topic's `decode` can override it. */
export function eventIdOf({ id, headers }: Pick<Message, 'id' | 'headers'>): string {
  const given = headers[PRODUCER_ID_HEADER]
  return given === undefined ? id : String(parseJsonOr(given, id))
}

export function isReservedHeader(name: string): boolean {
  return name === EXACT || name === ROUTING_KEY || name === RETENTION_HEADER || name === PRODUCER_ID_HEADER
}

/**
 * Converts a record to the fields of a message. If `orderKey` is given, it becomes the message's key instead
 * of the record's own key.
 */
export function contentOf(record: RawRecord, orderKey?: string): MessageContent {
  const exact: Exact = {}
  const keyText = record.key === null ? null : textOf(record.key)
  const key = orderKey ?? (keyText === undefined ? base64(record.key) : keyText)
  if (key !== keyText) exact.key = base64(record.key)
  const text = record.value === null ? undefined : textOf(record.value)
  if (text === undefined) exact.value = record.value === null ? null : 'base64'
  const headers = new Map<string, string>()
  let isPlain = true
  for (const [name, value] of record.headers) {
    const valueText = value === null ? undefined : textOf(value)
    const isUsable = textOf(name) === name && !isReservedHeader(name)
    // A plain object cannot keep the order of headers with numeric names, because it moves such keys to the
    // front.
    isPlain &&= isUsable && valueText !== undefined && !headers.has(name) && !/^\d+$/.test(name)
    if (isUsable) headers.set(name, valueText ?? base64(value) ?? '')
  }
  if (!isPlain) exact.headers = record.headers.map(([name, value]) => [base64(name) as string, base64(value)])
  if (record.routingKey !== undefined) headers.set(ROUTING_KEY, record.routingKey.replaceAll('\0', '\uFFFD'))
  if (key !== keyText || text === undefined || !isPlain) headers.set(EXACT, JSON.stringify(exact))
  return { key, payload: text ?? base64(record.value) ?? 'null', headers: Object.fromEntries(headers) }
}

/** The reverse of `contentOf`. Includes headers that were added to the message later. */
export function rawRecordOf({ key, payload, headers }: MessageContent): RawRecord {
  const plain = Object.entries(headers).filter(([name]) => !isReservedHeader(name))
  const routingKey = headers[ROUTING_KEY]
  if (headers[EXACT] === undefined) return { key, value: payload, headers: plain, routingKey }
  const exact: Exact = Object(parseJsonOr(headers[EXACT], undefined))
  const listed = [exact.headers ?? []]
    .flat()
    .map((header): RawHeader => [String(fromBase64(header?.[0])), fromBase64(header?.[1])])
  return {
    key: exact.key === undefined ? key : fromBase64(exact.key),
    value: exact.value === undefined ? payload : exact.value && fromBase64(payload),
    headers: [...listed, ...plain.filter(([name]) => listed.every(([other]) => other !== name))],
    routingKey,
  }
}

export function brokerRecordOf(message: MessageContent): BrokerRecord {
  const { key, value, headers, routingKey } = rawRecordOf(message)
  return {
    key: toBuffer(key),
    value: toBuffer(value),
    headers: applicationHeaders(message),
    rawHeaders: headers.map(([name, bytes]) => [name, toBuffer(bytes)]),
    routingKey,
    json() {
      const parsed = typeof value === 'string' ? parseJsonWithBigints(value) : undefined
      if (parsed !== undefined) return parsed
      throw new HoldfastError('MESSAGE_INVALID', { reason: 'the value of the record is not valid JSON' })
    },
  }
}

/** Returns a copy of the headers, without those that this file has added. */
export function applicationHeaders({ headers }: Pick<Message, 'headers'>): Message['headers'] {
  if (
    (headers[EXACT] ?? headers[ROUTING_KEY] ?? headers[RETENTION_HEADER] ?? headers[PRODUCER_ID_HEADER]) ===
    undefined
  )
    return { ...headers }
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !isReservedHeader(name)))
}

/**
 * Converts a key, value or header from a broker's client library to bytes. Numbers become text, and objects
 * become JSON.
 */
export function toBytes(value: unknown): Bytes | null {
  if (value === null || value === undefined) return null
  if (value instanceof Uint8Array) return Buffer.from(value)
  if (typeof value !== 'object') return String(value)
  return JSON.stringify(value, (_, member) => (typeof member === 'bigint' ? String(member) : member))
}

export function toBuffer(bytes: Bytes | null): Buffer | null {
  return typeof bytes === 'string' ? Buffer.from(bytes) : bytes
}

/**
 * Decodes the bytes as UTF-8. Returns undefined if they are not valid UTF-8, or if they contain NUL, which
 * PostgreSQL cannot store.
 */
export function textOf(bytes: Bytes): string | undefined {
  if (typeof bytes === 'string') return bytes.includes('\0') ? undefined : bytes.toWellFormed()
  return isUtf8(bytes) && !bytes.includes(0) ? bytes.toString() : undefined
}

function base64(bytes: Bytes | null): string | null {
  return toBuffer(bytes)?.toString('base64') ?? null
}

function fromBase64(text: unknown): Buffer | null {
  return typeof text === 'string' ? Buffer.from(text, 'base64') : null
}
