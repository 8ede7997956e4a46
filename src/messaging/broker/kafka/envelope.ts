import type { Message } from '../broker.ts'
import { ENVELOPE_HEADERS, fromWire, type Reader, toWire } from '../envelope.ts'
import { partitionOf } from '../partition.ts'
import { type RawHeader, toBuffer } from '../record.ts'
import type { NewRecord, RecordBatch, StoredRecord } from './kafka-client.ts'
import { javaPartitionOf } from './murmur2.ts'

const HAS_APPEND_TIME = 1 << 3
const ENCODED_NAMES = new Map(ENVELOPE_HEADERS.map((name) => [name, Buffer.from(name)]))

export function toKafka(message: Message, topic: string, partitions: number): NewRecord {
  const record = toWire(message, { hasKeys: true })
  const key = toBuffer(record.key)
  return {
    topic,
    partition:
      key === null ? partitionOf(message.key ?? message.id, partitions) : javaPartitionOf(key, partitions),
    key,
    value: toBuffer(record.value),
    headers: encodeHeaders(record.headers),
  }
}

function encodeHeaders(headers: readonly RawHeader[]): NewRecord['headers'] {
  const encoded = new Map<Buffer, Buffer | null>()
  for (const [name, value] of headers) {
    // The map's keys are buffers. If a header name occurs twice, give it a second buffer, so that both
    // entries stay.
    const shared = ENCODED_NAMES.get(name)
    encoded.set(shared === undefined || encoded.has(shared) ? Buffer.from(name) : shared, toBuffer(value))
  }
  return encoded
}

export function fromKafka(
  { key, value, headers, offsetDelta, timestampDelta }: StoredRecord,
  batch: RecordBatch,
  { topic, topicId, partition, mayDecodeId }: { topicId: string; partition: number } & Reader,
): Message {
  const timestamp =
    batch.attributes & HAS_APPEND_TIME ? batch.maxTimestamp : batch.firstTimestamp + timestampDelta
  return fromWire(
    { key, value, headers: headers.map(([name, bytes]) => [String(name), bytes]) },
    {
      topic,
      mayDecodeId,
      // A truncated log reuses its offsets. The timestamp keeps the new records from looking like duplicates.
      id: () => `${topicId}/${partition}/${batch.firstOffset + BigInt(offsetDelta)}/${timestamp}`,
      orderKey: `partition ${partition}`,
      storedAtMs: Number(timestamp),
    },
  )
}

export function recordBytes({ key, value, headers }: NewRecord): number {
  let bytes = (key?.length ?? 0) + (value?.length ?? 0)
  for (const [name, text] of headers) bytes += name.length + (text?.length ?? 0)
  return bytes
}
