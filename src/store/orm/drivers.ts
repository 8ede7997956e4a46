import type { DriverResult, DriverStatement, SendToDriver } from '../engine/engine.ts'
import { type DetectedTransaction, noTransaction } from './link.ts'
import { type LibraryName, membersOf } from './members.ts'
import { watch } from './watch.ts'

/** The members of a `pg` client that the guards use. */
export interface PgClient {
  query(statement: unknown, ...rest: unknown[]): Promise<DriverResult>
  readonly escapeIdentifier: object
  readonly readyForQuery?: boolean
  getTransactionStatus?(): string | undefined
  /** Only the clients of a pool have it. */
  release?(error?: unknown): void
  end(callback: () => void): void
}

/** The members of a connection of `better-sqlite3` that the guards use. */
interface BetterSqlite {
  readonly inTransaction: boolean
  prepare(text: string): {
    readonly reader: boolean
    run(values: unknown): { changes: number }
    safeIntegers(isOn: boolean): { all(values: unknown): unknown[] }
  }
}

export function isSyncSqlite(client: unknown): boolean {
  const { prepare, exec, all } = Object(client)
  return typeof prepare === 'function' && typeof exec === 'function' && all === undefined
}

export function pgClientOf(library: LibraryName, client: unknown): PgClient {
  return membersOf<PgClient>(library, client, {
    query: 'function',
    escapeIdentifier: 'function',
    end: 'function',
  })
}

/** Returns the open transaction of a driver's connection. */
export function ofDriver(library: LibraryName, connection: unknown): DetectedTransaction {
  if (isSyncSqlite(connection)) return { client: connection as object }
  const client = pgClientOf(library, connection)
  return {
    client,
    link() {
      const { gate, direct } = watch(client, 'query', 'postgres')
      // Older versions of pg do not report the transaction status. Newer versions report an outdated status
      // while a statement is running.
      const status = client.readyForQuery ? client.getTransactionStatus?.() : undefined
      if (status) gate.observe(status === 'I' ? 'found-idle' : 'found-open')
      return { library, gate, client, isUncertain: gate.phase === 'unknown', send: direct as SendToDriver }
    },
  }
}

/**
 * Closes the connection, which makes the server roll back. Closes only pooled connections, because the pool
 * replaces them.
 */
export function disconnectPg(client: Pick<PgClient, 'release' | 'end'>): void {
  if (typeof client.release === 'function') client.end(() => {})
}

/** Runs a statement on a connection of `better-sqlite3`. */
export async function sendToSqlite(
  connection: unknown,
  { text, values }: DriverStatement,
): Promise<DriverResult> {
  const db = connection as BetterSqlite
  if (!db.inTransaction) throw noTransaction('SQLite')
  const statement = db.prepare(text)
  if (!statement.reader) return { rows: [], rowCount: statement.run(values).changes }
  const rows = statement.safeIntegers(true).all(values)
  return { rows, rowCount: rows.length }
}
