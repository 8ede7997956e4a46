/** The real clocks and event loop. They are saved on import, before the sandbox replaces the globals. */

const realImmediate = globalThis.setImmediate

export const realNow = performance.now.bind(performance)

/** The real `Date.now`, even when called inside a task. */
export const wallClock = Date.now.bind(Date)

/** Resolves after one turn of the event loop. */
export const eventLoopTurn = (): Promise<void> => new Promise((resolve) => realImmediate(resolve))

/**
 * Keeps the event loop busy until the returned function is called. This saves time, because waking an idle
 * event loop can take as long as a query. Calls `each` on every turn of the loop.
 */
export function stayAwake(each: () => void): () => void {
  let over = false
  const spin = (): void => {
    each()
    if (!over) realImmediate(spin)
  }
  spin()
  return () => {
    over = true
  }
}
