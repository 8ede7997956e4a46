/**
 * Returns the code of the error with which the promise rejects, or the error itself if it does not have a
 * code. Returns 'fulfilled' if the promise resolves.
 */
export function codeOf(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    () => 'fulfilled',
    (error) => error.code ?? error,
  )
}
