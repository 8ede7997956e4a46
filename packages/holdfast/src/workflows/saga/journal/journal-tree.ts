import { parseError } from '../../../core/error-record.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { TransactionBase } from '../../../store/store.ts'
import { readCalls } from './call-statements.ts'
import type { JournalTree } from './retry-plan.ts'
import { type CallRow, childOfCall, type SagaState } from './rows.ts'

type Reader = Pick<TransactionBase, 'store' | 'query'>

/** Reads the journals of these sagas and of their descendants. Omits sagas that do not exist. */
export async function readTrees(
  tx: Reader,
  ids: readonly string[],
): Promise<(JournalTree & { readonly reason: string | null })[]> {
  if (ids.length === 0) return []
  const rows = await tx.query<{ id: string; incarnation: unknown; state: SagaState; reason: string | null }>(
    sql`select id, incarnation, state, reason from ${tx.store.table('saga')} where ${tx.store.dialect.isOneOf(sql`id`, 'text', ids)} order by id`,
  )
  const sagas = rows.map((row) => ({ ...row, incarnation: Number(row.incarnation) }))
  const calls = await readCalls(
    tx,
    sagas.map(({ incarnation }) => incarnation),
  )
  const trees = []
  for (const saga of sagas)
    trees.push({ ...saga, ...(await withChildren(tx, saga, calls.get(saga.incarnation) ?? [])) })
  return trees
}

/** Completes a journal that is already in memory. Sends no statement unless the saga has children. */
export async function withChildren(
  tx: Reader,
  saga: Omit<JournalTree, 'calls' | 'children'>,
  calls: readonly CallRow[],
): Promise<JournalTree> {
  const started = calls.filter(({ kind }) => kind === 'child')
  const trees = await readTrees(
    tx,
    started.map((row) => childOfCall(saga, row).id),
  )
  const byIncarnation = new Map(trees.map((tree) => [tree.incarnation, tree]))
  const children = new Map<string, JournalTree | 'unknown'>()
  for (const row of started) {
    const child = byIncarnation.get(childOfCall(saga, row).incarnation)
    if (child === undefined && row.result === NEVER_STARTED && row.outcome === 'refused') continue
    const hasEnded = child !== undefined && ['completed', 'failed', 'cancelled'].includes(child.state)
    children.set(row.step, hasEnded && !('continuedAs' in parseError(child.reason ?? '')) ? child : 'unknown')
  }
  return { ...saga, calls, children }
}

/** The `result` of a refused call whose child was never inserted. */
export const NEVER_STARTED = '"not started"'
