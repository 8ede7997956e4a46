/** A consumer that suspends itself with SIGSTOP at a given failpoint. It prints its log as lines of JSON. */

import { LONG_TTL_MS } from '#support/leases'
import { startConsumer, storeQueue } from '#support/message-engines'
import { openSqlite } from '#support/sqlite'
import { openStoreAt } from '#support/store-at'
import { failpoints } from '../../../src/api/testing/index.ts'
import type { Log } from '../../../src/core/diagnostics/log.ts'
import { sql } from '../../../src/store/sql/sql.ts'

const { kind, at, name, stopAt } = JSON.parse(process.argv[2] as string) as {
  kind: 'sqlite' | 'postgres'
  at: string
  name: string
  stopAt?: string
}

// The timeout limits how long a suspended process keeps its locks.
const { store } = openStoreAt(at, { idle_in_transaction_session_timeout: 700 })
const queue = storeQueue(store, { partitions: 1, ackIntervalMs: 5, maxPollIntervalMs: 10 })
if (stopAt !== undefined) failpoints.arm(stopAt, stopWhileNobodyWrites, { times: 1 })

const print = (line: object): void => void process.stdout.write(`${JSON.stringify({ name, ...line })}\n`)
const logAt =
  (level: string) =>
  (message: string, fields: Readonly<Record<string, unknown>> = {}): void =>
    print({ level, message, code: (fields.err as { code?: string } | undefined)?.code })
const log: Log = { debug: () => {}, info: logAt('info'), warn: logAt('warn'), error: logAt('error') }

const consumer = startConsumer(store, {
  broker: queue,
  topic: 'paid',
  group: 'ledger',
  owner: name,
  ttlMs: LONG_TTL_MS,
  log,
  // The handler ignores its abort signal on purpose.
  handler: (tx, message) =>
    tx.execute(sql`insert into applied (message_id, note) values (${message.id}, ${name})`),
})

process.stdin.once('data', async () => {
  const { handled, duplicates } = consumer.stats()
  await consumer.stop()
  await queue.close()
  await store.close()
  print({ handled, duplicates })
  process.exit(0)
})

/**
 * Suspends the process. On SQLite, first waits until no write transaction is open, because a suspended writer
 * would keep the file locked. The check and the SIGSTOP are synchronous, so this process cannot start a
 * transaction between them.
 */
async function stopWhileNobodyWrites(): Promise<void> {
  if (kind === 'sqlite') {
    const probe = openSqlite(at)
    for (;;) {
      try {
        probe.exec('begin immediate')
        probe.exec('rollback')
        break
      } catch {
        await new Promise((resolve) => setImmediate(resolve))
      }
    }
    probe.close()
  }
  process.kill(process.pid, 'SIGSTOP')
}
