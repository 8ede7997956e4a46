import { describe, expect, it } from 'vitest'
import { endLeases } from '#support/leases'
import { storeQueue } from '#support/message-engines'
import { startFixture } from '#support/process'
import { until } from '#support/wait'
import { testMessage } from '../../../src/api/testing/index.ts'
import { publishAll } from '../broker/publish-all.ts'
import { stores } from './stores.ts'

const FILE = new URL('./parking-process.ts', import.meta.url)

describe.each(stores)('parked messages on $name', ({ open }) => {
  it('are handled once and in order after SIGKILL while they wait, before a commit and after a commit', async () => {
    await using opened = await open()
    const { store, at } = opened
    const count = async (table: string) => (await store.read(`select 1 from holdfast_${table}`)).length
    await store.execute('create table lists (name text primary key, ids text not null)')
    await using queue = storeQueue(store, { partitions: 1 })
    await queue.declare({ topic: 'paid', group: 'ledger' })
    const all = Array.from({ length: 90 }, (_, i) =>
      testMessage({ id: `m${i}`, topic: 'paid', key: `k${i % 3}` }),
    )

    await publishAll(queue, all.slice(0, 60))
    const broken = startFixture(FILE, { args: [at, 'broken'] })
    await until(async () => (await count('inbox_parked')) === 60)
    await broken.kill()
    await endLeases(store)
    await publishAll(queue, all.slice(60))
    for (const place of ['inbox.handle.worked', 'inbox.consume.committed']) {
      const { exited } = startFixture(FILE, { args: [at], env: { HOLDFAST_FAILPOINTS: `${place}=kill@10` } })
      expect((await exited).signal).toBe('SIGKILL')
      expect(await count('inbox_parked')).toBeGreaterThan(0)
      await endLeases(store)
    }

    const last = startFixture(FILE, { args: [at] })
    await until(async () => (await count('idempotency_record')) === 90 && (await count('inbox_parked')) === 0)
    await last.kill()
    const idsOf = (name: string) => all.filter(({ key }) => key === name).map(({ id }) => id)
    expect(await store.query('select ids from lists order by name')).toEqual(
      ['k0', 'k1', 'k2'].map((key) => ({ ids: idsOf(key).join(' ') })),
    )
    expect(await count('dead_letter')).toBe(0)
  })
})
