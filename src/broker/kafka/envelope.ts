import { isUtf8 } from 'node:buffer'
import type { Message } from '../broker.ts'
import type { NewRecord, RecordBatch, StoredRecord } from './kafka-client.ts'

const ID = 'holdfast-id'
/**
 * The time of publishing is sent as a header. If it were the record's timestamp, Kafka's retention would
 * delete the messages of an old backlog as soon as they arrive.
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
 * Converts a record to a message, and never throws. The message gets an empty id if the id header is missing,
 * or if the id or the value is not UTF-8. The inbox stores such a message as a dead letter.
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
