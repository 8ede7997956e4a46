/**
 * A guard lets code outside a transaction, such as `withLock`, prevent its commit. It applies to each transaction
 * that the application opens for writing inside `runGuarded`.
 */
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import type { Engine, Statement } from '../engine/engine.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import type { Store, TransactionOptions } from '../store.ts'
import type { Guard, LibraryGuard } from './guard.ts'
import type { OwnScope } from './own-scope.ts'

export interface GuardSource {
  /** Guards run in the order of their names, so that they cannot deadlock. */
  readonly name: string
  /** True once it guards no new transactions. */
  readonly hasEnded: boolean
  guard(store: Store, mode: TransactionOptions): Guard<OwnScope> | undefined
  guardLibrary(): LibraryGuard | undefined
  /** Returns an error if the caller is known to have lost its right to write. */
  lossOf?(): Error | undefined
}

const sources = sharedByCopies('guards', () => new AsyncVariable<readonly GuardSource[]>())

export function runGuarded<T>(source: GuardSource, work: () => T): T {
  return sources.run([...(guardSources() ?? []), source], work)
}

/** Returns undefined if the caller is not inside `runGuarded`. */
export function guardSources(): GuardSource[] | undefined {
  const running = sources.get()?.filter(({ hasEnded }) => !hasEnded)
  return running?.sort((a, b) => (a.name < b.name ? -1 : Number(a.name > b.name)))
}

/** A single statement cannot be guarded, but it need not be sent after a loss. */
export function knownLoss(): Error | undefined {
  return sources
    .get()
    ?.reduce<Error | undefined>((loss, one) => loss ?? (one.hasEnded ? undefined : one.lossOf?.()), undefined)
}

/** Returns the guards of a transaction that the caller is about to open. */
export function guardsOf(store: Store, mode: TransactionOptions): Guard<OwnScope>[] | undefined {
  const isGuarded = (mode.application || mode.isOfCaller) && !mode.readOnly
  const guards = isGuarded ? guardSources()?.flatMap((source) => source.guard(store, mode) ?? []) : undefined
  return guards?.length ? guards : undefined
}

export async function prepareGuards(guards: readonly Guard<OwnScope>[], { library }: Engine): Promise<void> {
  for (const guard of guards) await guard.prepare(library === undefined || library.opener === 'holdfast')
}

/** Returns the statements that must follow all writes of `tx`. */
export async function checkGuards(tx: OwnScope): Promise<Statement[]> {
  const checks: Statement[] = []
  for (const guard of tx.guards ?? []) checks.push(...[(await guard.check(tx)) ?? []].flat())
  return checks
}

export function explainByGuards(error: unknown, tx: OwnScope | undefined): unknown {
  return tx?.guards?.reduce((explained, guard) => guard.explain(explained), error) ?? error
}
