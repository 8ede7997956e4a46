/** workerd ties each timer and socket to one request, so requests cannot share a timer. */
export const canShareTimers = !('WebSocketPair' in globalThis)

/** Lets the process exit before the timer fires. On hosts with the web's timers, a timer is only a number. */
export function unref(timer: NodeJS.Timeout): NodeJS.Timeout {
  timer.unref?.()
  return timer
}
