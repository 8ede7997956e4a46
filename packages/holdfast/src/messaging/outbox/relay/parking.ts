/**
 * Parks messages that cannot be published now, so that they do not delay other messages.
 *
 * Each read starts at the first row of `outbox`, so a row that stays there slows down every later read. The
 * relay therefore moves a refused message to `outbox_parked` and assigns it to a lane. A lane contains the
 * messages of one key in order, or a single message that needs no ordering. Its row in `outbox_lane` stores
 * the time of the next attempt.
 *
 * A key is in one of three states:
 * - no lane: its messages are published from `outbox`. A refusal creates a failing lane.
 * - failing lane: when the lane is due, the relay retries only its first message. If that succeeds, the lane
 *   is recovering.
 * - recovering lane: its due time is 0, so it is served before failing lanes, with many messages at a time.
 *   Another refusal makes it a failing lane again.
 *
 * While a lane exists, the relay parks all new messages of its key. The transaction that empties a lane
 * deletes it.
 *
 * Invariant: every parked message has a lane. To ensure this, `park` and `storeRetry` lock the lane before
 * they change its messages. Without the lock, `storeRetry` could delete a lane that looks empty while `park`
 * adds a message to it. That message would never be published.
 *
 * All of this state is in the store, so a relay has nothing to rebuild after a takeover or a restore.
 */
import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { replanned } from '../../../store/sql/replanned.ts'
import { type Sql, type SqlValue, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import type { Transaction } from '../../../store/transaction/transaction.ts'
import { describeError, putDeadLetters } from '../../dead-letters/insert-dead-letter.ts'
import { outboxSource } from '../tables.ts'
import type { PublishFailure } from './failures.ts'
import {
  deleteMessages,
  identityColumns,
  identityOfRow,
  KEY_LANE,
  MOVED_COLUMNS,
  matchesSequences,
  messageOfOutboxRow,
  type OutboxRowIdentity,
  type PartitionName,
  type ReadyRow,
  readDueLanes,
  readLaneMessages,
} from './relay-statements.ts'

const TIMEOUT_MS = 10_000

/**
 * Runs a transaction that moves messages between tables.
 *
 * The level is read committed, so that statements see the latest changes after waiting for a lock. The server
 * enforces the timeout too, so that a suspended process cannot keep its locks.
 */
export function moveInTransaction<T>(
  store: Store,
  { signal }: PartitionName,
  work: (tx: Transaction) => Promise<T>,
): Promise<T> {
  const { setIdleTimeout } = store.dialect
  return store.transaction(
    async (tx) => {
      if (setIdleTimeout !== undefined) await tx.query(setIdleTimeout(TIMEOUT_MS))
      return work(tx)
    },
    { isolation: 'read-committed', timeoutMs: TIMEOUT_MS, ...(signal && { signal }) },
  )
}

/** Describes how to park a message: its lane (the queue in which it waits) and the delay until the retry. */
type Placement = Pick<PublishFailure, 'row' | 'attempts' | 'delayMs'> & {
  readonly lane: string
  readonly reason?: string
}

/**
 * Moves failed messages from `outbox` to `outbox_parked` or to the dead letters. Also parks the messages in
 * `behind`, which must wait for an earlier message of their key.
 *
 * Skips rows that another relay has handled meanwhile. Returns the failures that were recorded.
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

interface RetryResult {
  /** The lanes (queues of parked messages) that were due for this retry. */
  readonly lanes: readonly string[]
  readonly stored: readonly ReadyRow[]
  readonly failures: readonly PublishFailure[]
}

/** Stores the result of a retry and deletes unused rows of `outbox_lane`. Returns the stored failures. */
export function storeRetry(
  store: Store,
  at: PartitionName,
  { lanes, stored, failures }: RetryResult,
): Promise<readonly PublishFailure[]> {
  return moveInTransaction(store, at, async (tx) => {
    // Compute when each key is due again: immediately (0), unless one of its messages needs another retry.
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
    if (finished.length > 0) await tx.execute(deleteParkedSql(store, at, finished))
    if (placements.length > 0) await tx.execute(updateParkedSql(store, at, placements))
    await storeDeadLetters(tx, at, failed)
    await tx.execute(deleteEmptyLanes(store, at, [...all.keys()]))
    await tx.execute(postponeLanes(store, at, delays))
    return failed
  })
}

const ADVANCED_LANES_MAX = 1_000

/**
 * Finds retries that are scheduled more than `waitMaxMs` ahead, and makes them due now. Skips locked rows to
 * avoid a deadlock with a running retry.
 */
export async function advanceLanes(store: Store, at: PartitionName, waitMaxMs: number): Promise<void> {
  const { dialect } = store
  const lanes = store.table('outbox_lane')
  // Use 1 as a due time in the past. The value 0 is reserved for keys whose last retry made progress.
  const update = sql`update ${lanes} set due_at_ms = 1 where name = ${at.name} and lane in (
    select lane from ${lanes} where partition_no = ${at.partition} and name = ${at.name} and due_at_ms > (select ${dialect.nowMs} + ${waitMaxMs})
    limit ${ADVANCED_LANES_MAX}${dialect.forUpdate({ skipLocked: dialect.skipLocked })})`
  await moveInTransaction(store, at, (tx) => tx.execute(replanned(update)))
}

/** Retry batches are small, so that they do not slow down new messages. */
const RETRY_LANES_MAX = 50
const RETRY_MESSAGES_MAX = 200

/**
 * Returns the lanes (queues of parked messages) that are due, and the messages to retry.
 *
 * Lanes that are still failing form one group of messages, and all other lanes form a second group. The
 * caller splits its byte limit between the groups, so that neither group can block the other.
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
  const recovering = due.filter((row) => Number(row.due_at_ms) === 0).map(({ lane }) => lane)
  const failing = lanes.slice(recovering.length)
  const read = async (lanes: string[], limit: number): Promise<ReadyRow[]> =>
    lanes.length === 0 ? [] : store.read<ReadyRow>(readLaneMessages(store, { name: at.name, lanes, limit }))
  const first = await read(recovering, Math.floor((limit - failing.length) / recovering.length))
  const groups = [first, await read(failing, 1)].filter((rows) => rows.length > 0)
  return { lanes, groups: groups.map((rows) => interleaveLanes(rows, lanes)) }
}

/**
 * Sorts the messages so that one key (lane) cannot use up the caller's byte limit. The small messages at the
 * start of each lane come first. Then the lanes take turns, with one large payload each. The order within a
 * lane is unchanged.
 */
function interleaveLanes(rows: readonly ReadyRow[], lanes: readonly string[]): ReadyRow[] {
  const turns = new Map<string, number>()
  const ranked = rows.map((row) => {
    const lane = row.lane as string
    const turn = (turns.get(lane) ?? 0) + (row.large_bytes === null ? 0 : 1)
    turns.set(lane, turn)
    return { row, rank: turn === 0 ? 0 : turn * lanes.length + lanes.indexOf(lane) }
  })
  return ranked.sort((a, b) => a.rank - b.rank).map(({ row }) => row)
}

function laneOfKey(row: ReadyRow): string {
  return KEY_LANE + row.message_key
}

function toPlacement({ row, fate, attempts, delayMs, error }: PublishFailure): Placement[] {
  if (fate === 'dead-letter') return []
  const lane = fate === 'wait' ? (row.lane ?? laneOfKey(row)) : `message/${row.sequence}`
  return [{ row, lane, attempts, delayMs, reason: describeError(error).reason }]
}

/**
 * Locks the rows, which must all be from one table. The returned function checks that a row has not changed
 * since the relay read it.
 */
async function lockRows(
  tx: Transaction,
  { name }: PartitionName,
  rows: readonly ReadyRow[],
): Promise<(row: ReadyRow) => boolean> {
  if (rows.length === 0) return () => false
  const { store } = tx
  const isParked = rows[0]?.lane !== undefined
  const found = await tx.query<OutboxRowIdentity & Pick<ReadyRow, 'attempts'>>(
    replanned(
      sql`select ${identityColumns(store)}${sql.raw(isParked ? ', attempts' : '')}
        from ${store.table(isParked ? 'outbox_parked' : 'outbox')}
        where ${matchesSequences(store, name, rows)} order by sequence${store.dialect.forUpdate()}`,
    ),
  )
  const attempts = new Map(found.map((row) => [identityOfRow(row), row.attempts ?? 0]))
  return (row) => attempts.get(identityOfRow(row)) === (row.attempts ?? 0)
}

type Delays = ReadonlyMap<string, number>

/** Locks the given rows of `outbox_lane` and creates the missing rows. Existing due times do not change. */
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

/**
 * Copies messages to `outbox_parked` without loading their payloads. The LIMIT forces one index lookup per
 * row instead of a table scan.
 */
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

function updateParkedSql(store: Store, { name }: PartitionName, placements: readonly Placement[]): Sql {
  const rows = placements.map(({ row }) => row)
  return replanned(
    sql`update ${store.table('outbox_parked')}
      set (lane, attempts, error) = (select given.lane, given.attempts, given.error from ${placementRows(store, placements)} where given.id = sequence)
      where ${matchesSequences(store, name, rows)}`,
  )
}

function deleteParkedSql(store: Store, { name }: PartitionName, rows: readonly ReadyRow[]): Sql {
  return replanned(
    sql`delete from ${store.table('outbox_parked')} where ${matchesSequences(store, name, rows)}`,
  )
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
  const source = outboxSource(name)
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
