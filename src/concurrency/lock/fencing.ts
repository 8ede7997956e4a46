/** Connects a grant of an exclusive lock to the automatic fence of the writes that it protects. */
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { backoffMs } from '../../core/time/backoff.ts'
import { within } from '../../core/time/timer.ts'
import { AutomaticFence, olderSnapshot } from '../../primitives/fence/automatic-fence.ts'
import { noteFencedRow } from '../../primitives/fence/fence.ts'
import { FENCE_RETENTION_MS } from '../../primitives/fence/fence-statements.ts'
import { type Holding, heldLocks, recordAlone } from '../../primitives/fence/holding.ts'
import { fenceTransaction, libraryGuard, storeOf } from '../../primitives/fence/library-fence.ts'
import { isSameDatabase } from '../../store/orm/engine-of.ts'
import type { Store } from '../../store/store.ts'
import type { LibraryGuard, LibraryTransaction } from '../../store/transaction/guard.ts'
import { type GuardSource, hasLocks, runGuarded } from '../../store/transaction/guards/guard-context.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import { URGENT } from '../../store/transaction/transaction-options.ts'
import type { LockEngine, LockGrant } from './engine.ts'
import type { HeldLock } from './held-lock.ts'

/** If the engine does not say in this time who holds the lock, the fence alone decides. */
const ASK_TIMEOUT_MS = 1_000
/** Even `tryAcquire` waits this long for a former holder to finish its commit. */
const RECORD_WAIT_MIN_MS = 1_000

/** The members of `KeptLock` that this file needs. */
export interface GrantedLock extends HeldLock, Pick<LockGrant, 'recordedAs'> {
  readonly isReleased: boolean
  keep(): () => Promise<void>
  stopKeeping(): void
  confirm(): Promise<boolean>
}

export class Fencing implements Holding {
  readonly resource: string
  readonly token: bigint
  readonly holder: string
  readonly engine: string
  readonly namespace: string
  readonly mayRestart: boolean
  readonly store: Store
  readonly records: Holding['records'] = new WeakMap()
  readonly replacedIn = new WeakSet<object>()
  readonly #engine: LockEngine
  readonly #lock: GrantedLock
  /** Set if the holder must not write in any further transaction. */
  #refusal: (() => Error) | undefined
  #isRequestedAgain = false

  constructor(engine: LockEngine, store: Store, lock: GrantedLock) {
    this.resource = lock.name
    this.token = lock.token
    this.holder = lock.holder
    this.engine = engine.name
    this.namespace = engine.namespace ?? ''
    this.mayRestart = engine.mayRestartTokens === true
    this.store = store
    this.#engine = engine
    this.#lock = lock
    if (lock.recordedAs !== undefined)
      this.records.set(store, { resource: lock.recordedAs, atMs: store.clock.monotonic() })
  }

  /**
   * Records the token, unless the grant has done that. Returns false if a former holder's transaction keeps the row locked
   * for `waitTimeoutMs`. A stale token is left to the checks, because the lock may protect something else.
   */
  async record(
    waitTimeoutMs: number,
    signal: AbortSignal | undefined,
    onOutage: (error: unknown) => void,
  ): Promise<boolean> {
    const { clock } = this.store
    const endMs = clock.monotonic() + Math.max(waitTimeoutMs, RECORD_WAIT_MIN_MS)
    for (let attempt = 1; !this.records.has(this.store); attempt++) {
      try {
        if ((await recordAlone(this, this.store, URGENT.timeoutMs)) !== 'busy') break
        if (clock.monotonic() >= endMs) return false
      } catch (error) {
        if (!isOutage(error) || clock.monotonic() >= endMs) throw error
        if (attempt === 1) onOutage(error)
      }
      await clock.sleep(backoffMs(attempt, { initialDelayMs: 10, maxDelayMs: 250 }, clock), signal)
    }
    return true
  }

  /** Returns the guard of the holder's writes. */
  sourceUntil(hasEnded: () => boolean): GuardSource {
    return {
      name: `${this.resource}\0${this.engine}\0${this.namespace}`,
      lock: this,
      guard: (store) => new AutomaticFence(this, store),
      get hasEnded() {
        return hasEnded()
      },
    }
  }

  /**
   * Fences each write that is begun while `work` runs. If `work` is cut short, its branches may still be running, as after a
   * rejection of `Promise.all`. They stay fenced, until one of them asks for the lock itself.
   */
  async run<T>(work: () => T | PromiseLike<T>): Promise<T> {
    let state: 'running' | 'returned' | 'cut short' = 'running'
    const hasEnded = () => state === 'returned' || (state === 'cut short' && this.#isRequestedAgain)
    try {
      const value = await runGuarded(this.sourceUntil(hasEnded), async () => work())
      state = this.isHeld() || this.#lock.isReleased ? 'returned' : 'cut short'
      return value
    } catch (error) {
      state = 'cut short'
      throw error
    }
  }

  /** Notes that work which the holder has started asks for the lock itself, and so does not rely on this grant. */
  noteRequest(willWait: boolean): void {
    this.#isRequestedAgain ||= willWait || !this.isHeld()
    if (willWait) this.#lock.stopKeeping()
  }

  /** True if `tx` is on the lock's store. `join` then records the token, if necessary through `tx`, which may hold the last connection. */
  isOnStore(tx: OwnScope | LibraryTransaction): boolean {
    return 'checks' in tx ? storeOf(tx, this) === this.store : isSameDatabase(tx.store, this.store)
  }

  /** Fences a transaction that was already open when the lock was acquired. */
  async join(tx: OwnScope | LibraryTransaction): Promise<void> {
    for (const earlier of heldWithName(this.#engine, this.resource))
      if (earlier.holder !== this.holder) earlier.replacedIn.add(tx)
    if ('checks' in tx) return fenceTransaction(tx, this, true)
    if (tx.hasSnapshot) throw olderSnapshot(this.resource)
    const fence = new AutomaticFence(this, tx.store, true)
    tx.guards ??= []
    tx.guards.push(fence)
    await fence.prepare()
    if (fence.locksRow) noteFencedRow(tx, this)
    await fence.begin(tx).catch((error: unknown) => Promise.reject(fence.explain(error)))
  }

  /** Returns a copy that refuses each write outside `transactions`, which this grant already fences. */
  onlyIn(transactions: readonly LibraryTransaction[]): Fencing {
    const copy = new Fencing(this.#engine, this.store, this.#lock)
    copy.#refusal = () =>
      new HoldfastError('CONFIG_INVALID', {
        subject: `the lock "${this.resource}"`,
        problems: [
          'it was acquired again while a transaction without a callback kept it, so this write could overwrite the changes of that ' +
            'transaction; write through that transaction, or begin it inside outside() if it belongs to a parallel task',
        ],
      })
    for (const { fenced } of transactions) fenced.add(copy)
    return copy
  }

  guardLibrary(): LibraryGuard {
    return libraryGuard(this)
  }

  keep(): () => Promise<void> {
    return this.#lock.keep()
  }

  isHeld(): boolean {
    return this.#lock.isHeld()
  }

  confirm(): Promise<boolean> {
    return this.#lock.confirm()
  }

  /** A lock that has merely expired can still be checked, until the row of a later holder may have expired too. */
  assertCheckable(store: Store): void {
    const lock = this.#lock
    if (this.#refusal !== undefined) throw this.#refusal()
    if (lock.isHeld()) return
    const unconfirmedMs = Math.min(
      this.#engine.clock.monotonic() - lock.usableUntilMs,
      store.clock.monotonic() - (this.records.get(store)?.atMs ?? Number.NEGATIVE_INFINITY),
    )
    if (unconfirmedMs > FENCE_RETENTION_MS / 2) throw lock.signal.reason
  }

  async assertNotReplaced(): Promise<void> {
    const { resource, holder, token: presented } = this
    const asked = within(this.#engine.clock, ASK_TIMEOUT_MS, this.#engine.show(resource))
    const next = (await asked.catch(() => undefined))?.holders.find((one) => one.holder !== holder)
    if (next !== undefined)
      throw new HoldfastError('STALE_FENCE', { resource, presented, current: next.token })
  }
}

/** Returns the caller's grants of this lock. */
export function heldWithName(engine: LockEngine, name: string): Fencing[] {
  if (!hasLocks()) return []
  return (heldLocks() as Fencing[]).filter(
    (held) =>
      held.resource === name && held.engine === engine.name && held.namespace === (engine.namespace ?? ''),
  )
}

function isOutage(error: unknown): boolean {
  return (
    isHoldfastError(error) &&
    ['STORE_UNAVAILABLE', 'COMMIT_UNKNOWN', 'TRANSACTION_TIMEOUT', 'LOCK_ENGINE_UNAVAILABLE'].includes(
      error.code,
    )
  )
}
