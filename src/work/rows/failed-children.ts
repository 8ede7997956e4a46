/**
 * While a saga runs, the failure of a child is the saga's business. Once the saga has completed, only an operator
 * can still get that work done. The child then gets a `cause`, like any failed item, so that it is reported and can be retried.
 */
import { parseError } from '../../core/error-record.ts'
import { unindexed } from '../../store/sql/planner.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { columns } from './columns.ts'
import { type CallRow, childOf, NEVER_STARTED, STAGE, type WorkRow } from './rows.ts'

/** Returns the ids of the children that may have failed. A job that the saga has compensated cannot continue. */
export function failedChildrenOf(parent: WorkRow, calls: Iterable<CallRow>): string[] {
  return [...calls]
    .filter(({ kind, outcome, stage }) => kind === 'child' && outcome !== 'done' && stage === STAGE.settled)
    .filter(({ result }) => result !== NEVER_STARTED)
    .map(({ step }) => childOf(parent, step).id)
}

/** Stores the causes of those of the children that have failed without a refusal, unless their parent still has a say. */
export async function reportFailedChildren(tx: Transaction, ids: readonly string[]): Promise<void> {
  const { table, dialect } = tx.store
  const isChosen = sql`${dialect.isOneOf(sql`s.id`, 'text', ids)} and ${unindexed(sql`s.phase = 'failed'`)}`
  const phaseOfParent = sql`
    select p.phase
    from ${table('work')} as p
    where p.id = s.parent_id
      and p.incarnation = s.parent_incarnation`
  const failed = await tx.query<{ id: string; reason: string | null }>(sql`
    select id, reason
    from ${table('work')} as s
    where ${isChosen}
      and is_erased = 0
      and coalesce((${phaseOfParent}), 'completed') = 'completed'`)
  const causes = failed.map(({ id, reason }) => [id, parseError(reason ?? '').group ?? null])
  if (causes.length === 0) return
  await tx.execute(sql`
    update ${table('work')} as s
    set cause = g.cause
    from ${dialect.rowsAs('g', columns('id cause'), causes)}
    where s.id = g.id
      and ${isChosen}`)
}

/** Undoes `reportFailedChildren`, because the completed parent runs again or compensates. */
export function withdrawFailedChildren(tx: Transaction, parentId: string): Promise<number> {
  return tx.execute(sql`
    update ${tx.store.table('work')}
    set cause = null
    where parent_id = ${parentId}
      and parent_id > ''
      and ${unindexed(sql`phase = 'failed' and cause is not null`)}`)
}
