/**
 * PostgreSQL compiles a statement at each run if its estimated cost exceeds `jit_above_cost`, which can take a second.
 * The server from npm has no compiler, so this test uses Debian's.
 * @module-tag slow
 */
import { createAdmin } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import * as v from 'valibot'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { debianPostgres, type PostgresServer, startPostgres } from '#support/postgres-server'
import { until } from '#support/wait'

const EXPLAIN = ['min_duration=0', 'settings=on', 'format=json', 'level=notice', 'nested_statements=on']
const SETTINGS = [
  'session_preload_libraries=auto_explain',
  ...EXPLAIN.map((setting) => `auto_explain.log_${setting}`),
]

let server: PostgresServer
beforeAll(async () => {
  server = await startPostgres({}, debianPostgres())
})
afterAll(() => server.stop())

/** `seen.compiled` collects the statements that the server has compiled. */
async function open() {
  const pool = new pg.Pool({ connectionString: server.url, options: `-c ${SETTINGS.join(' -c ')}` })
  const seen = { compiled: [] as string[], plans: 0 }
  pool.on('error', () => {})
  pool.on('connect', (client) =>
    client.on('notice', ({ message = '' }) => {
      if (!message.includes('"Query Text"')) return
      const { 'Query Text': text, JIT } = JSON.parse(message.slice(message.indexOf('{')))
      seen.plans++
      if (JIT !== undefined) seen.compiled.push(text.slice(0, 200))
    }),
  )
  await pool.query('drop schema if exists holdfast cascade')
  const hf = holdfast(pool)
  onTestFinished(() => hf.close().then(() => pool.end()))
  await hf.migrate()
  return { pool, hf, seen }
}

it('compiles nothing for the cleanup and for operators, but still for the application', async () => {
  const { pool, hf, seen } = await open()
  await pool.query(`insert into holdfast.holdfast_work (id, incarnation, name, kind, phase, started_at_ms, ended_at_ms)
    select n, n, 'mail', 'job', 'completed', 1, 1 from generate_series(1, 6000) as n; analyze`)
  const admin = createAdmin(hf)
  await admin.overview()
  await admin.run({ action: 'work.purge', filter: { all: true } }, { actor: 'ann', dryRun: true })
  await hf.worker([]).drain()
  expect((await pool.query('select from holdfast.holdfast_work')).rowCount).toBe(0)
  expect(seen.compiled).toEqual([])

  const expensive = 'select sum(n + 1) from generate_series(1, 1e8::int) as n where now() is null'
  await hf.transaction((tx) => tx.query(expensive))
  await pool.query(expensive)
  expect(seen.compiled).toEqual([expensive, expensive])
})

it.each([
  { waiting: 60, isLimited: true },
  { waiting: 15_000, isLimited: true },
  { waiting: 15_000, isLimited: false },
])('a worker makes the server compile no statement: %j', async ({ waiting, isLimited }) => {
  const { pool, hf, seen } = await open()
  let handled = 0
  const mails = hf.topic('mails', { events: { sent: v.string() }, key: (to) => to })
  const mail = hf.saga(
    'mail',
    (s, to: string) => s.transaction('send', async (tx) => void (await mails.publish(tx, 'sent', to))),
    isLimited ? { key: (to) => to, concurrencyPerKey: 1, ratePerKey: { limit: 1_000, perMs: 500 } } : {},
  )
  for (let i = 0; i < waiting; i += 60)
    await Promise.all(Array.from({ length: 60 }, (_, j) => mail.start(hf, `user-${j % 5}`)))
  await pool.query('analyze holdfast.holdfast_work')
  seen.plans = 0
  const worker = hf.worker([mail, mails.consumer('count', { sent: () => void handled++ })])
  await worker.start()
  await until(() => handled >= 60, { what: 'the mails' })
  await worker.stop()
  expect(seen.plans).toBeGreaterThan(60)
  expect(seen.compiled).toEqual([])
})
