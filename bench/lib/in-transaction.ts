import type { Pool, PoolClient } from 'pg'

/** Runs `work` between BEGIN and COMMIT on one pooled client, as users of the compared libraries do. */
export async function inTransaction(
  pool: Pool,
  work: (client: PoolClient) => Promise<unknown>,
): Promise<void> {
  const client = await pool.connect()
  try {
    await client.query('begin')
    await work(client)
    await client.query('commit')
  } finally {
    client.release()
  }
}
