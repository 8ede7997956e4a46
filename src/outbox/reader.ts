import { failpoint } from '../core/failpoint.ts'
import type { RelayPartition } from './partition.ts'
import type { RelayContext } from './relay-context.ts'
import { nameOfRow, type ReadyRow, type RowName, readPayloads, type readReady } from './relay-statements.ts'
import { OUTBOX_PARTITIONS } from './tables.ts'

/** A read can exclude this many rows at a negligible cost. */
const EXCEPTIONS_FEW = 200

/** Limit of the large payloads that one read fetches. A single payload may be larger. */
export const LARGE_BYTES_MAX = 8_388_608

/** The rows that one read found in one partition. */
export interface Chunk {
  readonly partition: RelayPartition
  /** Ascending by sequence, not empty. */
  readonly rows: readonly ReadyRow[]
}

/** Reads the next messages of several partitions with one statement. One read at a time. */
export class RelayReader {
  readonly #context: RelayContext
  readonly #readReady: typeof readReady
  /** The partition at which the next read begins, so that each partition is served first in turn. */
  #turn = 0
  /** Of the last row that was read. */
  #serverRun: number | undefined

  constructor(context: RelayContext, read: typeof readReady) {
    this.#context = context
    this.#readReady = read
  }

  async read(): Promise<readonly Chunk[]> {
    const { store, options, outbox, counts } = this.#context
    const served = this.#nextServed(store.clock.monotonic())
    if (served.length === 0) return []
    // Before the read, so that a commit during the read marks the partition again.
    for (const partition of served) partition.dirty = false
    const moved = served.filter(({ lastMovedId }) => lastMovedId !== undefined)
    counts.reads++
    try {
      const request = {
        name: outbox.name,
        partitions: served.map(({ id }) => id),
        limit: options.batchSize,
        except: served
          .flatMap(({ deleting }) => [...deleting])
          .filter((row) => row.server_run === this.#serverRun),
      }
      const rows = await store.read<ReadyRow>(this.#readReady(store, request))
      this.#serverRun = rows[0]?.server_run ?? this.#serverRun
      await failpoint('outbox.relay.read')
      const chunks = inOrder(served, rows)
      if (rows.length >= options.batchSize) this.#markRest(served, rows)
      // A failure to publish is over if its messages are gone, for example because an operator has deleted them.
      else for (const partition of served) if (!chunks.has(partition)) partition.ready.clear()
      if (rows.length === 0) counts.emptyReads++
      const found = rows.some(isCut) ? await this.#fetchLarge(served, chunks) : chunks
      const isAll = found === chunks && rows.length < options.batchSize
      for (const partition of moved) this.#noteMoved(partition, found.get(partition) ?? [], isAll)
      return [...found].map(([partition, rows]) => ({ partition, rows }))
    } catch (error) {
      for (const partition of served) partition.dirty = true
      throw error
    }
  }

  /** Leaves the rows that exceed the limit in bytes for the next read. */
  async #fetchLarge(
    served: readonly RelayPartition[],
    chunks: ReadonlyMap<RelayPartition, readonly ReadyRow[]>,
  ): Promise<ReadonlyMap<RelayPartition, readonly ReadyRow[]>> {
    const fitting = inOrder(served, await withPayloads(this.#context, [...chunks.values()].flat()))
    for (const [partition, rows] of chunks)
      if (fitting.get(partition)?.length !== rows.length) partition.dirty = true
    return fitting
  }

  /** Asks for more delayed messages if the reads have passed the last ones. */
  #noteMoved(partition: RelayPartition, rows: readonly ReadyRow[], isAll: boolean): void {
    const { lastMovedId, dirty } = partition
    if (!isAll && dirty && !rows.some((row) => row.message_id === lastMovedId)) return
    partition.lastMovedId = undefined
    this.#context.nextDueAtMs = 0
  }

  /** If the limit was reached, the last partition of the result and all partitions after it may have more rows. */
  #markRest(served: readonly RelayPartition[], rows: readonly ReadyRow[]): void {
    const { lateral } = this.#context.store.dialect
    const last = lateral ? served.findIndex(({ id }) => id === rows.at(-1)?.partition_no) : 0
    for (const partition of served.slice(last)) partition.dirty = true
  }

  #nextServed(nowMs: number): readonly RelayPartition[] {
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
    this.#turn = ((readable[first] as RelayPartition).id + 1) % OUTBOX_PARTITIONS
    return [...readable.slice(first), ...readable.slice(0, first)]
  }
}

/**
 * Fetches the payloads that a read has omitted. Returns the first rows, up to `limitBytes` or up to a row that no
 * longer exists. Another relay may have parked that row, so later rows must not overtake it.
 */
export async function withPayloads(
  { store, outbox }: RelayContext,
  rows: readonly ReadyRow[],
  limitBytes = LARGE_BYTES_MAX,
): Promise<readonly ReadyRow[]> {
  if (!rows.some(isCut)) return rows
  let bytes = 0
  const fitting = takeWhile(rows, (row) => {
    const isFirst = bytes === 0
    bytes += largeBytes(row)
    return isFirst || bytes <= limitBytes
  })
  const found = await store.read<RowName & { payload: string }>(
    readPayloads(store, outbox.name, fitting.filter(isCut)),
  )
  const payloads = new Map(found.map((row) => [nameOfRow(row), row.payload]))
  const whole = fitting.map((row) =>
    isCut(row) ? { ...row, payload: payloads.get(nameOfRow(row)) ?? null } : row,
  )
  return takeWhile(whole, (row) => !isCut(row))
}

function takeWhile<T>(items: readonly T[], isTaken: (item: T) => boolean): readonly T[] {
  const end = items.findIndex((item) => !isTaken(item))
  return end === -1 ? items : items.slice(0, end)
}

/** The size of a payload that the read has omitted because it is large, else 0. */
export function largeBytes(row: ReadyRow): number {
  return row.large_bytes === null || row.is_behind ? 0 : Number(row.large_bytes)
}

/** A message that is going to be parked does not need its payload. */
function isCut(row: ReadyRow): boolean {
  return row.payload === null && !row.is_behind
}

/** Returns the rows by partition, in the order in which the partitions are served. */
function inOrder(
  served: readonly RelayPartition[],
  rows: readonly ReadyRow[],
): Map<RelayPartition, ReadyRow[]> {
  const found = new Map<number, ReadyRow[]>()
  for (const row of rows) {
    const chunk = found.get(row.partition_no)
    if (chunk === undefined) found.set(row.partition_no, [row])
    else chunk.push(row)
  }
  const chunks = new Map<RelayPartition, ReadyRow[]>()
  for (const partition of served) {
    const chunk = found.get(partition.id)
    if (chunk !== undefined) chunks.set(partition, chunk)
  }
  return chunks
}
