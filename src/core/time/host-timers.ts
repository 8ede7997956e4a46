/**
 * False on Cloudflare Workers (workerd), where each timer and socket belongs to one request, so requests
 * cannot share a timer.
 */
export const canShareTimers = !('WebSocketPair' in globalThis)

/**
 * Lets the process exit before the timer fires. Does nothing in runtimes whose `setTimeout` returns a number,
 * as browsers do.
 */
export function unref(timer: NodeJS.Timeout): NodeJS.Timeout {
  timer.unref?.()
  return timer
}
