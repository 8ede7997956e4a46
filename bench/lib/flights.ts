import type pg from 'pg'

/** Statements that are sent together, in one round trip. */
export type Flight = readonly (pg.QueryConfig | 'begin' | 'commit')[]

/**
 * Runs a transaction without Holdfast, using one round trip per group of statements. Returns all results.
 * The pool must be opened with `pipeline`.
 */
export async function inFlights(pool: pg.Pool, flights: readonly Flight[]): Promise<pg.QueryResult[][]> {
  const client = await pool.connect()
  const results: pg.QueryResult[][] = []
  try {
    for (const flight of flights)
      results.push(await Promise.all(flight.map((statement) => client.query(statement as pg.QueryConfig))))
  } finally {
    client.release()
  }
  return results
}
