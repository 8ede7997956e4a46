/**
 * The promise of one statement, which knows whether anybody looked at it.
 *
 * A statement that failed without anybody looking must fail its transaction: PostgreSQL would see to that by itself,
 * SQLite would commit the rest.
 */
export class StatementPromise<T> extends Promise<T> {
  /** Derived promises are plain ones. */
  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }

  /** Follows `promise`. A failure is not an unhandled rejection, because the transaction reports it. */
  static of<T>(promise: Promise<T>): StatementPromise<T> {
    const held = new StatementPromise<T>((resolve, reject) => {
      promise.then(resolve, (error) => {
        held.failure = { error }
        void held.settled()
        reject(error)
        if (held.observed) held.whenFailureIsSeen?.()
      })
    })
    return held
  }

  whenFailureIsSeen: (() => void) | undefined
  /** True once somebody awaited it or added a handler. */
  observed = false
  /** What it rejected with; undefined while it runs and when it fulfilled. */
  failure: { readonly error: unknown } | undefined

  // biome-ignore lint/suspicious/noThenProperty: await calls it, which is the point
  override then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.observed = true
    if (this.failure !== undefined) this.whenFailureIsSeen?.()
    return super.then(fulfilled, rejected)
  }

  /** Waits for the end, either way, without counting as a look. */
  settled(): Promise<void> {
    return super.then(nothing, nothing)
  }
}

const results = new WeakMap<object, unknown>()

/** Returns the promise of a call that has finished synchronously. An enclosing call need not wait for it. */
export function finished<T>(result: T): Promise<T> {
  const promise = Promise.resolve(result)
  results.set(promise, result)
  return promise
}

/** Returns the result of a promise of `finished`, and any other value unchanged. */
export function unwrap<V>(value: V): V | Awaited<V> {
  return results.has(value as object) ? (results.get(value as object) as Awaited<V>) : value
}

function nothing(): void {}
