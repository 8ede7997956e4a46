/** The server reports the state of the transaction after each statement, but only recent versions of `pg` keep it. */
import type { DriverClient } from './task.ts'

const statuses = new WeakMap<DriverClient, string>()

/** Returns 'I' outside of a transaction, 'T' inside, 'E' in a failed transaction, or undefined if the state is not known. */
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
