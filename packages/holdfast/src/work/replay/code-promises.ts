/**
 * The promises that a saga's code has received from its calls. They answer the two questions of a saga that has returned: which calls
 * are still open, and which failures have no handler. See docs/design/endings.md.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { CallKind } from '../rows/rows.ts'
import { FloatingRejections } from './floating-rejections.ts'

/** The promise of a call, or a promise that the code has derived from it with `then`, `catch` or `finally`. */
export class CallPromise<T> extends Promise<T> {
  /** The promises of one call share this object. */
  usage: Usage = { isUsed: false }

  /** Wraps the outcome of a call. A failure is not an unhandled rejection, because the saga reports it. */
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

  /** Returns the promise for the code. It causes no unhandled rejection. `signal` is that of the call's branch. */
  handOut<T>(kind: CallKind, step: string, signal: AbortSignal, outcome: Promise<T>): CallPromise<T> {
    if (!WITHOUT_EFFECT.has(kind)) {
      const close = (): void => void this.open.delete(step)
      this.open.add(step)
      outcome.then(close, close)
    }
    return this.#watch(kind, step, signal, outcome)
  }

  /** Like `handOut`, for a call that was refused before it got its number. Its name may be that of an open call. */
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

  /** Returns the waits that `reason` has aborted, if code that nobody awaits would have continued after one of them. */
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
