import { failpoint } from '../core/failpoint.ts'
import type { SqlValue } from '../store/sql.ts'
import type { Partition } from './partition.ts'
import type { RelayContext } from './relay-context.ts'
import { type ReadyRow, readPayloads, type readReady } from './relay-statements.ts'

/** A read can exclude this many rows at a negligible cost. */
const EXCEPTIONS_FEW = 200

/** Limit of the large payloads that one read fetches. A single payload may be larger. */
export const LARGE_BYTES_MAX = 8_388_608

/** The rows that one read found in one partition. */
export interface Chunk {
  readonly partition: Partition
  /** Ascending by sequence, not empty. */
  readonly rows: readonly ReadyRow[]
}

/** Reads the next messages of several partitions with one statement. One read at a time. */
export class Reader {
  readonly #context: RelayContext
  readonly #readReady: typeof readReady
  /** The partition at which the next read begins, so that each partition is served first in turn. */
  #turn = 0

  constructor(context: RelayContext, read: typeof readReady) {
    this.#context = context
    this.#readReady = read
  }

  async read(): Promise<readonly Chunk[]> {
    const { store, options, outbox, counts } = this.#context
    const served = this.#nextServed(store.clock.monotonic())
    if (served.length === 0) return []
    const exceptSequences: SqlValue[] = []
    const exceptKeys: string[] = []
    for (const partition of served) {
      // Before the read, so that a commit during the read marks the partition again.
      partition.dirty = false
      for (const sequence of partition.exceptSequences()) exceptSequences.push(sequence)
      exceptKeys.push(...partition.blockedKeys)
    }
    counts.reads++
    try {
      const request = {
        name: outbox.name,
        partitions: served.map(({ id }) => id),
        limit: options.batchSize,
        exceptSequences,
        exceptKeys,
      }
      const rows = await store.read<ReadyRow>(this.#readReady(store, request))
      await failpoint('outbox.relay.read')
      const chunks = inOrder(served, rows)
      if (rows.length >= options.batchSize) this.#markRest(served, rows)
      else for (const partition of served) if (!chunks.has(partition)) partition.foundEmpty()
      if (rows.length === 0) counts.emptyReads++
      return rows.some(isCut) ? await this.#fetchLarge(chunks) : toChunks(chunks)
    } catch (error) {
      for (const partition of served) partition.dirty = true
      throw error
    }
  }

  /** Fetches the payloads that the read has omitted, up to `LARGE_BYTES_MAX`. Later rows stay for the next read. */
  async #fetchLarge(chunks: ReadonlyMap<Partition, readonly ReadyRow[]>): Promise<readonly Chunk[]> {
    const { store, outbox } = this.#context
    const fitting = new Map<Partition, readonly ReadyRow[]>()
    let bytes = 0
    for (const [partition, rows] of chunks) {
      const end = rows.findIndex((row) => {
        const large = largeBytes(row)
        if (large > 0 && bytes > 0 && bytes + large > LARGE_BYTES_MAX) return true
        bytes += large
        return false
      })
      if (end !== -1) partition.dirty = true
      fitting.set(partition, end === -1 ? rows : rows.slice(0, end))
    }
    const places = [...fitting.values()].flatMap((rows) => rows.filter(isCut))
    const found = await store.read<{ sequence: unknown; payload: string }>(
      readPayloads(store, outbox.name, places),
    )
    const payloads = new Map(found.map((row) => [String(row.sequence), row.payload]))
    for (const [partition, rows] of fitting) {
      // A row without a payload was deleted after the first read.
      const whole = rows.map((row) =>
        isCut(row) ? { ...row, payload: payloads.get(String(row.sequence)) ?? null } : row,
      )
      fitting.set(
        partition,
        whole.filter((row) => row.payload !== null),
      )
    }
    return toChunks(fitting)
  }

  /** If the limit was reached, the last partition of the result and all partitions after it may have more rows. */
  #markRest(served: readonly Partition[], rows: readonly ReadyRow[]): void {
    const { lateral } = this.#context.store.dialect
    const last = lateral ? served.findIndex(({ id }) => id === rows.at(-1)?.partition_no) : 0
    for (const partition of served.slice(last)) partition.dirty = true
  }

  #nextServed(nowMs: number): readonly Partition[] {
    const all = [...this.#context.partitions.values()]
      .filter((partition) => partition.isReadable(nowMs))
      .sort((a, b) => a.id - b.id)
    // After large batches, partitions without pending deletes come first, because their reads exclude nothing.
    const exceptions = all.reduce((sum, partition) => sum + partition.deleting.size, 0)
    const clean = exceptions <= EXCEPTIONS_FEW ? all : all.filter(({ deleting }) => deleting.size === 0)
    const readable = clean.length > 0 ? clean : all
    if (readable.length <= 1) return readable
    const first = Math.max(
      0,
      readable.findIndex(({ id }) => id >= this.#turn),
    )
    this.#turn = ((readable[first] as Partition).id + 1) % this.#context.outbox.partitions
    return [...readable.slice(first), ...readable.slice(0, first)]
  }
}

/** The size of a payload that the read has omitted because it is large, else 0. */
export function largeBytes(row: ReadyRow): number {
  return row.large_bytes === null ? 0 : Number(row.large_bytes)
}

function isCut(row: ReadyRow): boolean {
  return row.payload === null
}

/** Returns the rows by partition, in the order in which the partitions are served. */
function inOrder(served: readonly Partition[], rows: readonly ReadyRow[]): Map<Partition, ReadyRow[]> {
  const found = new Map<number, ReadyRow[]>()
  for (const row of rows) {
    const chunk = found.get(row.partition_no)
    if (chunk === undefined) found.set(row.partition_no, [row])
    else chunk.push(row)
  }
  const chunks = new Map<Partition, ReadyRow[]>()
  for (const partition of served) {
    const chunk = found.get(partition.id)
    if (chunk !== undefined) chunks.set(partition, chunk)
  }
  return chunks
}

function toChunks(chunks: ReadonlyMap<Partition, readonly ReadyRow[]>): readonly Chunk[] {
  return [...chunks].flatMap(([partition, rows]) => (rows.length === 0 ? [] : [{ partition, rows }]))
}
