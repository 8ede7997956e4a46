export interface Deferred<T> {
  readonly promise: Promise<T>
  resolve(value: T): void
  reject(reason: unknown): void
}

/** Like `Promise.withResolvers`, but a rejection is never reported as unhandled. */
export function deferred<T>(): Deferred<T> {
  const result = Promise.withResolvers<T>()
  result.promise.catch(() => {})
  return result
}
