import type { TestOutbox, TestRelayOptions } from '#support/message-engines'
import { until } from '#support/wait'
import type { Consumer } from '../../src/messaging/inbox/consumer.ts'
import type { RelayStats } from '../../src/messaging/outbox/relay/stats.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'

/** Waits until the consumer reads its partitions, and has had no message for `idleMs`. */
export async function untilIdle(consumer: Consumer, { idleMs = 300 } = {}): Promise<void> {
  await consumer.ready
  let quiet = { stats: '', sinceMs: 0 }
  await until(() => {
    const stats = consumer.stats()
    const isBusy = stats.partitions === 0 || stats.inFlight + stats.running + stats.parkedKeys > 0
    if (isBusy || JSON.stringify(stats) !== quiet.stats)
      quiet = { stats: JSON.stringify(stats), sinceMs: performance.now() }
    return !isBusy && performance.now() - quiet.sinceMs >= idleMs
  })
}

/** Runs a relay until the outbox is empty and no retry is due within `soonMs`. Returns its totals. */
export async function relayAll(
  store: Store,
  outbox: TestOutbox,
  options: TestRelayOptions,
  soonMs = 1_000,
): Promise<RelayStats> {
  const { table, dialect } = store
  const due = sql`select 1 as found from ${table('outbox')} where name = ${outbox.name} union all
    select 1 from ${table('outbox_key_queue')} where name = ${outbox.name} and due_at_ms <= ${dialect.nowMs} + ${soonMs} limit 1`
  await using relay = outbox.relay(options)
  await relay.ready
  await until(async () => (await store.read(due)).length === 0)
  await relay.stop()
  return relay.stats()
}
