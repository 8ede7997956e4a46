/**
 * A consumer whose handler kills the process at message m5, while other messages are in flight. It exits when
 * the queue is empty.
 */

import { LONG_TTL_MS } from '#support/leases'
import { startConsumer, storeQueue } from '#support/message-engines'
import { openStoreAt } from '#support/store-at'
import { until } from '#support/wait'
import { sql } from '../../../src/store/sql/sql.ts'

const { kind, at } = JSON.parse(process.argv[2] as string) as { kind: 'sqlite' | 'postgres'; at: string }
const { store } = openStoreAt(at)
const queue = storeQueue(store, { partitions: 1, maxPollIntervalMs: 10 })
const started = new Set<string>()
startConsumer(store, {
  broker: queue,
  topic: 'paid',
  group: 'ledger',
  ttlMs: LONG_TTL_MS,
  retry: { maxAttempts: 3 },
  handler: async (tx, { id }) => {
    started.add(id)
    // Wait for m5, so that harmless messages are in flight during the crash. This is impossible on SQLite,
    // which runs one handler at a time.
    if (kind === 'postgres' && started.size > 1) {
      await until(() => started.has('m5'), { deadlineMs: 250 }).catch(() => {})
    }
    if (id === 'm5') process.kill(process.pid, 'SIGKILL')
    await tx.execute(sql`insert into applied (message_id, note) values (${id}, ${id})`)
  },
})
await until(async () => {
  const { groups } = await queue.stats()
  return groups.every((group) => group.backlog === 0)
})
process.stdout.write(`${JSON.stringify({ done: true })}\n`)
process.exit(0)
