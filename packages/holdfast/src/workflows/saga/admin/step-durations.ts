import { sql } from '../../../store/sql/sql.ts'
import type { TransactionBase } from '../../../store/store.ts'

/** Percentiles of step durations, in milliseconds. */
export interface StepMs {
  readonly p50: number
  readonly p95: number
}

/** Measures step durations, including retries. Samples up to 1,000 steps of the last 300 ended sagas. */
export async function readStepMs(tx: Pick<TransactionBase, 'store' | 'query'>): Promise<StepMs | undefined> {
  const { table } = tx.store
  const rows = await tx.query<{ ms: unknown }>(
    sql`select c.settled_at_ms - c.began_at_ms as ms
      from (select incarnation from ${table('saga')} where ended_at_ms is not null order by ended_at_ms desc limit 300) as s
      join ${table('saga_call')} as c on c.incarnation = s.incarnation and c.outcome = 'done'
        and c.kind in ('step', 'transaction', 'two-phase', 'http', 'thrift', 'tcc', 'pivot') limit 1000`,
  )
  // Runners estimate the store's clock, so a short step can seem to end before it began.
  const ms = rows.map((row) => Math.max(0, Number(row.ms))).sort((a, b) => a - b)
  if (ms.length === 0) return undefined
  const at = (quantile: number): number => ms[Math.floor(ms.length * quantile)] as number
  return { p50: at(0.5), p95: at(0.95) }
}
