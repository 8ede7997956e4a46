/**
 * Parks messages that cannot be published now, so that they do not delay other messages.
 *
 * Each read starts at the first row of `outbox`, so a row that stays there slows down every later read. The
 * relay therefore moves a refused message to `outbox_parked` and assigns it to a key queue. A key queue
 * contains the messages of one key in order, or a single message that needs no ordering. Its row in
 * `outbox_key_queue` stores the time of the next attempt.
 *
 * A key is in one of three states:
 * - no key queue: its messages are published from `outbox`. A refusal creates a failing key queue.
 * - failing key queue: when the key queue is due, the relay retries only its first message. If that succeeds,
 *   the key queue is recovering.
 * - recovering key queue: its due time is 0, so it is served before failing key queues, with many messages at
 *   a time. Another refusal makes it a failing key queue again.
 *
 * While a key queue exists, the relay parks all new messages of its key. The transaction that empties a key
 * queue deletes it.
 *
 * Invariant: every parked message has a key queue. To ensure this, `park` and `storeRetry` lock the key queue
 * before they change its messages. Without the lock, `storeRetry` could delete a key queue that looks empty
 * while `park` adds a message to it. That message would never be published.
 *
 * All of this state is in the store, so a relay has nothing to rebuild when it takes over a partition, or
 * after a restore.
 */
import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { errorJson } from '../../../core/error-record.ts'
import { replanned } from '../../../store/sql/planner.ts'
import { type Sql, type SqlValue, sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import { putDeadLetters } from '../../dead-letters/insert-dead-letter.ts'
import { outboxSource } from '../../dead-letters/source.ts'
import type { PublishFailure } from './failures.ts'
import {
  deleteMessages,
  identityColumns,
  identityOfRow,
  KEY_QUEUE_PREFIX,
  MOVED_COLUMNS,
  matchesSequences,
  messageOfOutboxRow,
  type OutboxRowIdentity,
  type PartitionName,
  type ReadyRow,
  readDueKeyQueues,
  readKeyQueueMessages,
} from './relay-statements.ts'

const TIMEOUT_MS = 10_000

/**
 * Runs a transaction that moves messages between tables.
 *
 * The level is read committed, so that statements see the latest changes after waiting for a lock.
 */
export function moveInTransaction<T>(
  store: Store,
  { signal }: PartitionName,
  work: (tx: Transaction) => Promise<T>,
): Promise<T> {
  return store.transaction(work, {
    isolation: 'read-committed',
    timeoutMs: TIMEOUT_MS,
    ...(signal && { signal }),
  })
}

/**
 * Describes how to park a message: its key queue (the queue in which it waits) and the delay until the retry.
 */
type Placement = Pick<PublishFailure, 'row' | 'attempts' | 'delayMs'> & {
  readonly keyQueue: string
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
      ...waiting.map((row) => ({ row, keyQueue: keyQueueOfKey(row), attempts: 0, delayMs: 0 })),
      ...failed.flatMap(toPlacement),
    ]
    if (placements.length > 0) {
      await openKeyQueues(tx, at, new Map(placements.map(({ keyQueue, delayMs }) => [keyQueue, delayMs])))
      await tx.execute(copyToKeyQueues(store, at, placements))
    }
    await tx.execute(deleteMessages(store, at.name, [...failed.map(({ row }) => row), ...waiting]))
    await failpoint('outbox.relay.failures.removed')
    await storeDeadLetters(tx, at, failed)
    return failed
  })
}

interface RetryResult {
  /** The key queues (queues of parked messages) that were due for this retry. */
  readonly keyQueues: readonly string[]
  readonly stored: readonly ReadyRow[]
  readonly failures: readonly PublishFailure[]
}

/**
 * Stores the result of a retry and deletes unused rows of `outbox_key_queue`. Returns the stored failures.
 */
export function storeRetry(
  store: Store,
  at: PartitionName,
  { keyQueues, stored, failures }: RetryResult,
): Promise<readonly PublishFailure[]> {
  return moveInTransaction(store, at, async (tx) => {
    // Compute when each key is due again: immediately (0), unless one of its messages needs another retry.
    const delays = new Map<string, number>()
    for (const row of [...stored, ...failures.map(({ row }) => row)]) delays.set(row.key_queue as string, 0)
    for (const { keyQueue, delayMs } of failures.flatMap(toPlacement)) delays.set(keyQueue, delayMs)
    const all = new Map([...keyQueues.map((keyQueue) => [keyQueue, 0] as const), ...delays])
    await openKeyQueues(tx, at, all)
    const isCurrent = await lockRows(tx, at, [...stored, ...failures.map(({ row }) => row)])
    const failed = failures.filter(({ row }) => isCurrent(row))
    const dead = failed.filter(({ fate }) => fate === 'dead-letter').map(({ row }) => row)
    const finished = [...stored.filter(isCurrent), ...dead]
    const placements = failed.flatMap(toPlacement)
    if (finished.length > 0) await tx.execute(deleteParkedSql(store, at, finished))
    if (placements.length > 0) await tx.execute(updateParkedSql(store, at, placements))
    await storeDeadLetters(tx, at, failed)
    await tx.execute(deleteEmptyKeyQueues(store, at, [...all.keys()]))
    await tx.execute(postponeKeyQueues(store, at, delays))
    return failed
  })
}

const ADVANCED_KEY_QUEUES_MAX = 1_000

/**
 * Finds retries that are scheduled more than `maxWaitMs` ahead, and makes them due now. Skips locked rows to
 * avoid a deadlock with a running retry.
 */
export async function advanceKeyQueues(store: Store, at: PartitionName, maxWaitMs: number): Promise<void> {
  const { dialect } = store
  const keyQueues = store.table('outbox_key_queue')
  // Use 1 as a due time in the past. The value 0 is reserved for keys whose last retry made progress.
  const update = sql`
    update ${keyQueues}
    set due_at_ms = 1
    where name = ${at.name}
      and key_queue in (
        select key_queue
        from ${keyQueues}
        where partition_no = ${at.partition}
          and name = ${at.name}
          and due_at_ms > (select ${dialect.nowMs} + ${maxWaitMs})
        limit ${ADVANCED_KEY_QUEUES_MAX}
        ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}
      )`
  await moveInTransaction(store, at, (tx) => tx.execute(replanned(update)))
}

/** Retry batches are small, so that they do not slow down new messages. */
const RETRY_KEY_QUEUES_MAX = 50
const RETRY_MESSAGES_MAX = 200

/**
 * Returns the key queues (queues of parked messages) that are due, and the messages to retry.
 *
 * Key queues that are still failing form one group of messages, and all other key queues form a second group.
 * The caller splits its byte limit between the groups, so that neither group can block the other.
 */
export async function readRetry(
  store: Store,
  at: PartitionName,
  batchSize: number,
): Promise<{ keyQueues: string[]; groups: ReadyRow[][] }> {
  const limit = Math.min(RETRY_MESSAGES_MAX, batchSize)
  const due = await store.read<{ key_queue: string; due_at_ms: SqlValue }>(
    readDueKeyQueues(store, at, Math.min(RETRY_KEY_QUEUES_MAX, limit)),
  )
  const keyQueues = due.map((row) => row.key_queue)
  const recovering = due.filter((row) => Number(row.due_at_ms) === 0).map((row) => row.key_queue)
  const failing = keyQueues.slice(recovering.length)
  const read = async (keyQueues: string[], limit: number): Promise<ReadyRow[]> =>
    keyQueues.length === 0
      ? []
      : store.read<ReadyRow>(readKeyQueueMessages(store, { name: at.name, keyQueues, limit }))
  const first = await read(recovering, Math.floor((limit - failing.length) / recovering.length))
  const groups = [first, await read(failing, 1)].filter((rows) => rows.length > 0)
  return { keyQueues, groups: groups.map((rows) => interleaveKeyQueues(rows, keyQueues)) }
}

/**
 * Sorts the messages so that one key queue cannot use up the caller's byte limit. The small messages at the
 * start of each key queue come first. Then the key queues take turns, with one large payload each. The order
 * within a key queue is unchanged.
 */
function interleaveKeyQueues(rows: readonly ReadyRow[], keyQueues: readonly string[]): ReadyRow[] {
  const turns = new Map<string, number>()
  const ranked = rows.map((row) => {
    const keyQueue = row.key_queue as string
    const turn = (turns.get(keyQueue) ?? 0) + (row.large_bytes === null ? 0 : 1)
    turns.set(keyQueue, turn)
    return { row, rank: turn === 0 ? 0 : turn * keyQueues.length + keyQueues.indexOf(keyQueue) }
  })
  return ranked.sort((a, b) => a.rank - b.rank).map(({ row }) => row)
}

function keyQueueOfKey(row: ReadyRow): string {
  return KEY_QUEUE_PREFIX + row.message_key
}

function toPlacement({ row, fate, attempts, delayMs, error }: PublishFailure): Placement[] {
  if (fate === 'dead-letter') return []
  const keyQueue = fate === 'wait' ? (row.key_queue ?? keyQueueOfKey(row)) : `message/${row.sequence}`
  return [{ row, keyQueue, attempts, delayMs, reason: errorJson(error) }]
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
  const isParked = rows[0]?.key_queue !== undefined
  const found = await tx.query<OutboxRowIdentity & Pick<ReadyRow, 'attempts'>>(
    replanned(sql`
      select ${identityColumns(store)}${sql.raw(isParked ? ', attempts' : '')}
      from ${store.table(isParked ? 'outbox_parked' : 'outbox')}
      where ${matchesSequences(store, name, rows)}
      order by sequence
      ${store.dialect.forUpdate()}`),
  )
  const attempts = new Map(found.map((row) => [identityOfRow(row), row.attempts ?? 0]))
  return (row) => attempts.get(identityOfRow(row)) === (row.attempts ?? 0)
}

type Delays = ReadonlyMap<string, number>

/**
 * Locks the given rows of `outbox_key_queue` and creates the missing rows. Existing due times do not change.
 */
async function openKeyQueues(tx: Transaction, at: PartitionName, delays: Delays): Promise<void> {
  const missing = new Map(delays)
  for (const { key_queue: keyQueue } of await tx.query<{ key_queue: string }>(
    lockKeyQueues(tx.store, at, [...delays.keys()]),
  ))
    missing.delete(keyQueue)
  if (missing.size > 0) await tx.execute(insertKeyQueues(tx.store, at, missing))
}

function lockKeyQueues(store: Store, at: PartitionName, keyQueues: readonly string[]): Sql {
  return replanned(sql`
    select key_queue
    from ${store.table('outbox_key_queue')}
    where ${isKeyQueue(store, at, keyQueues)}
    order by key_queue
    ${store.dialect.forUpdate()}`)
}

function insertKeyQueues(store: Store, { name, partition }: PartitionName, delays: Delays): Sql {
  return sql`
    insert into ${store.table('outbox_key_queue')} (key_queue, name, partition_no, due_at_ms)
    select given.id, ${name}, ${partition}, ${dueAtMs(store)}
    from ${delayRows(store, delays)}`
}

function postponeKeyQueues(store: Store, at: PartitionName, delays: Delays): Sql {
  return replanned(sql`
    update ${store.table('outbox_key_queue')}
    set due_at_ms = (select ${dueAtMs(store)} from ${delayRows(store, delays)} where given.id = key_queue)
    where ${isKeyQueue(store, at, [...delays.keys()])}`)
}

function deleteEmptyKeyQueues(store: Store, at: PartitionName, keyQueues: readonly string[]): Sql {
  return replanned(sql`
    delete from ${store.table('outbox_key_queue')} as l
    where ${isKeyQueue(store, at, keyQueues)}
      and (
        select min(sequence)
        from ${store.table('outbox_parked')} as m
        where m.key_queue = l.key_queue
          and m.name = l.name
      ) is null`)
}

function isKeyQueue(store: Store, { name }: PartitionName, keyQueues: readonly string[]): Sql {
  return sql`name = ${name} and ${store.dialect.isOneOf(sql`key_queue`, 'text', keyQueues)}`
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
function copyToKeyQueues(
  store: Store,
  { name, partition }: PartitionName,
  placements: readonly Placement[],
): Sql {
  const outbox = store.table('outbox')
  const isRow = sql`name = ${name} and partition_no = ${partition} and sequence = given.id`
  const source = store.dialect.lateral
    ? sql`lateral (select sequence, ${MOVED_COLUMNS} from ${outbox} where ${isRow} limit 1) as m`
    : sql`${outbox} where ${isRow}`
  return replanned(sql`
    insert into ${store.table('outbox_parked')} (key_queue, attempts, error, sequence, ${MOVED_COLUMNS})
    select given.key_queue, given.attempts, given.error, sequence, ${MOVED_COLUMNS}
    from ${placementRows(store, placements)}
    cross join ${source}`)
}

function updateParkedSql(store: Store, { name }: PartitionName, placements: readonly Placement[]): Sql {
  const rows = placements.map(({ row }) => row)
  return replanned(sql`
    update ${store.table('outbox_parked')}
    set (key_queue, attempts, error) = (
      select given.key_queue, given.attempts, given.error
      from ${placementRows(store, placements)}
      where given.id = sequence
    )
    where ${matchesSequences(store, name, rows)}`)
}

function deleteParkedSql(store: Store, { name }: PartitionName, rows: readonly ReadyRow[]): Sql {
  return replanned(
    sql`delete from ${store.table('outbox_parked')} where ${matchesSequences(store, name, rows)}`,
  )
}

function placementRows(store: Store, placements: readonly Placement[]): Sql {
  const columns = [
    { name: 'id', type: 'bigint' },
    { name: 'key_queue', type: 'text' },
    { name: 'attempts', type: 'integer' },
    { name: 'error', type: 'text' },
  ] as const
  const rows = placements.map(({ row, keyQueue, attempts, reason }): SqlValue[] => [
    row.sequence,
    keyQueue,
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
  const deadLetters = failures
    .filter(({ fate }) => fate === 'dead-letter')
    .map(({ row, attempts, error }) => ({
      source,
      message: messageOfOutboxRow(row),
      attempts,
      error,
      partition,
    }))
  await putDeadLetters(tx, deadLetters)
}
