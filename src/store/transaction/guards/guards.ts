/**
 * A guard lets code outside a transaction, such as `withLock`, prevent its commit. It applies to each transaction
 * that the application opens for writing inside `runGuarded`, or after `enterGuarded` (guard-context.ts).
 */
import type { Statement } from '../../engine/engine.ts'
import type { Store, TransactionOptions } from '../../store.ts'
import type { Guard } from '../guard.ts'
import type { OwnScope } from '../own-scope.ts'
import { guardSources } from './guard-context.ts'

export function isGuarded({ application, isOfCaller, readOnly }: TransactionOptions): boolean {
  return (application === true || isOfCaller === true) && !readOnly
}

/** Returns the guards of a transaction that the caller is about to open. */
export function guardsOf(store: Store, mode: TransactionOptions): Guard<OwnScope>[] | undefined {
  const guards = isGuarded(mode)
    ? guardSources()?.flatMap((source) => source.guard(store, mode) ?? [])
    : undefined
  return guards?.length ? guards : undefined
}

export async function prepareGuards(guards: readonly Guard<OwnScope>[]): Promise<void> {
  for (const guard of guards) await guard.prepare?.()
}

/** Returns the statements that must follow all writes of `tx`. */
export async function checkGuards(tx: OwnScope): Promise<Statement[]> {
  const checks: Statement[] = []
  for (const guard of tx.guards ?? []) checks.push(...(await guard.check(tx)))
  return checks
}

export function explainByGuards(error: unknown, tx: OwnScope | undefined): unknown {
  return tx?.guards?.reduce((explained, guard) => guard.explain(explained), error) ?? error
}
