/**
 * Reads one partition from one leader.
 *
 * An offset alone does not identify a position. A log can be truncated and grow again, and the offset then
 * belongs to a different record. A position therefore also has an anchor, which is a fingerprint of the
 * preceding record batch: its topic id, offset, leader epoch and checksum. Leader epochs alone (KIP-320) are
 * not enough, because they are reused after a restore. If the driver cannot decompress the preceding batch,
 * or compaction has removed it, the topic's id alone serves as the anchor.
 *
 * A reader's fetcher is connected before a position is verified, and never reconnects. Each fetch includes
 * the topic's id and the leader's epoch. The fetch fails after a restart, a change of leader or the
 * re-creation of the topic. A verified position therefore stays valid until a fetch fails.
 */
import { hasKafkaCode, isUnreadable } from './errors.ts'
import { type Fetcher, fetchAlone, PARTITION_BYTES_MAX } from './fetcher.ts'
import type { Fetched, PartitionLeader, RecordBatch, StoredRecord } from './kafka-client.ts'
import type { NodeConnection } from './node-connection.ts'

/** The server always returns the first record batch, even if it is larger than the limit. */
const ONE_BATCH = 1
const READ_UNCOMMITTED = 0
const READ_COMMITTED = 1
const IS_TRANSACTIONAL = 1 << 4
const IS_CONTROL = 1 << 5
const HAS_DELETE_HORIZON = 1 << 6
const ABORT_MARKER = 0

/** Marks the first position in the log, which has no preceding batch to use as its `anchor`. */
export const LOG_START = 'start'

export interface KafkaPosition {
  /** The offset of the next record to read. */
  readonly offset: bigint
  /** The fingerprint of the preceding record batch. Undefined if an operator has set the offset. */
  readonly anchor: string | undefined
}

/**
 * A fetched record and the position after it. An item without `record` only advances the position, for
 * example past a transaction marker.
 */
export interface FetchedItem {
  readonly after: KafkaPosition
  readonly batch: RecordBatch
  readonly record?: StoredRecord
}

export class KafkaReader {
  readonly leader: PartitionLeader
  readonly #connection: NodeConnection
  #hasMetUnreadable = false

  constructor(leader: PartitionLeader, connection: NodeConnection) {
    this.leader = leader
    this.#connection = connection
  }

  async offset(of: 'start' | 'end', isolation = READ_COMMITTED): Promise<bigint> {
    const { topic, partition, epoch } = this.leader
    const partitions = [
      { partitionIndex: partition, currentLeaderEpoch: epoch, timestamp: of === 'start' ? -2n : -1n },
    ]
    const reply = await this.#connection.request('listOffsetsV7', -1, isolation, [
      { name: topic, partitions },
    ])
    return reply.topics[0].partitions[0].offset
  }

  async start(): Promise<KafkaPosition> {
    return { offset: await this.offset('start'), anchor: LOG_START }
  }

  async end(): Promise<KafkaPosition> {
    return (await this.verify({ offset: await this.offset('end'), anchor: undefined })) ?? this.start()
  }

  /**
   * Checks that a saved position is still valid: the record batch before `offset` must match the fingerprint
   * in `anchor`. Returns undefined if that batch was deleted or replaced, except by compaction.
   */
  async verify({ offset, anchor }: KafkaPosition): Promise<KafkaPosition | undefined> {
    if (offset === 0n || anchor === LOG_START) return undefined
    const { topicId } = this.leader
    const acceptsAnyBatch = anchor === undefined || anchor === topicId
    try {
      const batch = (await fetchAlone(this.#connection, this.leader, offset - 1n, ONE_BATCH)).records?.[0]
      if (batch === undefined) {
        // Check whether the log was truncated. The end offset is reliable even after a change of leader
        // (KIP-207). If an operator has set the offset, include uncommitted records, because the offset may
        // lie beyond an open transaction.
        const end = await this.offset('end', anchor === undefined ? READ_UNCOMMITTED : READ_COMMITTED)
        if (end < offset) return undefined
        throw new Error(`offset ${offset - 1n} is not readable yet`)
      }
      if (!acceptsAnyBatch && !anchor.startsWith(`${topicId}/`)) return undefined
      // Only compaction leaves a gap in the offsets.
      if (batch.firstOffset >= offset) return { offset, anchor: topicId }
      const found = anchorOf(topicId, batch)
      const isSame = anchor === found || (isCompacted(batch) && anchor?.startsWith(placeOf(topicId, batch)))
      return acceptsAnyBatch || isSame ? { offset, anchor: found } : undefined
    } catch (error) {
      if (hasKafkaCode(error, 'OFFSET_OUT_OF_RANGE')) return undefined
      if (acceptsAnyBatch && isUnreadable(error)) return { offset, anchor: topicId }
      throw error
    }
  }

  /** With a fetcher, waits until there are records. Without one, returns immediately. */
  async read(
    offset: bigint,
    shared?: { fetcher: Fetcher; signal: AbortSignal },
  ): Promise<Iterable<FetchedItem>> {
    const { leader } = this
    const alone = (maxBytes: number) =>
      fetchAlone(shared?.fetcher.connection ?? this.#connection, leader, offset, maxBytes)
    const together = () => shared?.fetcher.fetch(leader, offset, shared.signal) ?? alone(PARTITION_BYTES_MAX)
    try {
      const fetched = await (this.#hasMetUnreadable ? alone(ONE_BATCH) : together())
      this.#hasMetUnreadable &&= Boolean(fetched.records?.length)
      return fetchedItems(leader.topicId, fetched, offset)
    } catch (error) {
      if (!isUnreadable(error) || this.#hasMetUnreadable) throw error
      // One unreadable batch fails the whole reply. Fetch single batches to read the records before it.
      this.#hasMetUnreadable = true
      return this.read(offset, shared)
    }
  }
}

/** Yields the records from offset `from` onward. Skips transaction markers and aborted records. */
function* fetchedItems(
  topicId: string,
  { records, abortedTransactions }: Fetched,
  from: bigint,
): Generator<FetchedItem> {
  const upcoming = [...(abortedTransactions ?? [])].sort((a, b) => Number(a.firstOffset - b.firstOffset))
  const aborting = new Set<bigint>()
  for (const batch of records ?? []) {
    const { firstOffset, attributes, producerId } = batch
    const anchor = anchorOf(topicId, batch)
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

function anchorOf(topicId: string, batch: RecordBatch): string {
  return placeOf(topicId, batch) + batch.crc
}

/**
 * Returns the fields of a batch's fingerprint (`anchor`) that stay the same if compaction rewrites the batch.
 */
function placeOf(topicId: string, { firstOffset, partitionLeaderEpoch }: RecordBatch): string {
  return `${topicId}/${firstOffset}/${partitionLeaderEpoch}/`
}

function isCompacted({ records, lastOffsetDelta, attributes }: RecordBatch): boolean {
  return records.length <= lastOffsetDelta || (attributes & HAS_DELETE_HORIZON) !== 0
}
