/** The headers that Holdfast adds to a record, which are the same on all brokers. */
import { hash, randomUUID } from 'node:crypto'
import type { Message, SubscribeOptions } from './broker.ts'
import {
  type Bytes,
  contentOf,
  PRODUCER_ID_HEADER,
  type RawHeader,
  type RawRecord,
  rawRecordOf,
  textOf,
} from './record.ts'

export const ID_HEADER = 'holdfast-id'
/**
 * The header for the time of publishing. The record's timestamp is not used for this, because Kafka would
 * delete an old backlog as expired as soon as it arrives.
 */
const PUBLISHED_AT = 'holdfast-published-at'
/**
 * The checksums of the value and of the key, as `<value>.<key>`. Stream processors copy headers to the records that they derive,
 * so the id alone does not show that a record is the one that the relay has sent.
 */
const CHECKSUM = 'holdfast-checksum'
/** The next two headers are added only if the broker's record format cannot carry their values. */
const KEY = 'holdfast-key'
const TOMBSTONE = 'holdfast-tombstone'

/** The headers that every record has. */
export const ENVELOPE_HEADERS = [ID_HEADER, PUBLISHED_AT, CHECKSUM]

export function toWire(message: Message, { hasKeys }: { readonly hasKeys: boolean }): RawRecord {
  const record = rawRecordOf(message)
  const key = (hasKeys ? record.key : null) ?? message.key
  const headers: RawHeader[] = [
    ...record.headers,
    [ID_HEADER, message.id],
    [PUBLISHED_AT, String(message.publishedAtMs)],
    [CHECKSUM, `${checksumOf(record.value)}.${checksumOf(key)}`],
  ]
  if (message.key !== null && (!hasKeys || record.key === null)) headers.push([KEY, message.key])
  if (!hasKeys && record.value === null) headers.push([TOMBSTONE, 'true'])
  return { ...record, headers }
}

export type Reader = Pick<SubscribeOptions, 'topic' | 'mayDecodeId'>

/** What the broker knows about a record. */
export interface RecordOrigin extends Reader {
  /** The id that the producer has set outside the headers, if any. */
  readonly producerId?: string | undefined
  /**
   * Returns an id derived from the record's position in the broker. If a record has no id from any source,
   * each delivery is treated as a new message.
   */
  id?(): string
  /** True if the caller did not pass the key, so it is unknown whether the record had one. */
  readonly isKeyUnknown?: boolean
  /** The ordering key to use if a record from another program has no key. */
  readonly orderKey: string
  readonly storedAtMs: number
}

/**
 * Converts any record to a message.
 *
 * If a checksum does not match, another program has derived the record from one that Holdfast published. It
 * is then treated as a new record from that program.
 *
 * The inbox skips, parks and stores messages by their id, before it calls `decode`. But `decode` may find
 * different ids in records that share their producer's id. So if `mayDecodeId` is set, a checksum of the
 * content is appended to the id, and only exact copies share an id. The producer's id is kept in a header,
 * and is used if `decode` returns no id.
 */
export function fromWire(received: RawRecord, origin: RecordOrigin): Message {
  const headers = [...received.headers]
  const take = (wanted: string): Bytes | undefined => {
    const at = headers.findLastIndex(([name]) => name === wanted)
    return at < 0 ? undefined : (headers.splice(at, 1)[0]?.[1] ?? undefined)
  }
  const idBytes = take(ID_HEADER) ?? ''
  const ownId = textOf(idBytes) ?? Buffer.from(idBytes).toString('base64')
  const publishedAtMs = Number.parseFloat(String(take(PUBLISHED_AT)))
  const key = received.key ?? take(KEY) ?? null
  const value = received.value?.length === 0 && take(TOMBSTONE) !== undefined ? null : received.value
  const record = { key, value, headers, routingKey: received.routingKey }
  const isDerived = !matches(record, take(CHECKSUM), origin)
  const isOwn = !isDerived && Number.isSafeInteger(Math.trunc(publishedAtMs))
  const producerId = [ownId, origin.producerId].find((id) => id && !(isDerived && id === ownId))
  const message = {
    id: producerId ?? origin.id?.() ?? randomUUID(),
    topic: origin.topic,
    ...contentOf(record, key === null && !isOwn ? origin.orderKey : undefined),
    publishedAtMs: isOwn ? publishedAtMs : origin.storedAtMs,
  }
  if (producerId === undefined || !origin.mayDecodeId) return message
  const content = checksumOf(JSON.stringify([message.key, message.payload, message.headers]))
  return {
    ...message,
    id: `${producerId}~${content}`,
    headers: { ...message.headers, [PRODUCER_ID_HEADER]: JSON.stringify(producerId) },
  }
}

/** A record without a checksum matches, because other programs may set `holdfast-id` themselves. */
function matches(
  { key, value }: RawRecord,
  checksum: Bytes | undefined,
  { isKeyUnknown }: RecordOrigin,
): boolean {
  if (checksum === undefined) return true
  const [ofValue, ofKey] = String(checksum).split('.')
  return (
    ofValue === checksumOf(value) && ((key === null && isKeyUnknown === true) || ofKey === checksumOf(key))
  )
}

/**
 * The first 72 bits of SHA-256. Null is treated as empty, because some brokers and clients do not distinguish
 * the two.
 */
function checksumOf(bytes: Bytes | null): string {
  return hash('sha256', bytes ?? '', 'base64url').slice(0, 12)
}
