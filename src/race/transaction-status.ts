/**
 * The server reports the transaction status after each statement, but only recent `pg` versions expose it.
 */
import type { DriverClient } from './task.ts'

const statuses = new WeakMap<DriverClient, string>()

/** Returns 'I' outside a transaction, 'T' inside one, 'E' inside a failed one, or undefined if unknown. */
export function transactionStatus(client: DriverClient): string | undefined {
  return client.getTransactionStatus?.() ?? statuses.get(client)
}

/** Call this before each statement. A connection that is new to the search counts as idle. */
export function watchTransactionStatus(client: DriverClient): void {
  if (client.getTransactionStatus !== undefined || client.connection === undefined || statuses.has(client))
    return
  statuses.set(client, 'I')
  client.connection.prependListener('readyForQuery', ({ status }) => statuses.set(client, status))
}
