import pg from 'pg'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { describeBaseContract } from '../../../../../test/contracts/base.ts'
import { freshPool } from '../../../../../test/support/postgres.ts'
import { postgres } from '../../../../../test/support/store-engines.ts'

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
