import { appendCallers } from '../../core/diagnostics/users-frames.ts'

/**
 * The promise of one statement. It records whether the application has awaited it or attached a handler.
 *
 * A statement with an unhandled error must fail its transaction. PostgreSQL enforces this itself, but SQLite
 * would commit the other statements.
 */
export class StatementPromise<T> extends Promise<T> {
  /** Makes `then` and `catch` return ordinary promises. */
  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }

  /** Wraps `promise`. A failure is not an unhandled rejection, because the transaction reports it. */
  static of<T>(promise: Promise<T>): StatementPromise<T> {
    const held = new StatementPromise<T>((resolve, reject) => {
      promise.then(resolve, (error) => {
        held.fail(error).then(resolve, reject)
        if (held.observed) held.whenFailureIsSeen?.()
      })
    })
    return held
  }

  whenFailureIsSeen: (() => void) | undefined
  /** True once the promise has been awaited or has a handler. */
  observed = false
  failure: { readonly error: unknown } | undefined

  // biome-ignore lint/suspicious/noThenProperty: overriding `then` is the only way to detect `await`
  override then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.observed = true
    if (this.failure !== undefined) this.whenFailureIsSeen?.()
    return super.then(fulfilled, rejected)
  }

  /**
   * Records the failure, and rejects with `error` once its stack trace leads to the code that awaits this
   * promise. V8 finds that code only if the result is chained to this promise's `resolve`, and only while this
   * promise has a single handler.
   */
  async fail(error: unknown): Promise<never> {
    this.failure = { error }
    await undefined // lets the caller chain the result
    appendCallers(error)
    void this.settled() // avoids an unhandled rejection; the transaction reports the error
    throw error
  }

  /** Waits until the promise resolves or rejects, without setting `observed`. */
  settled(): Promise<void> {
    return super.then(nothing, nothing)
  }
}

const results = new WeakMap<object, unknown>()

/** Wraps the result of a synchronous call in a promise. `unwrap` can read the result without awaiting. */
export function finished<T>(result: T): Promise<T> {
  const promise = Promise.resolve(result)
  results.set(promise, result)
  return promise
}

/** Returns the result if `value` was created by `finished`. Returns any other value unchanged. */
export function unwrap<V>(value: V): V | Awaited<V> {
  return results.has(value as object) ? (results.get(value as object) as Awaited<V>) : value
}

function nothing(): void {}
