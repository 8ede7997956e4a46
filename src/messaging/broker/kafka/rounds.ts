/**
 * Divides the messages of one `publish` call into record batches, which are sent in rounds. Each round has at
 * most one batch per partition.
 *
 * A message must not be stored unless all earlier messages with its key are stored. Kafka stores each batch
 * atomically, but the batches of one request can fail independently. All unconfirmed messages of a key must
 * therefore be in the same batch. A message is held back if an earlier message with its key is in a different
 * batch, is held back too, or has failed.
 *
 * A batch is open until it is stored, refused or split. Each round resends the open batches unchanged,
 * because the server recognizes a duplicate only by its first and last sequence number.
 */
import { HoldfastError } from '../../../core/errors/errors.ts'
import type { PublishResult } from '../broker.ts'
import { recordBytes } from './envelope.ts'
import type { NewRecord } from './kafka-client.ts'

/** Half of Kafka's default for `max.message.bytes`. A larger message is sent alone. */
const BATCH_BYTES_MAX = 512 * 1024
/** No more messages are added to a round after it has reached this size. */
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
  readonly #maxLengths = new Map<string, number>()

  constructor(entries: readonly RoundEntry[]) {
    this.#entries = entries
  }

  /** Returns the batches of the next round, or an empty array if nothing more can be sent. */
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
          room -= recordBytes(content)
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

  /**
   * Marks the first message of each key as refused. Later messages with that key are reported as not sent.
   */
  refuse(batch: ProduceBatch, result: PublishResult): void {
    this.#open.delete(batch.slot)
    this.#maxLengths.delete(batch.slot)
    const keys = new Set<string | null>()
    for (const entry of batch.entries) {
      if (entry.key === null || !keys.has(entry.key)) entry.result = result
      keys.add(entry.key)
    }
  }

  /**
   * Splits a rejected batch in half, to find the message that caused the rejection. If the batch has only one
   * message, marks that message as refused.
   */
  isolate(batch: ProduceBatch, result: PublishResult): void {
    if (batch.entries.length === 1) {
      this.refuse(batch, result)
      return
    }
    this.#open.delete(batch.slot)
    this.#maxLengths.set(batch.slot, Math.floor(batch.entries.length / 2))
  }

  #tryAdd(slot: string, entry: RoundEntry, record: NewRecord): boolean {
    const { topic, partition } = record
    const batch = this.#open.get(slot) ?? { slot, topic, partition, entries: [], bytes: 0 }
    const bytes = batch.bytes + recordBytes(record)
    const { length } = batch.entries
    if (length > 0 && (bytes > BATCH_BYTES_MAX || length === this.#maxLengths.get(slot))) return false
    batch.entries.push(entry)
    batch.bytes = bytes
    this.#open.set(slot, batch)
    return true
  }
}

/**
 * Returns the result of each entry. An entry that has none gets the result `unknown`, with `cause` as its
 * error.
 */
export function resultsOf(entries: readonly RoundEntry[], cause?: unknown): PublishResult[] {
  let error = cause
  return entries.map(({ result }) => {
    if (result !== undefined) return result
    error ??= new HoldfastError('MESSAGE_NOT_SENT', undefined)
    return { kind: 'unknown', error }
  })
}
