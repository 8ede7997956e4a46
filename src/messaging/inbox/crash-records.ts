/**
 * Detects messages that crash their process. Without this, the broker would redeliver such a message forever,
 * and it would crash one process after another.
 *
 * - A consumer opens a session when it starts to read a partition, and closes it when it stops (sessions.ts).
 *   If the next consumer finds it open, its predecessor has crashed. The first messages that
 *   it receives are then suspects, because they may have been in flight during the crash.
 * - Before the handler runs for a suspect, the attempt is recorded in `inbox_attempt`. The row is deleted
 *   when the attempt ends, however it ends.
 * - A leftover row does not prove that its message caused the crash, because a deploy or another message may
 *   have killed the process. Such suspects are therefore run one at a time, and only crashes during those
 *   runs count as attempts.
 */

import type { IdempotencyRecordKey } from '../../primitives/idempotency/record-key.ts'
import type { LeaseRef } from '../../primitives/lease/lease.ts'
import type { Expiry } from '../../primitives/worker/expiry.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'

/** Checks that the store accepts writes, with a no-op update of the partition's row in `inbox_session`. */
export async function touchSession(tx: Transaction, { scope, name }: LeaseRef): Promise<void> {
  await tx.execute(sql`
    update ${tx.store.table('inbox_session')}
    set owner = owner
    where scope = ${scope}
      and partition_no = ${Number(name)}`)
}

const COLUMNS = [
  { name: 'scope', type: 'text' },
  { name: 'id', type: 'text' },
  { name: 'phase', type: 'text' },
  { name: 'attempts', type: 'integer' },
  { name: 'started_at_ms', type: 'bigint' },
] as const

/**
 * Records that the handler is about to start on a message, and returns how many of its attempts have started
 * without ending. If an earlier attempt never ended, returns undefined instead, unless the message is being
 * run with no other handler.
 */
export async function countStart(
  tx: Transaction,
  record: Required<IdempotencyRecordKey>,
  isAlone: boolean,
): Promise<number | undefined> {
  const table = tx.store.table('inbox_attempt')
  const nowMs = tx.store.clock.now()
  const row = [record.scope, record.id, record.phase, 1, nowMs]
  if (
    (await tx.execute(
      tx.store.dialect.insertRows(table, COLUMNS, [row], { skipExisting: '(scope, id, phase)' }),
    )) === 1
  )
    return 1
  if (!isAlone) return undefined
  const [counted] = await tx.query<{ attempts: number }>(sql`
    update ${table}
    set attempts = attempts + 1, started_at_ms = ${nowMs}
    where ${matchesIdempotencyRecord(record)}
    returning attempts`)
  return Number(counted?.attempts ?? 1)
}

/** Call this in the transaction that handles the message or stores its dead letter. */
export async function deleteAttempts(tx: Transaction, record: Required<IdempotencyRecordKey>): Promise<void> {
  await tx.execute(
    sql`delete from ${tx.store.table('inbox_attempt')} where ${matchesIdempotencyRecord(record)}`,
  )
}

/** Attempt counters are left behind if the broker loses a message. */
export const attemptExpiry: Expiry = {
  table: 'inbox_attempt',
  key: 'scope, id, phase',
  order: 'started_at_ms',
  afterMs: 7 * 86_400_000,
}

function matchesIdempotencyRecord({ scope, id, phase }: Required<IdempotencyRecordKey>): Sql {
  return sql`scope = ${scope} and id = ${id} and phase = ${phase}`
}
