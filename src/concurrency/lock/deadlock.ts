/**
 * Locks that are kept until the commit can deadlock: with each other, or with row locks. Neither the engine nor the
 * database sees the whole cycle. So a transaction that has waited long for a lock looks whether it is blocking
 * somebody itself, and then gives way with DEADLOCK, after which it is retried.
 *
 * Each cycle of kept locks has a transaction that waits for a lower name than it keeps. That one looks first, so
 * that the others can continue. The time grows with each attempt, because the lock's holder may just be slow.
 */
import { asOwnWork } from '../../core/diagnostics/channels.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import type { Clock } from '../../core/time/clock.ts'
import { after } from '../../core/time/timer.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import type { LockEngine } from './engine.ts'
import type { HeldLock } from './held-lock.ts'

/** The default of PostgreSQL's own `deadlock_timeout`. */
const DEADLOCK_TIMEOUT_MS = 1_000
/** From this look on, waiters for lower names and for rows count too. */
const FULL_LOOK = 3

interface Wait {
  /** The name of the lock that the transaction waits for. */
  readonly name: string
  readonly clock: Clock
  readonly scopes: readonly OwnScope[]
  /** Returns the locks that the transaction has released, but keeps. */
  kept(): readonly { readonly lock: HeldLock; readonly engine: LockEngine }[]
}

/** Returns a function that stops watching. */
export function watchForDeadlock(wait: Wait, giveWay: (error: Error) => void): () => void {
  const intervalMs = DEADLOCK_TIMEOUT_MS * (wait.scopes[0]?.attempt ?? 1)
  let isStopped = false
  let alarm = after(wait.clock, intervalMs, () => void look(1))

  async function look(count: number): Promise<void> {
    const isBlocking = await asOwnWork(() => blocksSomebody(wait, count >= FULL_LOOK)).catch(() => false)
    if (isStopped) return
    if (isBlocking) giveWay(new HoldfastError('DEADLOCK', undefined))
    else alarm = after(wait.clock, intervalMs, () => void look(count + 1))
  }

  return () => {
    isStopped = true
    alarm.cancel()
  }
}

async function blocksSomebody({ name, scopes, kept }: Wait, isFull: boolean): Promise<boolean> {
  for (const { lock, engine } of kept())
    if ((isFull || lock.name > name) && (await engine.show(lock.name))?.waiters.length) return true
  for (const tx of isFull ? scopes : []) if (await blocksRowLock(tx)) return true
  return false
}

/** Above read committed, this statement could take the snapshot, which would then be older than the lock. */
async function blocksRowLock(tx: OwnScope): Promise<boolean> {
  if (tx.store.dialect.singleWriter || tx.hasOneSnapshot || tx.busy) return false
  const waiters = await tx.innermost.query(`
    select 1 as found
    from pg_catalog.pg_locks
    where not granted
      and pg_backend_pid() = any(pg_blocking_pids(pid))
    limit 1`)
  return waiters.length > 0
}
