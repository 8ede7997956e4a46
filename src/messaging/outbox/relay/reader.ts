import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { OUTBOX_PARTITIONS } from '../partitions.ts'
import { clearRouteFailures, type RelayPartition } from './partition.ts'
import type { RelayContext } from './relay-context.ts'
import {
  identityOfRow,
  type OutboxRowIdentity,
  type ReadyRow,
  readPayloads,
  readReady,
} from './relay-statements.ts'

/** Reads must skip published rows until they are deleted. Skipping up to this many rows is cheap. */
const CHEAP_EXCLUSIONS_MAX = 200

/**
 * The maximum total size of the large payloads in one read. The first payload is fetched even if it exceeds
 * this limit.
 */
export const LARGE_BYTES_MAX = 8_388_608

/** The rows that one read found in one partition. */
export interface Chunk {
  readonly partition: RelayPartition
  /** At least one row, in ascending order of `sequence`. */
  readonly rows: readonly ReadyRow[]
}

/**
 * Chooses the partitions to read and fetches their next messages. The SQL is `readReady` in
 * relay-statements.ts. Calls of `read` must not overlap.
 */
export class RelayReader {
  readonly #context: RelayContext
  /** The first partition of the next read. It rotates, so that every partition gets a turn. */
  #turn = 0
  /** Changes when the database server restarts or fails over. Taken from the latest read. */
  #serverRun: number | undefined

  constructor(context: RelayContext) {
    this.#context = context
  }

  async read(): Promise<readonly Chunk[]> {
    const { store, options, outbox, counts } = this.#context
    const served = this.#choosePartitions(store.clock.monotonic())
    if (served.length === 0) return []
    // Clear the flag before the read, so that a commit during the read can set it again.
    for (const partition of served) partition.dirty = false
    const moved = served.filter(({ lastMovedId }) => lastMovedId !== undefined)
    counts.reads++
    try {
      const request = {
        name: outbox,
        partitions: served.map(({ id }) => id),
        limit: options.batchSize,
        except: served
          .flatMap(({ deleting }) => [...deleting])
          .filter((row) => row.server_run === this.#serverRun),
      }
      const rows = await store.read<ReadyRow>(readReady(store, request))
      this.#serverRun = rows[0]?.server_run ?? this.#serverRun
      await failpoint('outbox.relay.read')
      const chunks = groupByPartition(served, rows)
      if (rows.length >= options.batchSize) this.#markRest(served, rows)
      // Reset the failure state of empty partitions. An operator may have deleted the failing messages.
      else for (const partition of served) if (!chunks.has(partition)) clearRouteFailures(partition.ready)
      if (rows.length === 0) counts.emptyReads++
      const found = rows.some(needsPayload) ? await this.#fetchLarge(served, chunks) : chunks
      const isAll = found === chunks && rows.length < options.batchSize
      for (const partition of moved) this.#noteMoved(partition, found.get(partition) ?? [], isAll)
      return [...found].map(([partition, rows]) => ({ partition, rows }))
    } catch (error) {
      for (const partition of served) partition.dirty = true
      throw error
    }
  }

  /** Fetches the large payloads. Rows beyond the byte limit are left for the next read. */
  async #fetchLarge(
    served: readonly RelayPartition[],
    chunks: ReadonlyMap<RelayPartition, readonly ReadyRow[]>,
  ): Promise<ReadonlyMap<RelayPartition, readonly ReadyRow[]>> {
    const fitting = groupByPartition(served, await withPayloads(this.#context, [...chunks.values()].flat()))
    for (const [partition, rows] of chunks)
      if (fitting.get(partition)?.length !== rows.length) partition.dirty = true
    return fitting
  }

  /** Schedules the next batch of delayed messages once the previous batch has been read. */
  #noteMoved(partition: RelayPartition, rows: readonly ReadyRow[], isAll: boolean): void {
    const { lastMovedId, dirty } = partition
    if (!isAll && dirty && !rows.some((row) => row.message_id === lastMovedId)) return
    partition.lastMovedId = undefined
    this.#context.requestDueCheck()
  }

  /**
   * Schedules another read after a read has reached its row limit. With LATERAL joins, partitions are read in
   * order, so the completed partitions are not read again.
   */
  #markRest(served: readonly RelayPartition[], rows: readonly ReadyRow[]): void {
    const { lateral } = this.#context.store.dialect
    const last = lateral ? served.findIndex(({ id }) => id === rows.at(-1)?.partition_no) : 0
    for (const partition of served.slice(last)) partition.dirty = true
  }

  #choosePartitions(nowMs: number): readonly RelayPartition[] {
    const all = [...this.#context.partitions.values()]
      .filter((partition) => partition.isReadable(nowMs))
      .sort((a, b) => a.id - b.id)
    // Skipping many published rows makes a read slow. Prefer partitions that have no rows to skip.
    const exclusions = all.reduce((sum, partition) => sum + partition.deleting.size, 0)
    const clean = exclusions <= CHEAP_EXCLUSIONS_MAX ? all : all.filter(({ deleting }) => deleting.size === 0)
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
 * Fetches the large payloads that a read has omitted, and returns the completed rows.
 *
 * Stops at `limitBytes`. Also stops if a row no longer exists: another relay may have parked that row, and
 * later rows must not overtake it.
 */
export async function withPayloads(
  { store, outbox }: RelayContext,
  rows: readonly ReadyRow[],
  limitBytes = LARGE_BYTES_MAX,
): Promise<readonly ReadyRow[]> {
  if (!rows.some(needsPayload)) return rows
  let bytes = 0
  const fitting = takeWhile(rows, (row) => {
    const isFirst = bytes === 0
    bytes += largeBytes(row)
    return isFirst || bytes <= limitBytes
  })
  const found = await store.read<OutboxRowIdentity & { payload: string }>(
    readPayloads(store, outbox, fitting.filter(needsPayload)),
  )
  const payloads = new Map(found.map((row) => [identityOfRow(row), row.payload]))
  const whole = fitting.map((row) =>
    needsPayload(row) ? { ...row, payload: payloads.get(identityOfRow(row)) ?? null } : row,
  )
  return takeWhile(whole, (row) => !needsPayload(row))
}

function takeWhile<T>(items: readonly T[], isTaken: (item: T) => boolean): readonly T[] {
  const end = items.findIndex((item) => !isTaken(item))
  return end === -1 ? items : items.slice(0, end)
}

/** Returns the size of a payload that must be fetched separately, or 0 for any other row. */
export function largeBytes(row: ReadyRow): number {
  return row.large_bytes === null || row.is_behind ? 0 : Number(row.large_bytes)
}

/** A message with `is_behind` is parked instead of published, so its payload is not needed. */
function needsPayload(row: ReadyRow): boolean {
  return row.payload === null && !row.is_behind
}

/** Groups the rows by partition, in the order of `served`. */
function groupByPartition(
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
