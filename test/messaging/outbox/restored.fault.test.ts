import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { keepState } from '#support/go-back'
import { createOutbox, storeQueue } from '#support/message-engines'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { openStore } from '../broker/store-queue-stores.ts'
import { relayAll } from '../idle.ts'

it('sends new messages after the outbox was restored and its queue was not', async () => {
  const folder = tempFolder('restored')
  const url = `sqlite:${folder.file('outbox.db')}`
  const [own, shared] = [openStore(url), openStore(`sqlite:${folder.file('queue.db')}`)]
  try {
    await migrate(own.store, migrations)
    await migrate(shared.store, migrations)
    const outbox = createOutbox(own.store)
    const publish = (id: string) =>
      own.store.transaction((tx) => outbox.publish(tx, { topic: 't', key: 'k', id, payload: 1 }))
    /** Each relay acquires the lease under the next epoch. */
    const relayOnce = async (id: string): Promise<void> => {
      await using broker = storeQueue(shared.store, { source: 'orders' })
      await publish(id)
      await relayAll(own.store, outbox, { broker })
    }
    await relayOnce('old 0')
    const goBack = await keepState(url)
    for (let i = 1; i < 4; i++) await relayOnce(`old ${i}`)
    await goBack()

    await using broker = storeQueue(shared.store, { source: 'orders' })
    await using _relay = outbox.relay({ broker, log: silentLog })
    for (let i = 0; i < 3; i++) await publish(`new ${i}`)
    const stored = () =>
      shared.store.query<{ message_id: string }>(
        sql`select message_id from ${shared.store.table('queue_message')} where message_id like 'new%' order by log_offset`,
      )
    await until(async () => (await stored()).length >= 3, { deadlineMs: 30_000 })
    expect((await stored()).map((row) => row.message_id)).toEqual(['new 0', 'new 1', 'new 2'])
  } finally {
    await own.close()
    await shared.close()
    folder.remove()
  }
})
