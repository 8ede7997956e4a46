import { returnsRows } from './control.ts'
import {
  type DriverResult,
  type DriverStatement,
  type Found,
  noTransaction,
  unsupportedDriver,
} from './link.ts'
import { type Foreign, watch } from './watch.ts'

export function isSyncSqlite(client: Foreign): boolean {
  return (
    typeof client?.prepare === 'function' && typeof client.exec === 'function' && client.all === undefined
  )
}

export function isPg(client: Foreign): boolean {
  return typeof client?.query === 'function' && typeof client.escapeIdentifier === 'function'
}

/** Returns the open transaction of a driver's connection. */
export function ofDriver(library: string, client: Foreign): Found {
  if (isSyncSqlite(client)) return { dialect: 'sqlite', client }
  if (!isPg(client)) throw unsupportedDriver(library)
  return {
    dialect: 'postgres',
    client,
    link() {
      const { gate, direct } = watch(client, 'query', 'postgres')
      // Older versions of pg have no status. While a statement runs, the status is out of date.
      const status = client.readyForQuery ? client.getTransactionStatus?.() : undefined
      if (status) gate.state = status === 'I' ? 'idle' : 'open'
      return { library, gate, client, isUncertain: gate.state === 'unknown', send: direct }
    },
  }
}

/** Runs a statement on a connection of `better-sqlite3` or `sqlite3`. */
export async function sendToSqlite(db: Foreign, { text, values }: DriverStatement): Promise<DriverResult> {
  if (isSyncSqlite(db)) {
    if (db.inTransaction === false) throw noTransaction('SQLite')
    const statement = db.prepare(text)
    if (!returnsRows(text, 'sqlite')) return { rows: [], rowCount: statement.run(values).changes }
    const rows = statement.safeIntegers(true).all(values)
    return { rows, rowCount: rows.length }
  }
  // sqlite3 cannot bind a bigint. An integer column converts the text exactly.
  const bound = values.map((value) => {
    if (typeof value !== 'bigint') return value
    return Number.isSafeInteger(Number(value)) ? Number(value) : String(value)
  })
  const method = Object.getPrototypeOf(db)[returnsRows(text, 'sqlite') ? 'all' : 'run']
  return new Promise((resolve, reject) => {
    method.call(db, text, bound, function (this: Foreign, error: unknown, rows?: unknown[]) {
      if (error) reject(error)
      else resolve({ rows: rows ?? [], rowCount: rows?.length ?? this.changes })
    })
  })
}
