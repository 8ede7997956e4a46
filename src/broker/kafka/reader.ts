/**
 * Reads one partition from one leader.
 *
 * An offset alone is not a position. A log can lose its end and grow again, and the offset then belongs to another record.
 * So a position also has an anchor: offset, leader epoch and checksum of the record batch before it. Leader epochs alone
 * (KIP-320) are not enough, because they recur after a restore. If the driver cannot decompress that batch, the anchor is
 * only the topic's id.
 *
 * A reader has one connection, and each fetch names the topic's id and the leader's epoch. A restart, a new leader and a
 * recreated topic all make the fetch fail. So a position that a reader has verified stays valid as long as the reader works.
 */
import { hasCode, isUnreadable } from './errors.ts'
import type { Fetched, RecordBatch, StoredRecord } from './kafka-client.ts'
import type { PartitionLeader } from './topics.ts'
import type { Wire } from './wire.ts'

/** The server returns at least one record batch, whatever its size. */
const FETCH_BYTES_MAX = 1024 * 1024
const ONE_BATCH = 1
const READ_UNCOMMITTED = 0
const READ_COMMITTED = 1
const IS_TRANSACTIONAL = 1 << 4
const IS_CONTROL = 1 << 5
const ABORT_MARKER = 0

/** The anchor of a position before which the log has no record. */
export const LOG_START = 'start'

export interface KafkaPosition {
  /** Of the next record to read. */
  readonly offset: bigint
  /** Undefined if an operator has set the offset. */
  readonly anchor: string | undefined
}

/** A record for the application, or only the progress over records that are not for it. */
export interface FetchedItem {
  readonly after: KafkaPosition
  readonly batch: RecordBatch
  readonly record?: StoredRecord
}

export class KafkaReader {
  readonly leader: PartitionLeader
  readonly #wire: Wire
  #bytesMax = FETCH_BYTES_MAX

  constructor(leader: PartitionLeader, wire: Wire) {
    this.leader = leader
    this.#wire = wire
  }

  async offset(of: 'start' | 'end', isolation = READ_COMMITTED): Promise<bigint> {
    const { topic, partition, epoch } = this.leader
    const partitions = [
      { partitionIndex: partition, currentLeaderEpoch: epoch, timestamp: of === 'start' ? -2n : -1n },
    ]
    const reply = await this.#wire.request('listOffsetsV7', -1, isolation, [{ name: topic, partitions }])
    return reply.topics[0].partitions[0].offset
  }

  async start(): Promise<KafkaPosition> {
    return { offset: await this.offset('start'), anchor: LOG_START }
  }

  async end(): Promise<KafkaPosition> {
    return (await this.verify({ offset: await this.offset('end'), anchor: undefined })) ?? this.start()
  }

  /** Returns the position with its anchor, or undefined if the log does not contain the anchor. */
  async verify({ offset, anchor }: KafkaPosition): Promise<KafkaPosition | undefined> {
    if (offset === 0n || anchor === LOG_START) return undefined
    const { topicId } = this.leader
    const acceptsAnyBatch = anchor === undefined || anchor === topicId
    try {
      const batch = (await this.#fetch(offset - 1n, 0, ONE_BATCH)).records?.[0]
      if (batch === undefined) {
        // A new leader whose high watermark is behind refuses to name the end (KIP-207), so a short log is a loss.
        // An operator can set an offset beyond an open transaction.
        const end = await this.offset('end', anchor === undefined ? READ_UNCOMMITTED : READ_COMMITTED)
        if (end < offset) return undefined
        throw new Error(`offset ${offset - 1n} is not readable yet`)
      }
      const found = anchorOf(batch)
      return acceptsAnyBatch || anchor === found ? { offset, anchor: found } : undefined
    } catch (error) {
      if (hasCode(error, 'OFFSET_OUT_OF_RANGE')) return undefined
      if (acceptsAnyBatch && isUnreadable(error)) return { offset, anchor: topicId }
      throw error
    }
  }

  async read(offset: bigint, waitMs: number): Promise<Iterable<FetchedItem>> {
    try {
      return stepsOf(await this.#fetch(offset, waitMs, this.#bytesMax), offset)
    } catch (error) {
      if (!isUnreadable(error) || this.#bytesMax === ONE_BATCH) throw error
      // The whole reply is lost, including the batches before the unreadable one.
      this.#bytesMax = ONE_BATCH
      return this.read(offset, waitMs)
    }
  }

  async #fetch(fetchOffset: bigint, waitMs: number, bytesMax: number): Promise<Fetched> {
    const { topicId, partition, epoch } = this.leader
    const partitions = [
      {
        partition,
        currentLeaderEpoch: epoch,
        fetchOffset,
        lastFetchedEpoch: -1,
        partitionMaxBytes: bytesMax,
      },
    ]
    const limits = [waitMs, 1, bytesMax]
    const withoutSession = [0, -1]
    const reply = await this.#wire.request(
      'fetchV13',
      ...limits,
      READ_COMMITTED,
      ...withoutSession,
      [{ topicId, partitions }],
      [],
      '',
    )
    return reply.responses[0]?.partitions[0] ?? {}
  }
}

/** Skips transaction markers, aborted transactions, and the part of the first batch that precedes `from`. */
function* stepsOf({ records, abortedTransactions }: Fetched, from: bigint): Generator<FetchedItem> {
  const upcoming = [...(abortedTransactions ?? [])].sort((a, b) => Number(a.firstOffset - b.firstOffset))
  const aborting = new Set<bigint>()
  for (const batch of records ?? []) {
    const { firstOffset, attributes, producerId } = batch
    const anchor = anchorOf(batch)
    const end = firstOffset + BigInt(batch.lastOffsetDelta + 1)
    while (upcoming[0] !== undefined && upcoming[0].firstOffset < end) {
      aborting.add(upcoming[0].producerId)
      upcoming.shift()
    }
    if (attributes & IS_CONTROL) {
      if (batch.records[0]?.key?.readInt16BE(2) === ABORT_MARKER) aborting.delete(producerId)
    } else if (!(attributes & IS_TRANSACTIONAL && aborting.has(producerId))) {
      for (const record of batch.records) {
        const offset = firstOffset + BigInt(record.offsetDelta + 1)
        if (offset > from) yield { after: { offset, anchor }, batch, record }
      }
    }
    if (end > from) yield { after: { offset: end, anchor }, batch }
  }
}

function anchorOf({ firstOffset, partitionLeaderEpoch, crc }: RecordBatch): string {
  return `${firstOffset}/${partitionLeaderEpoch}/${crc}`
}
