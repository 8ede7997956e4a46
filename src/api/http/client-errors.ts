/** Distinguishes errors that a malformed request body has caused from errors in the route itself. */

const clientErrors = new WeakSet<object>()

/**
 * Wraps the request's `json` and `formData` methods to record their parse errors for `isMalformedBody`. The
 * errors are still thrown, so that the route can catch them.
 */
export function withWatchedParsers(request: Request): Request {
  for (const name of ['json', 'formData'] as const) {
    const parse = request[name].bind(request)
    const value = () => {
      const isRoutesFault = request.bodyUsed
      return parse().catch((error: unknown) => {
        if (!isRoutesFault) clientErrors.add(Object(error))
        throw error
      })
    }
    Object.defineProperty(request, name, { value, configurable: true, writable: true })
  }
  return request
}

/** True if `json` or `formData` of a watched request has thrown this error. */
export function isMalformedBody(error: unknown): boolean {
  return clientErrors.has(error as object)
}

/** @see RFC 9457, "Problem Details for HTTP APIs" */
export function problem(status: number, title: string): Response {
  return Response.json({ title, status }, { status, headers: { 'content-type': 'application/problem+json' } })
}
