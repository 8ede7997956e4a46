/**
 * PostgreSQL compiles a statement at each run if its estimated cost exceeds `jit_above_cost`, which can take a second.
 * Not every build has the compiler, so this test reads the estimates.
 * @module-tag slow
 */
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'

const DEFAULT_JIT_ABOVE_COST = 100_000
const EXPLAIN = ['min_duration=0', 'settings=on', 'format=json', 'level=notice', 'nested_statements=on']
const SETTINGS = [
  'jit=on',
  'session_preload_libraries=auto_explain',
  ...EXPLAIN.map((setting) => `auto_explain.log_${setting}`),
]

it.each([
  { waiting: 60, isLimited: true },
  { waiting: 15_000, isLimited: true },
  { waiting: 15_000, isLimited: false },
])('a worker makes the server compile no frequent statement: %j', async ({ waiting, isLimited }) => {
  await using db = await freshHoldfast('postgres')
  const pool = new pg.Pool({ connectionString: db.url, options: `-c ${SETTINGS.join(' -c ')}` })
  const compiled = new Set<string>()
  let plans = 0
  pool.on('error', () => {})
  pool.on('connect', (client) =>
    client.on('notice', ({ message = '' }) => {
      if (!message.includes('"Query Text"')) return
      const { 'Query Text': text, Plan, Settings } = JSON.parse(message.slice(message.indexOf('{')))
      plans++
      if (Plan['Total Cost'] > DEFAULT_JIT_ABOVE_COST && Settings.jit !== 'off') compiled.add(text)
    }),
  )
  const hf = holdfast(pool)
  let handled = 0
  const mails = hf.topic('mails', { events: { sent: v.string() }, key: (to) => to })
  const mail = hf.saga(
    'mail',
    (s, to: string) => s.transaction('send', async (tx) => void (await mails.publish(tx, 'sent', to))),
    isLimited ? { key: (to) => to, concurrencyPerKey: 1, ratePerKey: { limit: 1_000, perMs: 500 } } : {},
  )
  try {
    for (let i = 0; i < waiting; i += 60)
      await Promise.all(Array.from({ length: 60 }, (_, j) => mail.start(hf, `user-${j % 5}`)))
    await pool.query('analyze holdfast.holdfast_saga')
    plans = 0
    await hf.worker([mail, mails.consumer('count', { sent: () => void handled++ })]).start()
    await until(() => handled >= 60, { what: 'the mails' })
  } finally {
    await hf.close()
    await pool.end()
  }
  expect(plans).toBeGreaterThan(60)
  // The sample for the history may exceed the limit, but runs only once a minute.
  expect([...compiled].filter((text) => !text.includes('holdfast_history'))).toEqual([])
})
