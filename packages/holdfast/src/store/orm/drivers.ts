import type { DriverResult, DriverStatement } from '../engine/engine.ts'
import { type DetectedTransaction, noTransaction, unsupportedDriver } from './link.ts'
import { type Foreign, watch } from './watch.ts'

export function isSyncSqlite(client: Foreign): boolean {
  return (
    typeof client?.prepare === 'function' && typeof client.exec === 'function' && client.all === undefined
  )
}

function isPg(client: Foreign): boolean {
  return typeof client?.query === 'function' && typeof client.escapeIdentifier === 'function'
}

/** Returns the open transaction of a driver's connection. */
export function ofDriver(library: string, client: Foreign): DetectedTransaction {
  if (isSyncSqlite(client)) return { client }
  if (!isPg(client)) throw unsupportedDriver(library)
  return {
    client,
    link() {
      const { gate, direct } = watch(client, 'query', 'postgres')
      // Older versions of pg do not report the transaction status. Newer versions report an outdated status
      // while a statement is running.
      const status = client.readyForQuery ? client.getTransactionStatus?.() : undefined
      if (status) gate.observe(status === 'I' ? 'found-idle' : 'found-open')
      return { library, gate, client, isUncertain: gate.phase === 'unknown', send: direct }
    },
  }
}

/**
 * Closing the connection makes the server roll back. Closes only pooled connections, because the pool
 * replaces them.
 */
export function disconnectPg(client: Foreign): void {
  if (typeof client.release === 'function') client.end(() => {})
}

/** Runs a statement on a connection of `better-sqlite3`. */
export async function sendToSqlite(db: Foreign, { text, values }: DriverStatement): Promise<DriverResult> {
  if (!db.inTransaction) throw noTransaction('SQLite')
  const statement = db.prepare(text)
  if (!statement.reader) return { rows: [], rowCount: statement.run(values).changes }
  const rows = statement.safeIntegers(true).all(values)
  return { rows, rowCount: rows.length }
}
