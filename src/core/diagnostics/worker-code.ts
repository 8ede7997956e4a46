import { types } from 'node:util'
import { AsyncVariable } from './async-variable.ts'

/** One run of the application's code by a worker: an attempt, the function of a saga, or a leader's term. */
export class WorkerCode {
  hasEnded = false
  #pending = 0
  #listeners: (() => void)[] | undefined

  /** Calls `run`. The code has ended as soon as all such calls have returned, and their promises have settled. */
  track<T>(run: () => T): T {
    this.#pending += 1
    const settled = (): void => {
      this.#pending -= 1
      if (this.#pending > 0 || this.hasEnded) return
      this.hasEnded = true
      for (const listener of this.#listeners ?? []) listener()
    }
    let result: T | undefined
    try {
      result = run()
      return result
    } finally {
      if (types.isPromise(result)) result.then(settled, settled)
      else settled()
    }
  }

  onEnded(listener: () => void): void {
    this.#listeners ??= []
    this.#listeners.push(listener)
  }
}

const WORKER_CODE = Symbol.for('holdfast.context.worker-code')

/**
 * Returns the async variable that identifies the `WorkerCode` in which the caller is running, if any. All
 * copies of Holdfast in a process share this variable.
 */
export function workerCode(): AsyncVariable<WorkerCode> {
  const shared = globalThis as Record<symbol, AsyncVariable<WorkerCode>>
  shared[WORKER_CODE] ??= new AsyncVariable()
  return shared[WORKER_CODE]
}

/**
 * Calls an application function, and keeps the current `WorkerCode` from ending until the function has
 * finished. This matters because the function can keep running after its attempt has timed out or was
 * stopped.
 */
export function trackWorkerCode<T>(run: () => T): T {
  const code = workerCode().get()
  return code === undefined ? run() : code.track(run)
}
