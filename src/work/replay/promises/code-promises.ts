/**
 * Tracks the promises that a saga's code has received from its calls. When the saga's function returns, they
 * show which calls are still open, and which failures the code has not handled. See docs/design/sagas.md.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { CallKind } from '../../rows/rows.ts'
import { FloatingRejections } from './floating-rejections.ts'
import { callingRacer, enterRace, isIgnoredLoser, type RaceMember, type Racer } from './race-losers.ts'

/**
 * The promise of a call, or a promise that the code has derived from it with `then`, `catch` or `finally`.
 */
export class CallPromise<T> extends Promise<T> {
  /** The promise of a call and all promises derived from it share this object. */
  usage: Usage = { isUsed: false, isWait: false, handlers: 0 }
  /** The number of handlers between the call and this promise. */
  depth = 0
  /** Set between the two steps in which `Promise.race` or `Promise.any` takes this promise. */
  racedBy: Racer | undefined

  /**
   * Wraps the outcome of a call. If it fails, Node reports no unhandled rejection, because the saga itself
   * fails with errors that its code has not handled.
   */
  static of<T>(outcome: Promise<T>, usage: Usage): CallPromise<T> {
    const promise = new CallPromise<T>((resolve, reject) => outcome.then(resolve, reject))
    Promise.prototype.then.call(promise, undefined, () => {})
    return Object.assign(promise, { usage })
  }

  /**
   * `Promise.race` reads this property before it calls `then`. If the answer is `Promise`, it passes the same
   * function to the `then` of all its members, which shows who takes part in one race.
   */
  // biome-ignore lint/complexity/useLiteralKeys: only a computed name can declare this getter
  override get ['constructor'](): typeof Promise {
    if (isDeriving || !this.usage?.mayBeRaced?.()) return CallPromise as typeof Promise
    this.racedBy = callingRacer()
    return this.racedBy === undefined ? (CallPromise as typeof Promise) : Promise
  }

  // biome-ignore lint/suspicious/noThenProperty: overriding `then` is the only way to detect `await`
  override then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    const { usage, depth, racedBy } = this
    this.racedBy = undefined
    usage.isUsed = true
    usage.onUse?.()
    isDeriving = true
    try {
      if (racedBy === undefined) usage.handlers += 1
      else super.then(...enterRace(fulfilled as object, racedBy, { usage, depth }))
      return Object.assign(super.then(fulfilled, rejected), { usage, depth: depth + 1 })
    } finally {
      isDeriving = false
    }
  }
}

/** True while `then` creates its result, for which it reads `constructor` too. */
let isDeriving = false

/** The code *uses* a promise if it awaits the promise, or attaches a handler to it. */
export interface Usage extends RaceMember {
  isUsed: boolean
  onUse?: () => void
  /** False until the saga has had concurrent calls, so that other sagas do not pay for `callingRacer`. */
  mayBeRaced?(): boolean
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
  /** The steps, messages and children that have succeeded while others were pending, by name. */
  readonly #succeeded = new Map<string, Usage>()
  #pending = 0
  #hadConcurrentCalls = false
  readonly #mayBeRaced = (): boolean => this.#hadConcurrentCalls

  /**
   * Returns the promise that the saga's code gets for a call, and tracks it. The promise causes no unhandled
   * rejection. `signal` is the abort signal of the call's branch.
   */
  handOut<T>(kind: CallKind, step: string, signal: AbortSignal, outcome: Promise<T>): CallPromise<T> {
    const hasEffect = !WITHOUT_EFFECT.has(kind)
    if (hasEffect) this.open.add(step)
    if (++this.#pending > 1) this.#hadConcurrentCalls = true
    const close = (hasSucceeded: boolean): void => {
      this.#pending -= 1
      this.open.delete(step)
      if (hasSucceeded && hasEffect && this.#hadConcurrentCalls) this.#succeeded.set(step, promise.usage)
    }
    outcome.then(
      () => close(true),
      () => close(false),
    )
    const promise = this.#watch(kind, step, signal, outcome)
    return promise
  }

  /** The names of the calls that have taken effect after they lost a race, and whose result the code has ignored. */
  get ignoredLosers(): string[] {
    return [...this.#succeeded].flatMap(([step, usage]) => (isIgnoredLoser(usage) ? step : []))
  }

  /**
   * Like `handOut`, for an invalid call that fails at once. It leaves `open` alone, because a valid call with
   * the same name may be open.
   */
  handOutInvalid(kind: CallKind, step: string, signal: AbortSignal, error: unknown): CallPromise<never> {
    return this.#watch(kind, step, signal, Promise.reject(error))
  }

  #watch<T>(kind: CallKind, step: string, signal: AbortSignal, outcome: Promise<T>): CallPromise<T> {
    const isWait = kind === 'sleep' || kind === 'receive'
    const usage: Usage = { isUsed: false, isWait, handlers: 0, mayBeRaced: this.#mayBeRaced }
    outcome.catch((error: unknown) => {
      this.#floating.watch(error)
      const isAbort = signal.aborted && error === signal.reason
      const failure = { step, error, usage }
      if (isWait && isAbort) this.#abortedWaits.push(failure)
      else if (!isWait && !isAbort) this.#failures.push(failure)
    })
    return CallPromise.of(outcome, usage)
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
