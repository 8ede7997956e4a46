import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { describeBaseContract } from '../../contracts/base.ts'

const kit = { describe, it, expect, beforeEach, afterEach }

describeBaseContract(kit, 'postgres', async () => {
  const database = await freshPool({}, 'all tables')
  const second = new pg.Pool({ connectionString: database.url })
  return {
    store: postgres(database.pool),
    other: postgres(second),
    withClock: (clock) => postgres(second, { clock }),
    close: async () => {
      await second.end()
      await database.drop()
    },
  }
})
