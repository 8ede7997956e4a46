/** A grant of an exclusive lock, and the record of its token. automatic-fence.ts explains why it is recorded. */
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { Store } from '../../store/store.ts'
import { BRIEF_WAIT_MS } from '../../store/transaction/brief-wait.ts'
import type { LockGuard } from '../../store/transaction/guard.ts'
import { guardSources } from '../../store/transaction/guards/guard-context.ts'
import { type EngineToken, type FenceRow, readStatement, recordAloneStatement } from './fence-statements.ts'

export interface Holding extends EngineToken, LockGuard {
  /** The store of the `hf` that the lock belongs to. */
  readonly store: Store
  /** For each store that has the token, its row, and the time of the record on that store's monotonic clock. */
  readonly records: WeakMap<Store, { readonly resource: string; readonly atMs: number }>
  /** The transactions that have since acquired the lock themselves, and check that grant instead. */
  readonly replacedIn: WeakSet<object>
  isHeld(): boolean
  /** Asks the engine whether the lock is still held. */
  confirm(): Promise<boolean>
  /** Throws if no check could show whether the holder may write. */
  assertCheckable(store: Store): void
  /** Throws if the engine reports another holder. If that is from an earlier release, it may not have recorded its token. */
  assertNotReplaced(): Promise<void>
}

/** Returns the locks that the caller holds, in the order in which they must be checked. */
export function heldLocks(): Holding[] {
  return guardSources()?.flatMap(({ lock }) => (lock as Holding | undefined) ?? []) ?? []
}

/**
 * Records the token in a transaction of its own. The result is `stale` if the row has a later holder's token, and `busy`
 * if a transaction has locked the row.
 *
 * A higher token may also come from an engine that has since been recreated. If the engine confirms the lock *after*
 * that token was read, nobody can have had it since the grant, so the holder replaces exactly that row.
 */
export async function recordAlone(
  holding: Holding,
  store: Store,
  timeoutMs: number,
): Promise<'recorded' | 'stale' | 'busy'> {
  const limits = { urgent: true, timeoutMs }
  let replaces: string | undefined
  for (;;) {
    const atMs = store.clock.monotonic()
    let row: FenceRow | undefined
    try {
      const [written] = await store.autocommit<FenceRow>(
        recordAloneStatement(store, holding, replaces),
        limits,
      )
      row = written
        ? { ...written, holder: holding.holder }
        : (await store.autocommit<FenceRow>(readStatement(store, holding), { ...limits, readOnly: true }))[0]
    } catch (error) {
      if (isHoldfastError(error, 'LOCK_TIMEOUT')) return 'busy'
      throw error
    }
    if (row === undefined) return 'busy' // a lock of another namespace has just taken the plain name
    if (row.holder === holding.holder) {
      holding.records.set(store, { resource: row.resource, atMs })
      return 'recorded'
    }
    if (!holding.mayRestart || row.holder === replaces || !(await holding.confirm())) return 'stale'
    replaces = row.holder
  }
}

/** Like `recordAlone`, for a caller that may hold the last connection. If none is free, the result is `busy` too. */
export function recordBriefly(holding: Holding, store: Store): ReturnType<typeof recordAlone> {
  return recordAlone(holding, store, BRIEF_WAIT_MS).catch((error: unknown) =>
    isHoldfastError(error, 'TRANSACTION_TIMEOUT') || isHoldfastError(error, 'COMMIT_UNKNOWN')
      ? 'busy'
      : Promise.reject(error),
  )
}

/** True for SQLite and PGlite, where no other transaction can write while the caller's does. */
export function hasOneWriter({ dialect }: Store): boolean {
  return dialect.singleWriter || dialect.notify === undefined
}
