/**
 * What real jobs and sagas cost with default options, in counts that repeat on any machine.
 * @module-tag slow
 */

import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { createLocks } from 'holdfast/lock'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { silentLog } from '../../../src/index.ts'
import { REPLAN } from '../../../src/store/sql/planner.ts'
import { Order } from '../messages/shop.ts'

const inputs = (length: number) => Array.from({ length }, (_, input) => ({ input }))

/** Opens Holdfast on a default pool, and records the statements of that pool. */
async function open() {
  const { url, drop } = await freshDatabase('migrated')
  const pool = new pg.Pool({ connectionString: url })
  const sent: { text: string; isPrepared: boolean }[] = []
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...given: unknown[]) => never
    client.query = (config: string | pg.QueryConfig, ...rest: unknown[]) => {
      const { text, name } = typeof config === 'string' ? { text: config, name: '' } : config
      sent.push({ text, isPrepared: Boolean(name) })
      return query(config, ...rest)
    }
  })
  const hf = holdfast(pool, { log: silentLog })
  const released = deferred<void>()
  onTestFinished(async () => {
    released.resolve()
    await hf.close()
    await pool.end()
    await drop()
  })
  return { hf, pool, sent, untilTheEnd: released.promise }
}

it('by default, a worker runs up to 100 sagas or 10 jobs of one kind at a time', async () => {
  const { hf, untilTheEnd } = await open()
  const running = { jobs: 0, sagas: 0 }
  const call = (what: keyof typeof running) => {
    running[what] += 1
    return untilTheEnd
  }
  const job = hf.job('mail', (_: number) => call('jobs'))
  const saga = hf.saga('checkout', (s, _: number) => s.step('charge', () => call('sagas')))
  for (const work of [job, saga]) await work.startMany(hf, inputs(120))
  await hf.worker([job, saga]).start()
  await until(() => running.sagas >= 100, { deadlineMs: 30_000 })
  await sleep(500)
  expect(running).toEqual({ jobs: 10, sagas: 100 })
})

it('reserves at most two connections in total for job kinds that have no work', async () => {
  const { hf, untilTheEnd } = await open()
  let transactions = 0
  const busy = hf.job('import', (_: number, { transaction }) =>
    transaction('write', () => {
      transactions += 1
      return untilTheEnd
    }),
  )
  await busy.startMany(hf, inputs(10))
  await hf.worker([busy, ...inputs(29).map(({ input }) => hf.job(`mail-${input}`, () => {}))]).start()
  await until(() => transactions >= 6, { deadlineMs: 30_000 })
})

it.for(['a rate', 'a slot, and have a schedule'])(
  'claims jobs that have no limits without opening a transaction, even while jobs of another kind wait for %s',
  async (cause) => {
    const { hf, sent, untilTheEnd } = await open()
    let [done, begun] = [0, 0]
    const mail = hf.job('mail', (_: number) => void done++)
    const limits = cause === 'a rate' ? { rate: { limit: 1, perMs: 600_000 } } : { concurrencyPerWorker: 1 }
    const other = hf.job(
      'other',
      (_: unknown) => (begun++ === 0 && cause !== 'a rate' ? untilTheEnd : undefined),
      limits,
    )
    await other.startMany(hf, inputs(3))
    await hf
      .worker([mail, other, ...(cause === 'a rate' ? [] : [hf.cron('yearly', DISTANT_CRON, other)])])
      .start()
    await until(() => begun === 1)
    const [before, beganAtMs] = [sent.length, performance.now()]
    await mail.startMany(hf, inputs(2_000))
    await until(() => done === 2_000)
    const transactions = sent
      .slice(before)
      .filter(({ text }) => text.includes('as settings, count(*) as locks'))
    // Only a claim that examines the waiting kind needs a transaction. That must happen at most every 200 ms,
    // and not in each of the 200 claims.
    expect(transactions.length).toBeLessThanOrEqual(2 + (performance.now() - beganAtMs) / 200)
  },
)

it('uses a prepared statement for every recurring query, unless the query is marked with REPLAN', async () => {
  const { hf, sent } = await open()
  const ROUNDS = 12
  const locks = createLocks(hf)
  const orders = hf.topic('orders', { events: { placed: Order }, key: (order) => order.id })
  const retry = { initialDelayMs: 1 }
  const jobOf = (name: string, limits: object) =>
    hf.job(
      name,
      async (n: number, { transaction, attempt }) => {
        await transaction('write', (tx) => orders.publish(tx, 'placed', { id: `${n % 3}`, n }))
        if (attempt === 1 && n % 4 === 0) throw new Error('busy')
      },
      { retry, ...limits },
    )
  const key = (n: number) => `${n % 2}`
  const plain = jobOf('plain', {})
  const jobs = [
    plain,
    jobOf('per key', { key, concurrencyPerKey: 1 }),
    jobOf('rated', { key, rate: { limit: 20, perMs: 50 }, ratePerKey: { limit: 2, perMs: 20 } }),
    jobOf('unique', { uniqueKey: String }),
  ]
  const debounced = jobOf('debounced', { debounce: { periodMs: 1 } })
  const saga = hf.saga('checkout', async (s, n: number) => {
    await s.transaction('reserve', () => {}, { compensate: () => {} })
    await s.child('mail', plain, n)
    await s.receive('paid')
    await s.step('ship', () => {})
  })
  let handled = 0
  const consumer = orders.consumer('billing', { placed: () => void handled++ })
  await hf.worker([...jobs, debounced, saga, consumer], { parkDelayMs: 0 }).start()
  for (let round = 0; round < ROUNDS; round++) {
    const [paid, cancelled] = [
      await saga.start(hf, 1),
      await hf.transaction((tx) => saga.start(tx, 2, { id: `${round}` })),
    ]
    const handles = await Promise.all(jobs.map((job) => job.startMany(hf, inputs(8))))
    await Promise.all([debounced.run(1), ...handles.flat().map((handle) => handle.result())])
    await Promise.all([paid.signal('paid'), cancelled.cancel(), paid.state()])
    await Promise.allSettled([paid.result(), cancelled.result()])
    await plain.schedule(hf, 1, { id: 'a', cron: DISTANT_CRON })
    await hf.once({ scope: 'test', idempotencyKey: `${round}` }, () => round)
    await locks.withLock('invoice', () => {})
  }
  await until(() => handled > 0)

  const counts = new Map<string, number>()
  for (const { text, isPrepared } of sent) {
    const isControl = /^(?:begin|commit|rollback|set local|show|(?:un)?listen|select pg_backend_pid)\b/.test(
      text,
    )
    if (!isPrepared && !isControl && !text.endsWith(REPLAN)) counts.set(text, (counts.get(text) ?? 0) + 1)
  }
  expect([...counts].filter(([, count]) => count >= ROUNDS / 2)).toEqual([])
})

it('sends the claim statement that the design note shows', async () => {
  const { hf, sent } = await open()
  const mail = hf.job('mail', (_: number) => {})
  const handles = await mail.startMany(hf, inputs(3))
  await hf.worker([mail]).start()
  await Promise.all(handles.map((handle) => handle.result()))

  const note = readFileSync(new URL('../../../docs/design/work-scheduling.md', import.meta.url), 'utf8')
  const printed = /```sql\n(with usage.*?)```/s.exec(note)?.[1] ?? ''
  const wordsOf = (text = '') =>
    text
      .replace(/--.*/g, '')
      .match(/\w+|\S/g)
      ?.join(' ')
  const claim = sent.find(({ text }) => /\bwith\s+usage/.test(text))?.text
  expect(wordsOf(claim?.replace('/*NO LOAD BALANCE*/', ''))).toBe(wordsOf(printed))
})
