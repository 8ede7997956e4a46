/**
 * Divides the messages of one `publish` into record batches. Uses no clock and no I/O.
 *
 * Kafka stores a record batch completely or not at all, but the batches of one request fail independently. So the stored
 * messages of a key are a prefix if all its unconfirmed messages are in one batch. A message waits for a later round if an
 * earlier one of its key is in another batch, waits too, or has failed.
 *
 * A batch is open until it is settled or split. Each round repeats the open batches unchanged, because the server
 * recognizes a repeat only by its first and last sequence number.
 */
import type { PublishResult } from '../broker.ts'
import { bytesOf } from './envelope.ts'
import type { NewRecord } from './kafka-client.ts'

/** Half of Kafka's default for `max.message.bytes`. A larger message is sent alone. */
const BATCH_BYTES_MAX = 512 * 1024
/** A round opens no further batch after this many bytes. */
const ROUND_BYTES_MAX = 4 * 1024 * 1024

export interface RoundEntry {
  readonly key: string | null
  /** The record, or the reason why it cannot be sent. */
  readonly content: NewRecord | PublishResult
  result?: PublishResult
}

export interface ProduceBatch {
  /** `topic:partition`, which is also the driver's key for sequence numbers. */
  readonly slot: string
  readonly topic: string
  readonly partition: number
  readonly entries: RoundEntry[]
  bytes: number
}

export class Rounds {
  readonly #entries: readonly RoundEntry[]
  readonly #open = new Map<string, ProduceBatch>()
  readonly #lengthsMax = new Map<string, number>()

  constructor(entries: readonly RoundEntry[]) {
    this.#entries = entries
  }

  /** Returns the batches to send, at most one for each partition. Returns none if nothing more can be sent. */
  next(): ProduceBatch[] {
    const repeated = new Set(this.#open.keys())
    const waiting = new Set<string | null>()
    const slotOfKey = new Map<string | null, string>()
    let room = ROUND_BYTES_MAX
    for (const entry of this.#entries) {
      const { key, content, result } = entry
      if (result?.kind === 'stored' || (key !== null && waiting.has(key))) continue
      const earlier = key === null ? undefined : slotOfKey.get(key)
      if ('kind' in content) {
        if (earlier === undefined) entry.result = content
      } else if (result === undefined && room > 0) {
        const slot = `${content.topic}:${content.partition}`
        if (!repeated.has(slot) && (earlier ?? slot) === slot && this.#tryAdd(slot, entry, content)) {
          slotOfKey.set(key, slot)
          room -= bytesOf(content)
          continue
        }
      }
      waiting.add(key)
    }
    return [...this.#open.values()]
  }

  store(batch: ProduceBatch): void {
    this.#open.delete(batch.slot)
    for (const entry of batch.entries) entry.result = { kind: 'stored' }
  }

  /** Refuses the first message of each key. The later ones count as not sent. */
  refuse(batch: ProduceBatch, result: PublishResult): void {
    this.#open.delete(batch.slot)
    this.#lengthsMax.delete(batch.slot)
    const keys = new Set<string | null>()
    for (const entry of batch.entries) {
      if (entry.key === null || !keys.has(entry.key)) entry.result = result
      keys.add(entry.key)
    }
  }

  /** Refuses a single message. Splits a longer batch, to find the message at fault. */
  isolate(batch: ProduceBatch, result: PublishResult): void {
    if (batch.entries.length === 1) {
      this.refuse(batch, result)
      return
    }
    this.#open.delete(batch.slot)
    this.#lengthsMax.set(batch.slot, Math.floor(batch.entries.length / 2))
  }

  #tryAdd(slot: string, entry: RoundEntry, record: NewRecord): boolean {
    const { topic, partition } = record
    const batch = this.#open.get(slot) ?? { slot, topic, partition, entries: [], bytes: 0 }
    const bytes = batch.bytes + bytesOf(record)
    const { length } = batch.entries
    if (length > 0 && (bytes > BATCH_BYTES_MAX || length === this.#lengthsMax.get(slot))) return false
    batch.entries.push(entry)
    batch.bytes = bytes
    this.#open.set(slot, batch)
    return true
  }
}
