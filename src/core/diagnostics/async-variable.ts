/**
 * Each `run` of an AsyncLocalStorage, including the application's, copies a map with the values of all others. All
 * of Holdfast's context variables therefore share a single AsyncLocalStorage.
 */
import { AsyncLocalStorage } from 'node:async_hooks'

/** The current value of each variable, at its index. An array is never changed once it is stored. */
const storage = new AsyncLocalStorage<readonly unknown[]>()
let variables = 0

/**
 * A value that follows asynchronous calls, as with an AsyncLocalStorage of its own. Create it once per module.
 * @see `AsyncContext.Variable`, a proposal of TC39
 */
export class AsyncVariable<T> {
  readonly #index = variables++

  /** Returns the value of the innermost `run` that has led to this call. */
  get(): T | undefined {
    return storage.getStore()?.[this.#index] as T | undefined
  }

  run<Args extends unknown[], R>(value: T, callback: (...args: Args) => R, ...args: Args): R {
    const values = storage.getStore()?.slice() ?? []
    values[this.#index] = value
    return storage.run(values, callback, ...args)
  }
}
