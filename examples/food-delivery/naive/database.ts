import { DatabaseSync, type SQLInputValue } from 'node:sqlite'
import { setImmediate as turn } from 'node:timers/promises'
import { type DatabaseAddress, openPgPool } from '../shared/database.ts'
import type { NaiveContext } from './context.ts'

/**
 * Opens a plain database client in autocommit mode. Placeholders are `?` on both SQLite and PostgreSQL.
 * Each call yields to the event loop, as a call to a database server would.
 *
 * `losesCommit` injects faults. For each write, it decides whether the connection breaks before the
 * statement, after it, or not at all.
 */
export async function openNaiveDatabase(
  address: DatabaseAddress,
  losesCommit: () => 'before' | 'after' | undefined,
): Promise<NaiveContext['query']> {
  const run = address.kind === 'sqlite' ? await openSqlite(address.path) : await openPostgres(address.url)
  return async <Row>(text: string, ...values: readonly unknown[]): Promise<Row[]> => {
    const lost = /^\s*select/i.test(text) ? undefined : losesCommit()
    await turn()
    if (lost === 'before') throw new Error('connection lost')
    const rows = (await run(text, values)) as Row[]
    if (lost === 'after') throw new Error('connection lost')
    return rows
  }
}

type Run = (text: string, values: readonly unknown[]) => Promise<unknown[]>

async function openSqlite(path: string): Promise<Run> {
  const db = new DatabaseSync(path)
  for (const pragma of ['busy_timeout = 5000', 'journal_mode = wal', 'synchronous = normal'])
    db.exec(`pragma ${pragma}`)
  const prepared = new Map<string, ReturnType<typeof db.prepare>>()
  return async (text, values) => {
    let statement = prepared.get(text)
    if (statement === undefined) {
      statement = db.prepare(text)
      prepared.set(text, statement)
    }
    if (/^\s*select/i.test(text)) return statement.all(...(values as SQLInputValue[]))
    statement.run(...(values as SQLInputValue[]))
    return []
  }
}

async function openPostgres(url: string): Promise<Run> {
  const pool = await openPgPool(url, 10)
  return async (text, values) => {
    let position = 0
    const { rows } = await pool.query(
      text.replace(/\?/g, () => `$${++position}`),
      values,
    )
    return rows
  }
}
