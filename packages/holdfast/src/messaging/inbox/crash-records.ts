/**
 * Detects messages that crash their process. Without this, the broker would redeliver such a message forever,
 * and it would crash one process after another.
 *
 * - A consumer inserts a row into `inbox_session` when it starts to read a partition, and deletes the row
 *   when it stops. If the next consumer finds the row, its predecessor has crashed. The first messages that
 *   it receives are then suspects, because they may have been in flight during the crash.
 * - Each attempt to handle a suspect is counted in `inbox_attempt` before the handler starts. After
 *   `maxAttempts` attempts, the message becomes a dead letter.
 * - A crash uses up an attempt of every running suspect, including harmless ones. After a second crash, the
 *   suspects therefore run one at a time. Further crashes then count only against the faulty message.
 */
import type { EffectKey } from '../../primitives/idempotency/record-key.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'

export interface ConsumerSession {
  /** `inbox/<group>/<topic>`, the scope of the lease. */
  readonly scope: string
  readonly partition: number
  readonly owner: string
}

/** Records that `owner` reads the partition. Returns true if the previous reader has crashed. */
export async function openSession(
  tx: Transaction,
  { scope, partition, owner }: ConsumerSession,
): Promise<boolean> {
  const table = tx.store.table('inbox_session')
  const found = await tx.execute(
    sql`update ${table} set owner = ${owner} where scope = ${scope} and partition_no = ${partition}`,
  )
  if (found > 0) return true
  await tx.execute(
    sql`insert into ${table} (scope, partition_no, owner) values (${scope}, ${partition}, ${owner})`,
  )
  return false
}

/** Records that the owner has stopped reading. Has no effect if another owner reads the partition now. */
export async function closeSession(
  tx: Transaction,
  { scope, partition, owner }: ConsumerSession,
): Promise<void> {
  await tx.execute(
    sql`delete from ${tx.store.table('inbox_session')}
      where scope = ${scope} and partition_no = ${partition} and owner = ${owner}`,
  )
}

const COLUMNS = [
  { name: 'scope', type: 'text' },
  { name: 'id', type: 'text' },
  { name: 'phase', type: 'text' },
  { name: 'attempts', type: 'integer' },
  { name: 'started_at_ms', type: 'bigint' },
] as const

interface CountOptions {
  /** Identifies the message in `inbox_attempt`. */
  readonly record: Required<EffectKey>
  /** The initial value of a new counter. */
  readonly first: number
  /** If false, an existing counter is not incremented. */
  readonly recount: boolean
}

/** Counts an attempt before it begins. Returns its number, or undefined if it was not counted. */
export async function countAttempt(
  tx: Transaction,
  { record, first, recount }: CountOptions,
): Promise<number | undefined> {
  const table = tx.store.table('inbox_attempt')
  const nowMs = tx.store.clock.now()
  const row = [record.scope, record.id, record.phase, first, nowMs]
  const inserted = await tx.execute(
    tx.store.dialect.insertRows(table, COLUMNS, [row], { onConflict: 'ignore' }),
  )
  if (inserted === 1) return first
  if (!recount) return undefined
  await tx.execute(
    sql`update ${table} set attempts = attempts + 1, started_at_ms = ${nowMs} where ${matchesIdempotencyRecord(record)}`,
  )
  const [counted] = await tx.query<{ attempts: number }>(
    sql`select attempts from ${table} where ${matchesIdempotencyRecord(record)}`,
  )
  return Number(counted?.attempts ?? first)
}

/** Call this in the transaction that handles the message or stores its dead letter. */
export async function deleteAttempts(tx: Transaction, record: Required<EffectKey>): Promise<void> {
  await tx.execute(
    sql`delete from ${tx.store.table('inbox_attempt')} where ${matchesIdempotencyRecord(record)}`,
  )
}

/**
 * Deletes up to `limit` attempt counters that are older than `olderThanMs`. Such counters are left behind if
 * the broker loses a message. Returns the number of deleted rows.
 */
export async function pruneAttempts(
  tx: Transaction,
  { scope, olderThanMs, limit }: { scope: string; olderThanMs: number; limit: number },
): Promise<number> {
  const table = tx.store.table('inbox_attempt')
  const rows = await tx.query<{ id: string }>(
    sql`select id from ${table} where scope = ${scope} and started_at_ms < ${tx.store.clock.now() - olderThanMs} limit ${limit}`,
  )
  if (rows.length === 0) return 0
  const ids = rows.map((row) => row.id)
  return tx.execute(
    sql`delete from ${table} where scope = ${scope} and ${tx.store.dialect.isOneOf(sql.ident('id'), 'text', ids)}`,
  )
}

function matchesIdempotencyRecord({ scope, id, phase }: Required<EffectKey>): Sql {
  return sql`scope = ${scope} and id = ${id} and phase = ${phase}`
}
