/** Fills all of Holdfast's tables, whichever exist, with rows that are neither due nor old. */

import { expect } from 'vitest'
import type { FreshHoldfast } from '#support/fresh-holdfast'

export const ROWS = 100_000

const NOW = '(extract(epoch from now()) * 1000)::bigint'
const TOMORROW = `${NOW} + 86400000`
const oneOf = (...values: string[]): string => `(array[${values.join(', ')}])[1 + i % ${values.length}]`

/** These tables describe the database and its configuration, and do not grow with the work. */
export const FIXED = [
  'schema',
  'queue_head',
  'outbox_floor',
  'heartbeat',
  'replica_member',
  'replica_sum',
  'replica_change',
  'two_phase_log',
  'history',
]
const LOG_ID = '(select id from holdfast.holdfast_two_phase_log)'

/** The SQL for a column of row `i`, by `table.column` or by `column`. The rows belong to the worker's own work. */
const VALUES: Readonly<Record<string, string>> = {
  due_at_ms: TOMORROW,
  until_ms: TOMORROW,
  window_ms: '86400000',
  'lease.owner': "'owner ' || i",
  partition_no: 'i % 8',
  retry_requested: '0',
  is_self: '0',
  dead: '0',
  entries: "'[]'",
  'dead_letter.source': "'inbox/billing'",
  'dead_letter.topic': "'orders'",
  'idempotency_record.scope': oneOf(
    "'inbox/billing'",
    "'once'",
    "'participant/default'",
    "'participant/work/barrier'",
  ),
  'inbox_attempt.scope': "'inbox/billing'",
  'outbox_later.name': "'default'",
  'outbox_key_queue.name': "'default'",
  'outbox_key_queue.due_at_ms': `${NOW} + 80000`, // a later retry would count as misdated
  'outbox_parked.name': "'default'",
  'queue_message.topic': "'other ' || i % 10",
  'audit.state': "'finished'",
  'two_phase.log': LOG_ID,
  'two_phase.decision': oneOf("'commit'", "'abort'"),
  'two_phase.finished_at_ms': NOW,
  'two_phase_receipt.log': LOG_ID,
  'two_phase_receipt.participant': "'shop'",
  'replica_record.dead': 'i % 2',
  // A quarter each: sleeping, ended, behind a rate, and waiting for a signal.
  'work.name': oneOf("'reminder'", "'reminder'", "'mail'", "'reminder'"),
  'work.phase': oneOf("'forward'", "'completed'", "'forward'", "'forward'"),
  'work.begun': oneOf('1', '1', '0', '1'),
  'work.due_at_ms': oneOf(TOMORROW, 'null', NOW, 'null'),
  'work.ended_at_ms': oneOf('null', NOW, 'null', 'null'),
  'work.work_key': oneOf('null', 'null', "''", 'null'),
  'work_rate_window.rate_key': "case when i = 1 then e'mail\\n' else 'other ' || i end",
}

/** Changes `VALUES`, so that the first filling has expired. */
const EXPIRED: Readonly<Record<string, string>> = {
  'audit.state': "'done'",
  'idempotency_record.scope': "'once'",
  'two_phase.decision': "'abort'",
  'lease.scope': "'former/members'",
  'lease.owner': "'other ' || i",
  'queue_message.headers': `'{"holdfast-retention":"0,0"}'`,
  'work.phase': "'completed'",
  'work.ended_at_ms': NOW,
}
const EXPIRING =
  'audit idempotency_record inbox_attempt lease queue_message replica_ack replica_conflict work work_call work_rate_window work_signal two_phase'.split(
    ' ',
  )

/** Fills the tables with expired rows, and lets a worker delete them. After a vacuum, new rows reuse their pages. */
export async function turnOver(db: FreshHoldfast): Promise<void> {
  await fillAllTables(db, true)
  await db.hf.worker([]).drain({ timeoutMs: 200_000 })
  for (const table of EXPIRING)
    expect(await db.query(`select from holdfast.holdfast_${table} offset 500 limit 1`), table).toEqual([])
  await db.query("delete from holdfast.holdfast_queue_topic where topic like 'other %'")
}

export async function fillAllTables({ hf, query }: FreshHoldfast, isExpired = false): Promise<void> {
  const given = { ...VALUES, ...(isExpired && EXPIRED) }
  const columns = await query<{ table: string; name: string; type: string; is_required: boolean }>(
    `select substr(table_name, length('holdfast_') + 1) as table, column_name as name, data_type as type,
        is_nullable = 'NO' and column_default is null as is_required
      from information_schema.columns where table_schema = 'holdfast' and is_generated = 'NEVER' and is_identity = 'NO'`,
  )
  for (const table of new Set(columns.map((column) => column.table))) {
    if (isExpired ? !EXPIRING.includes(table) : FIXED.includes(table)) continue
    const values = columns
      .filter((column) => column.table === table)
      .flatMap(({ name, type, is_required }) => {
        const other =
          type === 'text'
            ? "'other ' || i"
            : name.endsWith('_ms')
              ? NOW
              : type === 'smallint'
                ? '0'
                : '1000 + i'
        const value = given[`${table}.${name}`] ?? (is_required ? (VALUES[name] ?? other) : undefined)
        return value === undefined ? [] : [[`"${name}"`, `(${value})::${type}`]]
      })
    const insert = `insert into holdfast.holdfast_${table} (${values.map(([name]) => name)})
      select ${values.map(([, value]) => value)} from generate_series(1, ${isExpired ? ROWS / 4 : ROWS}) as i`.replaceAll(
      NOW,
      isExpired ? '1' : NOW,
    )
    await hf.transaction((tx) => tx.execute(insert), { timeoutMs: 200_000 })
  }
}
