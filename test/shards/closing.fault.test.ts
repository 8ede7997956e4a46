/**
 * Closing waits 25 s for a silent database, so most of these tests run concurrently.
 * @module-tag slow
 */
import { holdfast, silentLog, sql } from 'holdfast'
import { createShards } from 'holdfast/shards'
import { createTwoPhase } from 'holdfast/two-phase'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { freezingProxy } from '#support/database/freezing-proxy'
import { freshDatabase } from '#support/postgres'
import { startFixture } from '#support/process'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { systemClock } from '../../src/core/time/clock.ts'
import { within } from '../../src/core/time/timer.ts'
import { DRAIN_TIMEOUT_MS } from '../../src/primitives/worker/drain.ts'
import { query } from './client.ts'

it.concurrent.each(['from the start', 'later'])(
  'closes all stores if two of them fall silent %s',
  async (when) => {
    await using a = await freshDatabase('migrated')
    await using b = await freshDatabase('migrated')
    await using c = await freshDatabase('migrated')
    await using first = await freezingProxy(a.url)
    await using second = await freezingProxy(b.url)
    const open = ({ url }: { url: string }) => holdfast(url, { log: silentLog })
    const stores = { a: open(first), b: open(second), c: open(c) }
    const all = createTwoPhase(stores.a, stores)
    const shards = createShards({ stores, home: 'a', storeOf: (key) => key }, (hf, name) => {
      const orders = hf.topic('orders', { events: { placed: v.string() }, key: String })
      const job = hf.job('name', () => name)
      const work = [
        job,
        orders.consumer('billing', { placed() {} }),
        hf.cron('tick', '* * * * * *', () => {}),
      ]
      return { job, work: name === 'a' ? [...work, all.recovery] : work }
    })
    const freeze = () => [first, second].map((door) => door.freeze())
    if (when === 'from the start') freeze()
    await shards.worker().start()
    if (when === 'later') {
      for (const { job } of await shards.all()) await job.run(undefined)
      await all.transaction((tx) => tx.b.query('select 1'))
    }
    freeze()
    await until(() => first.held() > 0 && second.held() > 0)
    await within(systemClock, 2 * DRAIN_TIMEOUT_MS, shards.close())
  },
)

it.concurrent('lets a long transaction finish if its database is responding', async () => {
  await using shop = await freshDatabase('migrated')
  await query(shop.url, 'create table entry (id integer)')
  const hf = holdfast(shop.url, { log: silentLog })
  let closed: Promise<void> | undefined
  await hf.transaction(
    async (tx) => {
      closed = hf.close()
      await tx.execute(sql`insert into entry select 1 from pg_sleep(27)`)
    },
    { timeoutMs: LONG_WAIT_MS },
  )
  await closed
  expect(await query(shop.url, 'select from entry')).toHaveLength(1)
})

it('leaves nothing that keeps the process alive while its database is silent', async () => {
  await using shop = await freshDatabase('migrated')
  await using door = await freezingProxy(shop.url)
  const worker = startFixture(new URL('closing-process.ts', import.meta.url), { args: [door.url] })
  await worker.line(({ isStarted }) => isStarted === true)
  door.freeze()
  expect(await within(systemClock, 2 * DRAIN_TIMEOUT_MS, worker.kill('SIGTERM'))).toMatchObject({ code: 0 })
  expect(worker.lines.at(-1)).toEqual({ code: 'STORE_UNAVAILABLE' })
})
