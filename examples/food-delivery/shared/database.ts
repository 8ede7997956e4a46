/** The location of a service's database. */
export type DatabaseAddress =
  { readonly kind: 'sqlite'; readonly path: string } | { readonly kind: 'postgres'; readonly url: string }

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
