import { plural } from '../../core/text/plural.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'

const MAX_COUNT = 1_000

/** The tables that hold unfinished work, with the condition on their rows. */
const UNFINISHED: readonly (readonly [noun: string, table: string, where?: string])[] = [
  ['event', 'outbox'],
  ['event', 'outbox_later'],
  ['event', 'outbox_parked'],
  ['event', 'queue_pending'],
  ['event', 'inbox_parked'],
  ['dead letter', 'dead_letter'],
  ['work item', 'work', 'ended_at_ms is null'],
  ['work item', 'work_request'],
  ['schedule', 'work_schedule', 'is_declared = 0'],
  ['two-phase transaction', 'two_phase', 'finished_at_ms is null'],
]

/** Describes the work that would be lost with the store, such as `['3 events', '1000+ work items']`. */
export async function describeUnfinished(tx: Transaction): Promise<string[]> {
  const counts = UNFINISHED.map(
    ([noun, table, where = '1 = 1']) => sql`
      select cast(${noun} as text) as noun, count(*) as found
      from (select 1 from ${tx.store.table(table)} where ${sql.raw(where)} limit ${MAX_COUNT}) as counted`,
  )
  // Count all tables in one statement, and thus one snapshot. Separate queries could miss work that moves
  // from one table to another between them.
  const rows = await tx.query<{ noun: string; found: unknown }>(sql`
    select noun, sum(found) as found
    from (${sql.join(counts, ' union all ')}) as counts
    where found > 0
    group by noun
    order by noun`)
  return rows.map(({ noun, found }) =>
    plural(Number(found) < MAX_COUNT ? Number(found) : `${MAX_COUNT}+`, noun),
  )
}
