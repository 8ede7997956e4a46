/** Throws `signal.reason` unchanged if the signal is aborted. Call it before sending a request. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw signal.reason
}

/** Returns a signal that aborts as soon as any of `signals` aborts. Ignores undefined entries. */
export function anySignal(...signals: readonly (AbortSignal | undefined)[]): AbortSignal | undefined {
  const present = signals.filter((s) => s !== undefined)
  if (present.length <= 1) return present[0]
  const combined = AbortSignal.any(present)
  sources.set(combined, present)
  return combined
}

/**
 * Keeps the sources of each combined signal alive. `AbortSignal.any` holds them only weakly, so an
 * `AbortSignal.timeout` could be garbage-collected before it fires.
 */
const sources = new WeakMap<AbortSignal, readonly AbortSignal[]>()

/** Resolves when `signal` aborts. If `done` aborts first, removes the listener and never settles. */
export function aborted(signal: AbortSignal, done?: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve()
  return new Promise((resolve) => {
    signal.addEventListener('abort', () => resolve(), { once: true, ...(done && { signal: done }) })
  })
}

/** Rejects with `signal.reason` if the signal aborts before `promise` settles. Does not cancel the work. */
export function orAbort<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return promise
  if (signal.aborted) {
    promise.catch(() => {})
    return Promise.reject(signal.reason)
  }
  return new Promise<T>((resolve, reject) => {
    const onAbort = (): void => reject(signal.reason)
    signal.addEventListener('abort', onAbort, { once: true })
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort))
  })
}
