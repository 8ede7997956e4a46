import type pg from 'pg'

/** Returns the total number of bytes that the server has written to the WAL. */
export async function walBytes(pool: pg.Pool): Promise<number> {
  const { rows } = await pool.query("select (pg_current_wal_insert_lsn() - '0/0'::pg_lsn)::float8 as bytes")
  return rows[0].bytes
}
