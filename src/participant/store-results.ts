import { type Sql, sql } from '../store/sql/sql.ts'
import type { Transaction } from '../store/store.ts'

interface StepResult {
  readonly scope: string
  readonly id: string
  readonly phase: string
  /** The result as JSON. */
  readonly text: string
}

/**
 * A `beforeCommit` hook that writes results into their step rows. The writes can wait until the commit,
 * because other transactions cannot see the rows yet. The returned statements are sent together with COMMIT.
 */
export async function storeResults(tx: Transaction, results: readonly StepResult[]): Promise<Sql[]> {
  return results.map(
    ({ scope, id, phase, text }) =>
      sql`
        update ${tx.store.table('idempotency_record')}
        set result = ${text}
        where scope = ${scope}
          and id = ${id}
          and phase = ${phase}`,
  )
}
