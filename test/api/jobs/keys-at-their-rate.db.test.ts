/** Many users have had today's reminder, and a second one waits. */
import { type Holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { holdfast } from 'holdfast/pg'
import { advance } from 'holdfast/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { explainedPool } from '../../system/idle/explained-pool.ts'
import { freshShop } from '../messages/shop.ts'

interface Reminder {
  readonly user: string
  readonly n: number
  readonly limit?: number
}

const HOUR = 3_600_000
const DAY = 24 * HOUR
const key = ({ user }: Reminder) => user
const DAILY = { key, ratePerKey: { limit: ({ limit = 1 }: Reminder) => limit, perMs: DAY } }
const TYPES = ['job', 'ordered job', 'saga'] as const

function define<Tx>(hf: Holdfast<Tx>, type: string, send: (one: Reminder) => void, options: object) {
  const all = { key, concurrencyPerWorker: 100, ...options }
  return type === 'saga'
    ? hf.saga('remind', (s, one: Reminder) => s.step('send', () => send(one)), all)
    : hf.job('remind', send, { ...all, ordered: type === 'ordered job' })
}

const forEach = (users: number, n: number) =>
  Array.from({ length: users }, (_, i) => ({ input: { user: `user-${i}`, n } }))

it.each(TYPES)('claims a %s without visiting the keys that are at their rate', async (type) => {
  const USERS = 600
  const { url, drop } = await freshDatabase('migrated')
  const { pool, statements } = explainedPool(url)
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    await pool.end()
    await drop()
  })
  const remind = define(hf, type, () => {}, DAILY)
  await remind.startMany(hf, forEach(USERS, 2))
  await pool.query(`
    insert into holdfast.holdfast_work_rate_window (rate_key, window_at_ms, window_ms, used)
    select e'remind\\nuser-' || n, extract(epoch from now()) * 1000, ${DAY}, 1 from generate_series(0, ${USERS}) as n`)
  await hf.worker([remind]).start()
  await remind.run({ user: 'ada', n: 1 })

  statements.clear()
  await remind.run({ user: 'bob', n: 1 })
  const claims = [...statements].filter(([text]) => /urgenc|rate_window/.test(text))
  expect(Math.max(...claims.map(([, { rows }]) => rows))).toBeLessThan(USERS / 2)
})

/** More keys than a claim reads in due order have used up their rate. Zoe has too, and her reminders come last. */
async function crowd(kind: StoreKind, type = 'job', options: object = {}) {
  const { hf } = await freshShop(kind)
  const sent: number[] = []
  const send = ({ user, n }: Reminder) => void (user === 'zoe' && sent.push(n))
  const remind = define(hf, type, send, { ...DAILY, ...options })
  const worker = hf.worker([remind])
  const start = (n: number, limit = 1, more = {}) => remind.start(hf, { user: 'zoe', n, limit }, more)
  await start(1)
  await worker.drain()
  await advance(worker, 12 * HOUR)
  await remind.startMany(hf, [...forEach(210, 1), ...forEach(210, 2)])
  await advance(hf.worker([hf.job('other', () => {})]), 1_000)
  const second = await start(2)
  await worker.drain()
  // Only a walk finds this one, so the drain cannot end before the others are throttled.
  await remind.start(hf, { user: 'ada', n: 1 })
  await worker.drain()
  expect(await readThrottled(hf, kind)).toContain(second.id)
  return { hf, remind, worker, sent, send, start, second }
}

async function readThrottled(hf: Holdfast<OwnTransaction>, kind: StoreKind): Promise<unknown[]> {
  const rows = await hf.transaction((tx) =>
    tx.query(`select id from ${kind === 'sqlite' ? '' : 'holdfast.'}holdfast_work where is_ready = 2`),
  )
  return rows.map(({ id }) => id)
}

describe.each(inThisRun(storeKinds))('behind many keys at their rate on %s', (kind) => {
  it.each(TYPES)('runs a %s when its window ends, before a later one of its key', async (type) => {
    const { worker, sent, start, second } = await crowd(kind, type)
    expect(await second.state()).toBe('queued')
    await start(3, 1, type === 'ordered job' ? {} : { delayMs: 12 * HOUR - 60_000 })
    await advance(worker, 12 * HOUR)
    expect(sent).toEqual([1, 2])
  })

  it.each(TYPES)('runs the oldest %s of a key if a start raises its limit', async (type) => {
    const { worker, sent, start } = await crowd(kind, type)
    await start(3, 2)
    await worker.drain()
    expect(sent).toEqual([1, 2])
  })

  it('sets the starts of startMany aside at once, unless their key has room', async () => {
    const { hf, remind, worker, sent } = await crowd(kind)
    const reminders = [{ user: 'zoe' }, { user: 'user-1', limit: 3 }, { user: 'bob' }]
    const handles = await remind.startMany(
      hf,
      reminders.map((one) => ({ input: { ...one, n: 3 } })),
    )
    const throttled = await readThrottled(hf, kind)
    expect(handles.map(({ id }) => throttled.includes(id))).toEqual([true, false, false])
    await worker.drain()
    expect(await Promise.all(handles.map((one) => one.state()))).toEqual(['queued', 'completed', 'completed'])
    await advance(worker, 12 * HOUR)
    expect(sent).toEqual([1, 2])
    await advance(worker, DAY)
    expect(sent).toEqual([1, 2, 3])
  })

  it('applies the limit of a start that is delayed', async () => {
    const { worker, sent, start } = await crowd(kind)
    await start(3, 2, { delayMs: DAY })
    await worker.drain()
    expect(sent).toEqual([1, 2])
  })

  it('counts totalTimeoutMs from the first due time', async () => {
    const { worker, sent, second } = await crowd(kind, 'job', { totalTimeoutMs: HOUR })
    await advance(worker, HOUR + 1_000)
    expect([await second.state(), sent]).toEqual(['failed', [1]])
  })

  it.each([
    ['shortens the window', { ratePerKey: { limit: 1, perMs: 11 * HOUR } }],
    ['replaces the rate with concurrencyPerKey', { concurrencyPerKey: 1 }],
  ])('keeps the order of a key after a deploy that %s', async (_, options) => {
    const { hf, sent, send, start } = await crowd(kind)
    await start(3)
    await hf.worker([define(hf, 'job', send, options)]).start()
    await until(() => sent.length > 1)
    expect(sent.slice(0, 2)).toEqual([1, 2])
  })
})
