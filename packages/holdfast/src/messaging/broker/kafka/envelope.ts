import { isUtf8 } from 'node:buffer'
import type { Message } from '../broker.ts'
import type { NewRecord, RecordBatch, StoredRecord } from './kafka-client.ts'

const ID = 'holdfast-id'
/**
 * The header for the time of publishing. The record's timestamp is not used for this, because Kafka would
 * delete an old backlog as expired as soon as it arrives.
 */
const PUBLISHED_AT = 'holdfast-published-at'

/**
 * Converts a message to a record. The application can use any header name, because Kafka allows duplicate
 * names and the adapter's headers always come last.
 */
export function toKafka(message: Message, topic: string, partition: number): NewRecord {
  const { id, key, payload, publishedAtMs } = message
  const headers: [string, string][] = [
    ...Object.entries(message.headers),
    [ID, id],
    [PUBLISHED_AT, String(publishedAtMs)],
  ]
  return {
    topic,
    partition,
    key: key === null ? null : Buffer.from(key),
    value: Buffer.from(payload),
    headers: new Map(headers.map(([name, value]) => [Buffer.from(name), Buffer.from(value)])),
  }
}

/**
 * Converts a record to a message, and never throws. An invalid record gets an empty id, so the inbox stores
 * it as a dead letter. A valid record has an id header, and both its id and its value are UTF-8.
 */
export function fromKafka(record: StoredRecord, batch: RecordBatch, topic: string): Message {
  const headers = record.headers.map(([name, value]) => [String(name), value] as const)
  const take = (wanted: string): Buffer | null | undefined => {
    const at = headers.findLastIndex(([name]) => name === wanted)
    return at < 0 ? undefined : headers.splice(at, 1)[0]?.[1]
  }
  const id = take(ID)
  const publishedAtMs = Number.parseFloat(String(take(PUBLISHED_AT)))
  const { key, value, timestampDelta } = record
  return {
    id: id && isUtf8(id) && (value === null || isUtf8(value)) ? id.toString() : '',
    topic,
    key: key?.toString() ?? null,
    payload: value?.toString() ?? 'null',
    headers: Object.fromEntries(headers.map(([name, text]) => [name, text?.toString() ?? ''])),
    publishedAtMs: Number.isSafeInteger(Math.trunc(publishedAtMs))
      ? publishedAtMs
      : Number(batch.firstTimestamp + timestampDelta),
  }
}

export function recordBytes({ key, value, headers }: NewRecord): number {
  let bytes = (key?.length ?? 0) + value.length
  for (const [name, text] of headers) bytes += name.length + text.length
  return bytes
}
