/** Connects an exclusive lock to the automatic fence of the transactions that it protects. */
import { HoldfastError } from '../../core/errors/errors.ts'
import { within } from '../../core/time/timer.ts'
import { AutomaticFence, type Holding } from '../../primitives/fence/automatic-fence.ts'
import { FENCE_RETENTION_MS } from '../../primitives/fence/fence-statements.ts'
import {
  checkTablesOnce,
  joinLibraryTransaction,
  libraryGuard,
} from '../../primitives/fence/library-fence.ts'
import type { Store } from '../../store/store.ts'
import type { LibraryTransaction } from '../../store/transaction/guard.ts'
import { runGuarded } from '../../store/transaction/guards.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import type { LockEngine } from './engine.ts'
import type { HeldLock } from './held-lock.ts'

/** If the engine does not say in this time who holds the lock, the fence alone decides. */
const ASK_TIMEOUT_MS = 1_000

export interface FencingPlace {
  readonly engine: LockEngine
  readonly store: Store | undefined
}

export class Fencing implements Holding {
  readonly resource: string
  readonly token: bigint
  readonly holder: string
  readonly engine: string
  isWaived = false
  readonly #engine: LockEngine
  readonly #lock: HeldLock
  /** The store of the `hf` that the locks belong to. Its library's own transactions are fenced too. */
  readonly #store: Store | undefined
  #recordedAtMs: WeakMap<Store, number> | undefined

  constructor({ engine, store }: FencingPlace, lock: HeldLock) {
    this.#store = store
    this.resource = lock.name
    this.token = lock.token
    this.holder = lock.holder
    this.engine = engine.name
    this.#engine = engine
    this.#lock = lock
  }

  get recordedAtMs(): WeakMap<Store, number> {
    this.#recordedAtMs ??= new WeakMap()
    return this.#recordedAtMs
  }

  /** Fences each transaction that is opened while `work` runs. */
  async run<T>(work: () => T | PromiseLike<T>): Promise<T> {
    const checked = checkTablesOnce(this.#store)
    if (checked !== undefined) await checked
    const source = {
      name: this.resource,
      hasEnded: false,
      guard: (store: Store) => new AutomaticFence(this, store),
      lossOf: () => (this.#lock.isHeld() ? undefined : (this.#lock.signal.reason as Error)),
      guardLibrary: () => this.#store && libraryGuard(this, this.#store),
    }
    try {
      return await runGuarded(source, async () => work())
    } finally {
      source.hasEnded = true
    }
  }

  /** Fences a transaction that was already open when the lock was acquired. */
  async join(tx: OwnScope | LibraryTransaction): Promise<void> {
    if ('checks' in tx) return this.#store && joinLibraryTransaction(tx, this, this.#store)
    const fence = new AutomaticFence(this, tx.store)
    tx.guards ??= []
    tx.guards.push(fence)
    return fence.join(tx)
  }

  /**
   * A lock that has merely expired does not cause a failure, because a long transaction on SQLite blocks its own
   * renewals. The fence decides then, unless the row of a later holder may have expired too.
   */
  async assertNotReplaced(store: Store): Promise<void> {
    const [engine, lock] = [this.#engine, this.#lock]
    if (lock.isHeld()) return
    const unconfirmedMs = Math.min(
      engine.clock.monotonic() - lock.usableUntilMs,
      store.clock.monotonic() - (this.recordedAtMs.get(store) ?? Number.NEGATIVE_INFINITY),
    )
    if (unconfirmedMs > FENCE_RETENTION_MS / 2) throw lock.signal.reason
    const now = await within(engine.clock, ASK_TIMEOUT_MS, engine.show(lock.name)).catch(() => undefined)
    const next = now?.holders.find(({ holder }) => holder !== lock.holder)
    if (next !== undefined)
      throw new HoldfastError('STALE_FENCE', {
        resource: lock.name,
        presented: lock.token,
        current: next.token,
      })
  }
}
