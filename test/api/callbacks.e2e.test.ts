/** One table of rules for every kind of callback that Holdfast runs in a transaction. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { sql } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { type Holdfast, HoldfastError, type SagaContext, silentLog } from 'holdfast'
import { holdfast as onDrizzle } from 'holdfast/drizzle'
import { sagaStep } from 'holdfast/http'
import { holdfast } from 'holdfast/pg'
import { createTwoPhase } from 'holdfast/two-phase'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { deferred } from '../../src/core/time/deferred.ts'

const POOL_SIZE = 4
const retry = { maxAttempts: 1, initialDelayMs: 1 }

async function open() {
  const database = await freshDatabase('migrated')
  const pool = new pg.Pool({
    connectionString: database.url,
    max: POOL_SIZE,
    idle_in_transaction_session_timeout: 8_000,
  })
  const warnings: string[] = []
  const hf = holdfast(pool, { log: { ...silentLog, warn: (text: string) => void warnings.push(text) } })
  await pool.query('create table orders (tenant text)')
  return {
    hf,
    pool,
    warnings,
    rows: async () => (await pool.query('select from orders')).rowCount,
    async [Symbol.asyncDispose]() {
      await hf.close()
      await pool.end()
      await database.drop()
    },
  }
}

/** The parameters of a test, which runs `work` `count` times on the database of `hf`. */
interface Scene extends Record<'hf' | 'other', Holdfast<pg.PoolClient>> {
  readonly count: number
  readonly timeoutMs: number
  work(tx: pg.PoolClient): Promise<void>
}

async function jobs(
  hf: Scene['hf'],
  count: number,
  code: (s: SagaContext<pg.PoolClient>) => Promise<unknown>,
) {
  const job = hf.saga('job', code)
  for (let i = 0; i < count; i++) await job.start(hf, undefined)
  await hf.worker([job], { ttlMs: 30_000 }).start()
}

const CALLERS: Record<string, (scene: Scene) => Promise<unknown>> = {
  async handler({ hf, count, work, timeoutMs }) {
    const topic = hf.topic('t', { events: { work: z.number() }, key: String })
    for (let i = 0; i < count; i++) await hf.transaction((tx) => topic.publish(tx, 'work', i))
    await hf
      .worker([topic.consumer('c', { work }, { retry, handlerTimeoutMs: timeoutMs })], { ttlMs: 30_000 })
      .start()
  },
  step: ({ hf, count, work, timeoutMs }) =>
    jobs(hf, count, (s) => s.transaction('a', work, { retry, timeoutMs })),
  'step on another database': ({ hf, other, count, work, timeoutMs }) =>
    jobs(other, count, (s) => s.transaction('a', work, { on: hf, retry, timeoutMs })),
  compensation: ({ hf, count, work, timeoutMs }) =>
    jobs(hf, count, async (s) => {
      await s.transaction('a', () => {}, { compensate: work, compensateRetry: retry, timeoutMs })
      throw new HoldfastError('STEP_REFUSED', { reason: 'no' })
    }),
  schedule({ hf, count, work, timeoutMs }) {
    const schedules = Array.from({ length: count }, (_, i) => {
      let ticks = 0
      return hf.cron(`c${i}`, '*/2 * * * * *', (tx) => ticks++ === 0 && work(tx), { retry, timeoutMs })
    })
    return hf.worker(schedules, { ttlMs: 30_000 }).start()
  },
  participant({ hf, other, count, work, timeoutMs }) {
    const route = sagaStep(hf, { do: work, timeoutMs })
    return jobs(other, count, (s) =>
      s.http('a', {
        url: 'http://p/',
        compensate: false,
        fetch: (url, init) => route(new Request(url, init)),
        retry,
        timeoutMs,
      }),
    )
  },
  'two-phase branch'({ hf, other, count, work, timeoutMs }) {
    const both = createTwoPhase(other, { hf, other })
    return jobs(other, count, (s) => s.twoPhase('a', both, (tx) => work(tx.hf), { retry, timeoutMs }))
  },
}

it('lets every kind of callback with a long timeout stay idle in its transaction for more than the default 30 s', async () => {
  const found = await Promise.all(
    Object.entries(CALLERS).map(async ([name, run]) => {
      await using shop = await open()
      await using other = await open()
      const ended = deferred<string>()
      async function work(tx: pg.PoolClient): Promise<void> {
        await tx.query('select 1')
        await sleep(31_000)
        ended.resolve(await tx.query('insert into orders default values').then(() => 'works', String))
      }
      await run({ hf: shop.hf, other: other.hf, count: 1, timeoutMs: 600_000, work })
      if ((await ended.promise) === 'works') await until(shop.rows)
      return [name, await ended.promise]
    }),
  )
  expect(found).toEqual(Object.keys(CALLERS).map((name) => [name, 'works']))
})

describe.each(Object.entries(CALLERS))('a %s', (_name, run) => {
  it('leaves two pool connections free for the application during a backlog, and cannot write without tx', async () => {
    await using shop = await open()
    await using other = await open()
    const released = deferred<void>()
    const escapes: unknown[] = []
    const stray = shop.hf.saga('stray', async () => {})
    let [running, most] = [0, 0]
    async function work(tx: pg.PoolClient): Promise<void> {
      most = Math.max(most, ++running)
      await tx.query('insert into orders default values')
      await released.promise
      escapes.push(await stray.start(shop.hf, undefined).catch(({ code }) => code))
      running -= 1
    }
    await run({ hf: shop.hf, other: other.hf, count: 6, timeoutMs: 600_000, work })
    await until(() => running >= POOL_SIZE - 2)
    for (let i = 0; i < 5; i++) await shop.hf.transaction((tx) => tx.query('select pg_sleep(0.02)'))
    released.resolve()
    await until(async () => (await shop.rows()) === 6)
    expect([most, escapes]).toEqual([POOL_SIZE - 2, Array(6).fill('CONFIG_INVALID')])
  })
})

it("does not count the wait for a connection towards a step's timeout", async () => {
  await using shop = await open()
  const released = deferred<void>()
  let running = 0
  const job = shop.hf.saga('job', (s, timeoutMs: number) =>
    s.transaction(
      'a',
      async (_tx, { attempt }) => {
        running += 1
        await released.promise
        return attempt
      },
      { retry, timeoutMs },
    ),
  )
  await shop.hf.worker([job]).start()
  for (let i = 0; i < 2; i++) await job.start(shop.hf, 600_000)
  await until(() => running === 2)
  const waiting = await job.start(shop.hf, 4_000)
  await until(() => shop.warnings.some((text) => text.includes('get a connection'))) // after 5 s
  released.resolve()
  expect(await waiting.result()).toBe(1)
})

it('does not count the first two lost connections of a step as attempts, but fails a step that keeps losing its connection', async () => {
  await using shop = await open()
  const job = shop.hf.saga('job', (s) =>
    s.transaction('a', (tx) => tx.query('select pg_terminate_backend(pg_backend_pid())'), { retry }),
  )
  await shop.hf.worker([job]).start()
  await expect(job.run(undefined)).rejects.toMatchObject({ code: 'WORK_FAILED' })
  expect(shop.warnings.filter((text) => text.includes('without counting'))).toHaveLength(2)
})

it("runs each callback once under its tenant's database role, using the SQL from the tenants guide", async () => {
  await using shop = await open()
  const page = readFileSync(new URL('../../docs/your-stack/tenants.md', import.meta.url), 'utf8')
  await shop.pool.query(
    'do $$ begin create role app_tenant; exception when duplicate_object then null; end $$',
  )
  await shop.pool.query('grant all on orders to app_tenant')
  for (const [, text] of page.matchAll(/```sql\n(.*?)```/gs)) await shop.pool.query(text as string)
  const [db, tenant] = [drizzle(shop.pool), new AsyncLocalStorage<string>()]
  const hf = onDrizzle(db, {
    context: { capture: () => tenant.getStore(), restore: (id, run) => tenant.run(id, run) },
    transaction: (work, { isolation }) =>
      db.transaction(
        async (tx) => {
          await tx.execute(sql`select set_config('app.tenant', ${tenant.getStore() ?? ''}, true)`)
          await tx.execute(sql`set local role app_tenant`)
          return work(tx)
        },
        isolation && { isolationLevel: isolation.replace('-', ' ') as 'serializable' },
      ),
  })
  const levels: unknown[] = []
  async function insert(tx: Pick<typeof db, 'execute'>): Promise<void> {
    const { rows } = await tx.execute(
      sql`insert into orders values ('acme') returning current_setting('transaction_isolation') as level`,
    )
    levels.push(rows[0]?.level)
  }
  const topic = hf.topic('t', { events: { paid: z.number() }, key: String })
  const job = hf.saga('job', (s) => s.transaction('a', insert))
  const consumer = topic.consumer('c', {
    paid: (tx) =>
      insert(tx)
        .then(() => job.start(tx, undefined))
        .then((started) => started.signal(tx, 'go', 1)),
  })
  await tenant.run('acme', () =>
    hf.once(
      { scope: 'test', idempotencyKey: 'k' },
      (tx) => insert(tx).then(() => topic.publish(tx, 'paid', 1)),
      {
        isolation: 'serializable',
      },
    ),
  )
  await hf.worker([job, consumer]).drain().finally(hf.close)
  expect([await shop.rows(), ...levels]).toEqual([3, 'serializable', 'read committed', 'read committed'])
})
