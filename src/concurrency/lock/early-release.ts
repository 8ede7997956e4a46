/**
 * If a lock is released before its transaction commits, the next holder can read the old rows, and an update is
 * lost. `fence` prevents that, because its row stays locked until the commit.
 *
 * Holdfast only warns, because the lock may guard something else, such as a file. Holding the lock until the commit
 * would block a transaction that takes it twice.
 */
import type { Log } from '../../core/diagnostics/log.ts'
import { unfencedHolders } from '../../primitives/fence/fence.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'
import type { KeptLock } from './renewal.ts'

const warned = new WeakSet<Log>()

/** Warns, once per log, if the requested lock is released without a fence while the caller's transaction is open. */
export function warnOfEarlyRelease(
  request: Promise<KeptLock | undefined>,
  log: Log,
): Promise<KeptLock | undefined> {
  const transactions = enclosingScopes()
  if (transactions.length === 0) return request
  return request.then((lock) => {
    if (lock?.mode !== 'exclusive' || !lock.isHeld()) return lock
    unfencedHolders.add(lock.holder)
    lock.onNoLongerHeld = (isReleased) => {
      const isUnfenced = unfencedHolders.delete(lock.holder)
      const isEarly = isReleased && transactions.some(({ hasEnded }) => !hasEnded)
      if (!isUnfenced || !isEarly || warned.has(log)) return
      warned.add(log)
      log.warn(
        'a lock was released before its transaction committed, so the next holder can read outdated rows; ' +
          'if it protects rows, use a row lock, call fence() before the first read, or acquire it outside the transaction',
        { lock: lock.name },
      )
    }
    return lock
  })
}
