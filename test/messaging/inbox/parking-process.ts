/**
 * A consumer that appends each message to the list of its key. Arguments: the store's URL, and `broken` if
 * handlers fail.
 */

import { LONG_TTL_MS } from '#support/leases'
import { startConsumer, storeQueue } from '#support/message-engines'
import { openStoreAt } from '#support/store-at'
import { armFailpointsFromEnv } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { sql } from '../../../src/store/sql/sql.ts'

const [at = '', mode] = process.argv.slice(2)
const { store } = openStoreAt(at)
const pauseMs = mode === 'broken' ? 600_000 : 10

armFailpointsFromEnv(process.env.HOLDFAST_FAILPOINTS)
startConsumer(store, {
  broker: storeQueue(store, { partitions: 1, ackIntervalMs: 5, maxPollIntervalMs: 10 }),
  topic: 'paid',
  group: 'ledger',
  prefetch: 10,
  ttlMs: LONG_TTL_MS,
  retry: { initialDelayMs: pauseMs, maxDelayMs: pauseMs },
  log: silentLog,
  async handler(tx, { id, key }) {
    if (mode === 'broken') throw new Error('not now')
    await tx.execute(
      sql`insert into lists values (${key}, ${id}) on conflict (name) do update set ids = lists.ids || ' ' || excluded.ids`,
    )
  },
})
process.stdin.resume().on('end', () => process.exit(0))
