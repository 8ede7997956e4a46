/**
 * Moves messages that cannot be published now out of the way of all others.
 *
 * Each read starts at the first row of `outbox`, so a row that waits there slows down every later message. A message that
 * the broker refuses is therefore parked: it moves to `outbox_parked`, into a lane. A lane is a row of `outbox_lane` with
 * the time of the next attempt. It holds the messages of one key in order, or one message that needs no order.
 *
 * - A key without a lane is published from `outbox`. A refusal opens its lane.
 * - While the lane exists, the relay parks each further message of the key when it reads it.
 * - When the lane is due, the relay publishes its first message. After a success the lane flows: its time is 0, so it goes
 *   ahead of lanes that keep failing, with many messages at a time.
 * - The transaction that empties the lane deletes it.
 *
 * Invariant: each parked message has a lane. Both transactions lock the lane before they change its messages. Without
 * the lock, one could delete a lane that looks empty while the other adds a message, which would never be published.
 *
 * All of this is state in the store. A relay that takes over, or whose store went back in time, has nothing to rebuild.
 */
import { failpoint } from '../core/failpoint.ts'
import { replanned } from '../store/replanned.ts'
import { type Sql, type SqlValue, sql } from '../store/sql.ts'
import type { Store } from '../store/store.ts'
import type { Transaction } from '../store/transaction.ts'
import type { PublishFailure } from './failures.ts'
import { describeError, putDeadLetters } from './insert-dead-letter.ts'
import {
  deleteMessages,
  isAmong,
  KEY_LANE,
  MOVED_COLUMNS,
  messageOfOutboxRow,
  nameColumns,
  nameOfRow,
  READ_COLUMNS,
  type ReadyRow,
  type RowName,
} from './relay-statements.ts'
import { sourceOf } from './tables.ts'

/** One partition of one outbox. */
export interface PartitionName {
  readonly name: string
  readonly partition: number
  /** Fires if the relay loses the partition. */
  readonly signal?: AbortSignal
}

const TIMEOUT_MS = 10_000

/**
 * Runs a transaction that moves messages of a partition. Each statement sees the changes of the previous holder of a lock.
 * The server limits it too: the locks of a suspended process would otherwise stop the relay that takes over.
 */
export function moveInTransaction<T>(
  store: Store,
  { signal }: PartitionName,
  work: (tx: Transaction) => Promise<T>,
): Promise<T> {
  const { limitSilence } = store.dialect
  return store.transaction(
    async (tx) => {
      if (limitSilence !== undefined) await tx.query(limitSilence(TIMEOUT_MS))
      return work(tx)
    },
    { isolation: 'read-committed', timeoutMs: TIMEOUT_MS, ...(signal && { signal }) },
  )
}

/** The lane for a message, and the wait before the lane's next attempt. */
type Placement = Pick<PublishFailure, 'row' | 'attempts' | 'delayMs'> & {
  readonly lane: string
  readonly reason?: string
}

/**
 * Removes failed messages from `outbox`, and the messages that must wait `behind` others of their key. Returns the
 * failures that were stored: it skips rows that another relay has handled meanwhile.
 */
export function park(
  store: Store,
  at: PartitionName,
  {
    failures,
    behind,
  }: { readonly failures: readonly PublishFailure[]; readonly behind: readonly ReadyRow[] },
): Promise<readonly PublishFailure[]> {
  return moveInTransaction(store, at, async (tx) => {
    const isCurrent = await lockRows(tx, at, [...failures.map(({ row }) => row), ...behind])
    const failed = failures.filter(({ row }) => isCurrent(row))
    const waiting = behind.filter(isCurrent)
    const placements = [
      ...waiting.map((row) => ({ row, lane: laneOfKey(row), attempts: 0, delayMs: 0 })),
      ...failed.flatMap(toPlacement),
    ]
    if (placements.length > 0) {
      await openLanes(tx, at, new Map(placements.map(({ lane, delayMs }) => [lane, delayMs])))
      await tx.execute(copyToLanes(store, at, placements))
    }
    await tx.execute(deleteMessages(store, at.name, [...failed.map(({ row }) => row), ...waiting]))
    await failpoint('outbox.relay.failures.removed')
    await storeDeadLetters(tx, at, failed)
    return failed
  })
}

/** The result of an attempt at parked messages. */
export interface RetryResult {
  /** The lanes that were due. */
  readonly lanes: readonly string[]
  readonly stored: readonly ReadyRow[]
  readonly failures: readonly PublishFailure[]
}

/** Stores the result of a retry and deletes the lanes that are empty. Returns the failures that were stored. */
export function storeRetry(
  store: Store,
  at: PartitionName,
  { lanes, stored, failures }: RetryResult,
): Promise<readonly PublishFailure[]> {
  return moveInTransaction(store, at, async (tx) => {
    // A lane that has advanced flows, unless its next message has failed.
    const delays = new Map<string, number>()
    for (const row of [...stored, ...failures.map(({ row }) => row)]) delays.set(row.lane as string, 0)
    for (const { lane, delayMs } of failures.flatMap(toPlacement)) delays.set(lane, delayMs)
    const all = new Map([...lanes.map((lane) => [lane, 0] as const), ...delays])
    await openLanes(tx, at, all)
    const isCurrent = await lockRows(tx, at, [...stored, ...failures.map(({ row }) => row)])
    const failed = failures.filter(({ row }) => isCurrent(row))
    const dead = failed.filter(({ fate }) => fate === 'dead-letter').map(({ row }) => row)
    const finished = [...stored.filter(isCurrent), ...dead]
    const placements = failed.flatMap(toPlacement)
    if (finished.length > 0) await tx.execute(deleteParked(store, at, finished))
    if (placements.length > 0) await tx.execute(updateParked(store, at, placements))
    await storeDeadLetters(tx, at, failed)
    await tx.execute(deleteEmptyLanes(store, at, [...all.keys()]))
    await tx.execute(postponeLanes(store, at, delays))
    return failed
  })
}

const ADVANCED_LANES_MAX = 1_000

/** Makes lanes due that would wait longer than `waitMaxMs`. Skips locked lanes, so it cannot deadlock with a retry. */
export async function advanceLanes(store: Store, at: PartitionName, waitMaxMs: number): Promise<void> {
  const { dialect } = store
  const lanes = store.table('outbox_lane')
  // 1 is the earliest time of a failing lane; 0 would mark the lane as flowing.
  const update = sql`update ${lanes} set due_at_ms = 1 where name = ${at.name} and lane in (
    select lane from ${lanes} where partition_no = ${at.partition} and name = ${at.name} and due_at_ms > (select ${dialect.nowMs} + ${waitMaxMs})
    limit ${ADVANCED_LANES_MAX}${dialect.forUpdate({ skipLocked: dialect.skipLocked })})`
  await moveInTransaction(store, at, (tx) => tx.execute(replanned(update)))
}

/** Limits of one retry. Small, because new messages share the process and the database with it. */
const RETRY_LANES_MAX = 50
const RETRY_MESSAGES_MAX = 200

/**
 * Returns lanes that are due, and the messages for their next attempt. Flowing and failing lanes form separate groups,
 * each with its own part of the limit in bytes, so that the large payloads of one group cannot displace the other.
 */
export async function readRetry(
  store: Store,
  at: PartitionName,
  batchSize: number,
): Promise<{ lanes: string[]; groups: ReadyRow[][] }> {
  const limit = Math.min(RETRY_MESSAGES_MAX, batchSize)
  const due = await store.read<{ lane: string; due_at_ms: SqlValue }>(
    readDueLanes(store, at, Math.min(RETRY_LANES_MAX, limit)),
  )
  const lanes = due.map(({ lane }) => lane)
  const flowing = due.filter((row) => Number(row.due_at_ms) === 0).map(({ lane }) => lane)
  const failing = lanes.slice(flowing.length)
  const read = async (some: string[], each: number): Promise<ReadyRow[]> =>
    some.length === 0 ? [] : store.read<ReadyRow>(readLanes(store, at.name, some, each))
  const first = await read(flowing, Math.floor((limit - failing.length) / flowing.length))
  const groups = [first, await read(failing, 1)].filter((rows) => rows.length > 0)
  return { lanes, groups: groups.map((rows) => inTurns(rows, lanes)) }
}

/**
 * Orders rows for the limit in bytes, which keeps the first ones: the lanes take turns with one large payload each. Rows
 * that precede the large payloads of their lane come first. Keeps the order within each lane.
 */
function inTurns(rows: readonly ReadyRow[], lanes: readonly string[]): ReadyRow[] {
  const turns = new Map<string, number>()
  const ranked = rows.map((row) => {
    const lane = row.lane as string
    const turn = (turns.get(lane) ?? 0) + (row.large_bytes === null ? 0 : 1)
    turns.set(lane, turn)
    return { row, rank: turn === 0 ? 0 : turn * lanes.length + lanes.indexOf(lane) }
  })
  return ranked.sort((a, b) => a.rank - b.rank).map(({ row }) => row)
}

/** Returns the lanes that have been due longest. */
function readDueLanes(store: Store, { name, partition }: PartitionName, limit: number): Sql {
  return replanned(
    sql`select lane, due_at_ms from ${store.table('outbox_lane')} where partition_no = ${partition} and name = ${name}
      and due_at_ms <= (select ${store.dialect.nowMs}) order by due_at_ms limit ${limit}`,
  )
}

/** Returns the first `limit` messages of each lane, in order. */
function readLanes(store: Store, name: string, lanes: readonly string[], limit: number): Sql {
  const parked = store.table('outbox_parked')
  const due = store.dialect.rowsAs(
    'due',
    [{ name: 'id', type: 'text' }],
    lanes.map((lane) => [lane]),
  )
  const first = sql`from ${parked} where lane = due.id and name = ${name} order by sequence limit ${limit}`
  const columns = sql`${nameColumns(store)}, ${READ_COLUMNS}, attempts, lane`
  return replanned(
    store.dialect.lateral
      ? sql`select found.* from ${due} cross join lateral (select ${columns} ${first}) as found order by sequence`
      : sql`select ${columns} from ${due} cross join ${parked} as m where m.rowid in (select rowid ${first}) order by sequence`,
  )
}

function laneOfKey(row: ReadyRow): string {
  return KEY_LANE + row.message_key
}

function toPlacement({ row, fate, attempts, delayMs, error }: PublishFailure): Placement[] {
  if (fate === 'dead-letter') return []
  const lane = fate === 'wait' ? (row.lane ?? laneOfKey(row)) : `message/${row.sequence}`
  return [{ row, lane, attempts, delayMs, reason: describeError(error).reason }]
}

/** Locks rows of one table. Returns a test for the rows that have not changed since they were read. */
async function lockRows(
  tx: Transaction,
  { name }: PartitionName,
  rows: readonly ReadyRow[],
): Promise<(row: ReadyRow) => boolean> {
  if (rows.length === 0) return () => false
  const { store } = tx
  const isParked = rows[0]?.lane !== undefined
  const found = await tx.query<RowName & Pick<ReadyRow, 'attempts'>>(
    replanned(
      sql`select ${nameColumns(store)}${sql.raw(isParked ? ', attempts' : '')}
        from ${store.table(isParked ? 'outbox_parked' : 'outbox')}
        where ${isAmong(store, name, rows)} order by sequence${store.dialect.forUpdate()}`,
    ),
  )
  const attempts = new Map(found.map((row) => [nameOfRow(row), row.attempts ?? 0]))
  return (row) => attempts.get(nameOfRow(row)) === (row.attempts ?? 0)
}

type Delays = ReadonlyMap<string, number>

/** Locks the lanes that exist, without changing their times, and creates the others. */
async function openLanes(tx: Transaction, at: PartitionName, delays: Delays): Promise<void> {
  const missing = new Map(delays)
  for (const { lane } of await tx.query<{ lane: string }>(lockLanes(tx.store, at, [...delays.keys()])))
    missing.delete(lane)
  if (missing.size > 0) await tx.execute(insertLanes(tx.store, at, missing))
}

function lockLanes(store: Store, at: PartitionName, lanes: readonly string[]): Sql {
  return replanned(
    sql`select lane from ${store.table('outbox_lane')} where ${isLane(store, at, lanes)} order by lane${store.dialect.forUpdate()}`,
  )
}

function insertLanes(store: Store, { name, partition }: PartitionName, delays: Delays): Sql {
  return sql`insert into ${store.table('outbox_lane')} (lane, name, partition_no, due_at_ms)
    select given.id, ${name}, ${partition}, ${dueAtMs(store)} from ${delayRows(store, delays)}`
}

function postponeLanes(store: Store, at: PartitionName, delays: Delays): Sql {
  return replanned(
    sql`update ${store.table('outbox_lane')}
      set due_at_ms = (select ${dueAtMs(store)} from ${delayRows(store, delays)} where given.id = lane)
      where ${isLane(store, at, [...delays.keys()])}`,
  )
}

function deleteEmptyLanes(store: Store, at: PartitionName, lanes: readonly string[]): Sql {
  return replanned(
    sql`delete from ${store.table('outbox_lane')} as l where ${isLane(store, at, lanes)}
      and (select min(sequence) from ${store.table('outbox_parked')} as m where m.lane = l.lane and m.name = l.name) is null`,
  )
}

function isLane(store: Store, { name }: PartitionName, lanes: readonly string[]): Sql {
  return sql`name = ${name} and ${store.dialect.isOneOf(sql`lane`, 'text', lanes)}`
}

function dueAtMs({ dialect }: Store): Sql {
  return sql`case when given.delay_ms = 0 then 0 else ${dialect.nowMs} + given.delay_ms end`
}

function delayRows(store: Store, delays: Delays): Sql {
  const columns = [
    { name: 'id', type: 'text' },
    { name: 'delay_ms', type: 'bigint' },
  ] as const
  return store.dialect.rowsAs('given', columns, [...delays])
}

/** Copies within the database, so that no payload travels. LIMIT keeps the lookup of each row from becoming a scan. */
function copyToLanes(
  store: Store,
  { name, partition }: PartitionName,
  placements: readonly Placement[],
): Sql {
  const outbox = store.table('outbox')
  const isRow = sql`name = ${name} and partition_no = ${partition} and sequence = given.id`
  const source = store.dialect.lateral
    ? sql`lateral (select sequence, ${MOVED_COLUMNS} from ${outbox} where ${isRow} limit 1) as m`
    : sql`${outbox} where ${isRow}`
  return replanned(
    sql`insert into ${store.table('outbox_parked')} (lane, attempts, error, sequence, ${MOVED_COLUMNS})
      select given.lane, given.attempts, given.error, sequence, ${MOVED_COLUMNS} from ${placementRows(store, placements)} cross join ${source}`,
  )
}

function updateParked(store: Store, { name }: PartitionName, placements: readonly Placement[]): Sql {
  const rows = placements.map(({ row }) => row)
  return replanned(
    sql`update ${store.table('outbox_parked')}
      set (lane, attempts, error) = (select given.lane, given.attempts, given.error from ${placementRows(store, placements)} where given.id = sequence)
      where ${isAmong(store, name, rows)}`,
  )
}

function deleteParked(store: Store, { name }: PartitionName, rows: readonly ReadyRow[]): Sql {
  return replanned(sql`delete from ${store.table('outbox_parked')} where ${isAmong(store, name, rows)}`)
}

function placementRows(store: Store, placements: readonly Placement[]): Sql {
  const columns = [
    { name: 'id', type: 'bigint' },
    { name: 'lane', type: 'text' },
    { name: 'attempts', type: 'integer' },
    { name: 'error', type: 'text' },
  ] as const
  const rows = placements.map(({ row, lane, attempts, reason }): SqlValue[] => [
    row.sequence,
    lane,
    attempts,
    reason ?? null,
  ])
  return store.dialect.rowsAs('given', columns, rows)
}

async function storeDeadLetters(
  tx: Transaction,
  { name, partition }: PartitionName,
  failures: readonly PublishFailure[],
): Promise<void> {
  const source = sourceOf(name)
  const letters = failures
    .filter(({ fate }) => fate === 'dead-letter')
    .map(({ row, attempts, error }) => ({
      source,
      message: messageOfOutboxRow(row),
      attempts,
      error,
      partition,
    }))
  await putDeadLetters(tx, letters)
}
