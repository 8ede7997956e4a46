/**
 * Tracks the promises that a saga's code has received from its calls. When the saga's function returns, they
 * show which calls are still open, and which failures the code has not handled. See docs/design/endings.md.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { CallKind } from '../rows/rows.ts'
import { FloatingRejections } from './floating-rejections.ts'

/**
 * The promise of a call, or a promise that the code has derived from it with `then`, `catch` or `finally`.
 */
export class CallPromise<T> extends Promise<T> {
  /** The promise of a call and all promises derived from it share this object. */
  usage: Usage = { isUsed: false }

  /**
   * Wraps the outcome of a call. If it fails, Node reports no unhandled rejection, because the saga itself
   * fails with errors that its code has not handled.
   */
  static of<T>(outcome: Promise<T>): CallPromise<T> {
    const promise = new CallPromise<T>((resolve, reject) => outcome.then(resolve, reject))
    Promise.prototype.then.call(promise, undefined, () => {})
    return promise
  }

  // biome-ignore lint/suspicious/noThenProperty: overriding `then` is the only way to detect `await`
  override then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    const { usage } = this
    usage.isUsed = true
    usage.onUse?.()
    return Object.assign(super.then(fulfilled, rejected), { usage })
  }
}

/** The code *uses* a promise if it awaits the promise, or attaches a handler to it. */
export interface Usage {
  isUsed: boolean
  onUse?: () => void
}

interface Failure {
  readonly step: string
  readonly error: unknown
  readonly usage: Usage
}

/** These calls have no effect of their own, so a saga that returns can abort them. */
const WITHOUT_EFFECT: ReadonlySet<CallKind> = new Set(['sleep', 'receive', 'all', 'race'])

export class CodePromises {
  /** The names of the steps, messages and children whose outcome the code has not received. */
  readonly open = new Set<string>()
  readonly #failures: Failure[] = []
  readonly #abortedWaits: Failure[] = []
  readonly #floating = new FloatingRejections()

  /**
   * Returns the promise that the saga's code gets for a call, and tracks it. The promise causes no unhandled
   * rejection. `signal` is the abort signal of the call's branch.
   */
  handOut<T>(kind: CallKind, step: string, signal: AbortSignal, outcome: Promise<T>): CallPromise<T> {
    if (!WITHOUT_EFFECT.has(kind)) {
      const close = (): void => void this.open.delete(step)
      this.open.add(step)
      outcome.then(close, close)
    }
    return this.#watch(kind, step, signal, outcome)
  }

  /**
   * Like `handOut`, for an invalid call that fails at once. It leaves `open` alone, because a valid call with
   * the same name may be open.
   */
  handOutInvalid(kind: CallKind, step: string, signal: AbortSignal, error: unknown): CallPromise<never> {
    return this.#watch(kind, step, signal, Promise.reject(error))
  }

  #watch<T>(kind: CallKind, step: string, signal: AbortSignal, outcome: Promise<T>): CallPromise<T> {
    outcome.catch((error: unknown) => {
      this.#floating.watch(error)
      const isWait = kind === 'sleep' || kind === 'receive'
      const isAbort = signal.aborted && error === signal.reason
      const failure = { step, error, usage: promise.usage }
      if (isWait && isAbort) this.#abortedWaits.push(failure)
      else if (!isWait && !isAbort) this.#failures.push(failure)
    })
    const promise = CallPromise.of(outcome)
    return promise
  }

  /** Returns the first failure that has no handler. */
  async unhandledFailure(): Promise<{ readonly error: unknown } | undefined> {
    if (this.#failures.length > 0) await nextTurn()
    const floating = new Set(this.#floating.unhandled.values())
    return this.#failures.find(({ usage, error }) => !usage.isUsed || floating.has(error))
  }

  /**
   * Returns the names of the sleeps and receives that `reason` has aborted, if that abort has caused an
   * unhandled rejection. That shows that code was meant to continue after one of them, although the saga did
   * not await that code.
   */
  async droppedWaits(reason: unknown): Promise<string[]> {
    const waits = this.#abortedWaits.filter(({ error }) => error === reason)
    if (waits.length > 0) await nextTurn()
    const isDropped = new Set(this.#floating.unhandled.values()).has(reason)
    return isDropped ? waits.map(({ step }) => step) : []
  }

  stop(): void {
    this.#floating.stop()
  }
}
