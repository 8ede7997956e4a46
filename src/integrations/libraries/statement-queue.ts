const queues = new WeakMap<object, Promise<unknown>>()

/** Runs the statements of one connection in their order, although some are held back. */
export function inOrder<T>(connection: object, send: () => Promise<T>): Promise<T> {
  const sent = queues.get(connection)?.then(send) ?? send()
  const leave = (): void => void (queues.get(connection) === last && queues.delete(connection))
  const last = sent.then(leave, leave)
  queues.set(connection, last)
  return sent
}

/** Returns a promise if statements of this connection are still waiting for their turn or their reply. */
export function queueOf(connection: object): Promise<unknown> | undefined {
  return queues.get(connection)
}
