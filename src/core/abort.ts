/** Throws `signal.reason` unchanged if the signal has fired. Call it before anything is sent. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw signal.reason
}

/** Returns a signal that fires with the first of `signals`, and ignores undefined entries. */
export function anySignal(...signals: readonly (AbortSignal | undefined)[]): AbortSignal | undefined {
  const present = signals.filter((s) => s !== undefined)
  if (present.length <= 1) return present[0]
  const combined = AbortSignal.any(present)
  sources.set(combined, present)
  return combined
}

/** `AbortSignal.any` holds its sources weakly. This keeps a source such as `AbortSignal.timeout` alive while it is needed. */
const sources = new WeakMap<AbortSignal, readonly AbortSignal[]>()

/** Resolves if `signal` has fired. Removes its listener if `done` fires first, and then never settles. */
export function aborted(signal: AbortSignal, done?: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve()
  return new Promise((resolve) => {
    signal.addEventListener('abort', () => resolve(), { once: true, ...(done && { signal: done }) })
  })
}

/** Rejects with `signal.reason` if it fires before `promise` settles. The call behind the promise continues. */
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
