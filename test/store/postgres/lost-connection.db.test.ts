import { expect, it } from 'vitest'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'

it.each(['statement', 'COMMIT'])(
  "reports the server's reason for ending a connection at the next %s",
  async (next) => {
    await using database = await freshPool({ max: 1 })
    const ended = new Promise((resolve) =>
      database.pool.on('connect', (client) => client.on('end', () => resolve(true))),
    )
    const failed = postgres(database.pool).transaction(async (tx) => {
      await tx.query('set local idle_in_transaction_session_timeout = 1')
      await ended
      if (next === 'statement') await tx.query('select 1')
    })
    await expect(failed).rejects.toMatchObject({
      code: 'STORE_UNAVAILABLE',
      outcome: 'not-applied',
      message: expect.stringContaining('idle in a transaction for too long'),
      cause: { code: '25P03' },
    })
  },
)
