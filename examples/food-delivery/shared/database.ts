/** The location of a service's database. */
export type DatabaseAddress =
  | { readonly kind: 'sqlite'; readonly path: string }
  | { readonly kind: 'postgres'; readonly url: string }

/** The members of `node:sqlite` and `libsql` that the demo uses. */
export interface SqliteFile {
  exec(text: string): unknown
  prepare(text: string): {
    all(...values: readonly unknown[]): unknown[]
    run(...values: readonly unknown[]): { readonly changes: number | bigint }
  }
  close(): unknown
}

/**
 * Loads `node:sqlite` (Node 22.13 and later), or `libsql` as a fallback. A process must use only one SQLite
 * library, because two libraries would release each other's file locks.
 */
export async function loadSqlite(): Promise<(path: string) => SqliteFile> {
  const { emitWarning } = process
  process.emitWarning = () => {} // hides the warning that node:sqlite is experimental
  const builtin = process.getBuiltinModule?.('node:sqlite' as never) as
    | { readonly DatabaseSync: new (path: string) => SqliteFile }
    | undefined
  process.emitWarning = emitWarning
  if (builtin !== undefined) return (path) => new builtin.DatabaseSync(path)
  const name = 'libsql'
  try {
    const { default: Database } = (await import(name)) as {
      default: new (path: string) => SqliteFile
    }
    return (path) => new Database(path)
  } catch (cause) {
    throw new Error('cannot load a SQLite driver: run "npm install libsql", or use Node 22.13 or later', {
      cause,
    })
  }
}

export interface PgPool {
  query(text: string, values?: readonly unknown[]): Promise<{ rows: unknown[]; rowCount: number | null }>
  on(event: 'error', listener: (error: Error) => void): unknown
  end(): Promise<void>
}

export async function openPgPool(url: string, max: number): Promise<PgPool> {
  const name = 'pg'
  let pg: { default: { Pool: new (options: object) => PgPool } }
  try {
    pg = (await import(name)) as typeof pg
  } catch (cause) {
    throw new Error('the driver for PostgreSQL is not installed: run "npm install pg"', { cause })
  }
  const pool = new pg.default.Pool({ connectionString: url, max })
  pool.on('error', () => {}) // injected faults may cut idle connections
  return pool
}
