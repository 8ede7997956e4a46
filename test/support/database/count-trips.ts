import type pg from 'pg'

/** Counts the round trips on the connections that `pool` opens from now on. Returns a function that reads the count. */
export function countTrips(pool: pg.Pool): () => number {
  let trips = 0
  pool.on('connect', (client) => {
    const { connection } = client as unknown as pg.Client
    connection.prependListener('readyForQuery', () => void trips++)
  })
  return () => trips
}
