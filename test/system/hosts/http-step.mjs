/** Runs a saga on Bun or Deno, whose one step calls the service at ORIGIN. The step has a single attempt. */
import { holdfast } from 'holdfast/pg'
import pg from 'pg'

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL })
const hf = holdfast(pool)
const options = {
  url: process.env.ORIGIN,
  input: 'video-1',
  compensate: false,
  timeoutMs: 3_600_000,
  retry: { maxAttempts: 1 },
}
const encode = hf.saga('encode', (s) => s.http('encode', options))
await hf.worker([encode]).start()
await pool.query('insert into tickets values ($1)', [await encode.run().catch((error) => error.message)])
await hf.close()
await pool.end()
