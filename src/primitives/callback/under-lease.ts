/**
 * Keeps a long transaction on SQLite from causing endless retries of work that runs under a lease: handlers,
 * jobs, steps and compensations.
 *
 * A transaction holds the only write lock, so nothing can renew the lease until it ends. Losing a lease does
 * not use up an attempt, so work with a long transaction would be rerun forever. To prevent that, an attempt
 * fails if its transaction *starves* the lease by blocking its renewal:
 *
 * 1. A transaction that Holdfast opens for a callback would be rolled back anyway when the lease is lost. So
 *    it times out shortly before that, while the failure can still be recorded. This also saves the lease for
 *    the other work that runs under it.
 * 2. Other transactions may still commit: `hf.transaction` has its own timeout, and no timer fires between
 *    synchronous statements. In that case, the lease is lost. If the same attempt then starts again in this
 *    process, it fails without running. The exception is a transaction that committed together with an
 *    idempotency record or a journal row, because the next attempt skips it.
 *
 * The allowed duration is measured from when the transaction acquires the write lock, and is at least half of
 * `ttlMs`. An attempt therefore never fails just because it waited for another transaction, or because the
 * lease was about to expire.
 */
import { STARVED_LEASE } from '../../core/errors/error-table.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { after } from '../../core/time/timer.ts'
import { isSameDatabase } from '../../store/orm/engine-of.ts'
import type { Store } from '../../store/store.ts'
import { type WatchedTransaction, watchingLocks } from '../../store/transaction/lock-watch.ts'
import type { HeldLease } from '../lease/held-lease.ts'
import type { Evidence } from './blame.ts'

export interface LeasedAttempt {
  readonly store: Store
  readonly lease: HeldLease | undefined
  /**
   * Identifies the work and the number of its attempt. It is called only if a transaction has blocked the
   * renewal of a lease.
   */
  key(): string
  readonly evidence?: Evidence
}

/** The share of `ttlMs` that is left for recording a failure. */
const RECORDING_SHARE = 0.05
/**
 * How long this process remembers an attempt that has blocked the renewal of its lease. It may never start
 * here again, because it has succeeded or another process has taken over.
 */
const REMEMBERED_MS = 3_600_000

interface Starvation {
  readonly error: HoldfastError
  /**
   * False if the lease was renewed in time after all, in which case the attempt's actual outcome was
   * recorded.
   */
  hasLostLease(): boolean
}

const starvations = new WeakMap<Store, Map<string, Starvation>>()

/**
 * Runs one attempt.
 * @throws TRANSACTION_TIMEOUT in case 1 at the top of this file, and LEASE_LOST in case 2
 */
export function underLease<T>(attempt: LeasedAttempt, run: () => Promise<T>): Promise<T> {
  const { store, lease } = attempt
  if (!store.dialect.singleWriter || lease === undefined) return run()
  const ofStore = starvations.get(store)
  if (ofStore?.size) {
    const earlier = ofStore.get(attempt.key())
    ofStore.delete(attempt.key())
    if (earlier?.hasLostLease()) {
      Object.assign(attempt.evidence ?? {}, { hasBegun: true, connection: { lost: undefined } })
      return Promise.reject(earlier.error)
    }
  }
  return watchingLocks((transaction) => watch(attempt, lease, transaction), run)
}

function watch(attempt: LeasedAttempt, lease: HeldLease, transaction: WatchedTransaction): void {
  const { store, options, deadline, writeLock } = transaction
  if (!isSameDatabase(store, attempt.store)) return
  const { clock } = attempt.store
  const { ttlMs } = lease
  writeLock.whenTaken(() => {
    const takenAtMs = clock.monotonic()
    const leftMs = lease.usableUntilMs - takenAtMs - ttlMs * RECORDING_SHARE
    const timeoutMs = Math.floor(Math.max(ttlMs / 2, leftMs))
    let hasTimedOut = false
    const timeOut = (): void => {
      hasTimedOut = true
      deadline.fire(new HoldfastError('TRANSACTION_TIMEOUT', { timeoutMs, leaseTtlMs: ttlMs }))
    }
    const endsWithLease = options.isSupervised && options.signal !== undefined
    const alarm = endsWithLease ? after(clock, timeoutMs, timeOut) : undefined
    return (hasCommitted) => {
      alarm?.cancel()
      const heldMs = Math.round(clock.monotonic() - takenAtMs)
      const isSkippedNextTime = hasCommitted && (options.isSupervised || options.isRecorded)
      if (isSkippedNextTime || !(hasTimedOut || heldMs >= timeoutMs)) return
      const { scope, name, epoch } = lease
      const reason = `a transaction of this attempt ran for ${heldMs} ms${hasCommitted ? ' and committed' : ''}; ${STARVED_LEASE}`
      remember(
        attempt,
        lease,
        new HoldfastError('LEASE_LOST', { scope, name, epoch, reason }, { outcome: 'unknown' }),
      )
    }
  })
}

function remember({ store, key }: LeasedAttempt, lease: HeldLease, error: HoldfastError): void {
  const ofStore = starvations.get(store) ?? new Map<string, Starvation>()
  const id = key()
  const { usableUntilMs } = lease
  const hasLostLease = () => !lease.isHeld() && lease.usableUntilMs === usableUntilMs
  starvations.set(store, ofStore.set(id, { error, hasLostLease }))
  after(store.clock, REMEMBERED_MS, () => ofStore.delete(id), { idle: true })
}
