/**
 * Tracks the transaction status of each connection. The server reports this status after each statement, but
 * only recent `pg` versions expose it.
 */
import type { DriverClient } from '../scheduler/task.ts'

const statuses = new WeakMap<DriverClient, string>()

/** Returns 'I' outside a transaction, 'T' inside one, 'E' inside a failed one, or undefined if unknown. */
export function transactionStatus(client: DriverClient): string | undefined {
  return client.getTransactionStatus?.() ?? statuses.get(client)
}

/**
 * Starts tracking the client's transaction status if `pg` does not expose it. Call this before each
 * statement. On the first call, the connection is assumed to be outside a transaction.
 */
export function watchTransactionStatus(client: DriverClient): void {
  if (client.getTransactionStatus !== undefined || client.connection === undefined || statuses.has(client))
    return
  statuses.set(client, 'I')
  client.connection.prependListener('readyForQuery', ({ status }) => statuses.set(client, status))
}
