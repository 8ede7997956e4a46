import { HoldfastError } from '../../core/errors/errors.ts'
import { type LinkedSignal, linkSignals } from '../../core/time/abort.ts'
import type { LockMode } from './engine.ts'
import type { Fencing } from './fencing.ts'
import type { HeldLock } from './held-lock.ts'
import { type KeptLock, RELEASED } from './renewal.ts'

/** The lock of a caller inside a transaction. To the caller, it ends with `release`, like any lock. See until-commit.ts. */
export class LockUse implements HeldLock {
  readonly name: string
  readonly mode: LockMode
  readonly holder: string
  readonly token: bigint
  readonly ttlMs: number
  readonly fencing: Fencing | undefined
  isReleased = false
  /** Called when the lock is lost, or when this use has ended. */
  onEnded: (() => void) | undefined
  readonly #lock: KeptLock
  readonly #leave: () => Promise<boolean>
  readonly #ended: LinkedSignal
  #releasing: Promise<boolean> | undefined

  constructor(lock: KeptLock, mode: LockMode, fencing: Fencing | undefined, leave: () => Promise<boolean>) {
    this.name = lock.name
    this.mode = mode
    this.holder = lock.holder
    this.token = lock.token
    this.ttlMs = lock.ttlMs
    this.#lock = lock
    this.fencing = fencing
    this.#leave = leave
    this.#ended = linkSignals(lock.signal)
    this.#ended.signal.addEventListener('abort', () => this.#releasing === undefined && this.onEnded?.())
  }

  get signal(): AbortSignal {
    return this.#ended.signal
  }

  get usableUntilMs(): number {
    return this.#lock.usableUntilMs
  }

  isHeld(): boolean {
    return this.#releasing === undefined && this.#lock.isHeld()
  }

  end(reason: string): void {
    this.#lock.end(reason)
  }

  release(): Promise<boolean> {
    this.isReleased = true
    if (this.#releasing !== undefined) return this.#releasing
    const wasHeld = this.isHeld()
    this.#releasing = this.#leave()
      .then((existed) => wasHeld && existed)
      .finally(() => this.onEnded?.())
    this.#ended.abort(
      new HoldfastError('LOCK_LOST', { name: this.name, token: this.token, reason: RELEASED }),
    )
    return this.#releasing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release().then(
      () => {},
      () => this.#lock[Symbol.asyncDispose](), // logs the same failure
    )
  }
}
