/** Calls arrive faster than the pool can serve them, and do not wait for each other, like the requests of a rush. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Holdfast, holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { holdfast as holdfastOnKnex } from 'holdfast/knex'
import { createTwoPhase } from 'holdfast/two-phase'
import knex from 'knex'
import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'

const WORK_MS = 100
const TIMEOUT_MS = 600
/** Holdfast reserves one of these connections. */
const POOL_SIZE = 4

interface Shop {
  readonly hf: Holdfast<unknown>
  /** How many transactions can be open at once. */
  readonly capacity: number
  execute(tx: unknown, statement: string): PromiseLike<unknown>
  orders(): Promise<number[]>
}

async function openShop(driver: 'pg' | 'Knex' | 'SQLite'): Promise<Shop> {
  const db = await freshHoldfast(driver === 'SQLite' ? 'sqlite' : 'postgres')
  onTestFinished(async () => db[Symbol.asyncDispose]())
  await db.query('create table orders (id integer)')
  const orders = async () => (await db.query('select id from orders')).map(({ id }) => Number(id))
  const capacity = driver === 'SQLite' ? 1 : POOL_SIZE - 1
  if (driver !== 'Knex') {
    const hf = holdfast(db.url, { log: silentLog, ...(driver === 'pg' && { maxConnections: POOL_SIZE }) })
    onTestFinished(() => hf.close())
    return { hf, capacity, orders, execute: (tx, statement) => (tx as OwnTransaction).execute(statement) }
  }
  const library = knex({ client: 'pg', connection: db.url, pool: { min: 0, max: POOL_SIZE } })
  const pool = new pg.Pool({ connectionString: db.url })
  const hf = holdfastOnKnex(library, { pool, log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    await Promise.all([library.destroy(), pool.end()])
  })
  return { hf, capacity, orders, execute: (tx, statement) => (tx as typeof library).raw(statement) }
}

type Work = (tx: unknown, id: number) => Promise<void>
type Call = (id: number) => Promise<unknown>
const limits = { timeoutMs: TIMEOUT_MS }

const CALLS = {
  transaction: (hf, work) => (id) => hf.transaction((tx) => work(tx, id), limits),
  once: (hf, work) => (id) =>
    hf.once({ scope: 'test', idempotencyKey: `order-${id}` }, (tx) => work(tx, id), limits),
  // Steps have a queue of their own, but then wait for a connection together with other transactions.
  'sagaStep among transactions': (hf, work) => {
    const route = sagaStep(hf, { do: (tx, id) => work(tx, id as number), ...limits })
    return async (id) => {
      if (id % 10 !== 0) return hf.transaction((tx) => work(tx, id), limits)
      const headers = {
        'content-type': 'application/json',
        'holdfast-saga': `order-${id}`,
        'holdfast-step': 'place',
        'holdfast-phase': 'do',
        'holdfast-epoch': '1',
      }
      const response = await route(new Request('http://shop/', { method: 'POST', headers, body: `${id}` }))
      if (!response.ok) throw Object.assign(new Error(await response.text()), { outcome: 'unknown' })
    }
  },
  'two-phase commit': async (hf, work) => {
    const payments = await openShop('pg')
    const twoPhase = createTwoPhase(hf, { orders: hf, payments: payments.hf })
    return (id) =>
      twoPhase.transaction(async (tx) => {
        await payments.execute(tx.payments, `insert into orders values (${id})`)
        await work(tx.orders, id)
      }, limits)
  },
  'clients that hang up': (hf, work) => (id) =>
    hf.transaction((tx) => work(tx, id), { signal: AbortSignal.timeout(id % 4 === 1 ? 1 : TIMEOUT_MS) }),
  'mixed timeouts': (hf, work) => (id) =>
    hf.transaction((tx) => work(tx, id), { timeoutMs: id % 4 === 1 ? 0.6 * TIMEOUT_MS : TIMEOUT_MS }),
} satisfies Record<string, (hf: Holdfast<unknown>, work: Work) => Call | Promise<Call>>

/** Sends three times as many calls as the shop can serve, until `stop` is called. */
async function startRush(shop: Shop, kind: keyof typeof CALLS) {
  const begun: number[] = []
  const outcomes = new Map<number, string>()
  const call = await CALLS[kind](shop.hf, async (tx, id) => {
    // On SQLite, a transaction waits for its turn at its first statement.
    await shop.execute(tx, `insert into orders values (${id})`)
    begun.push(id)
    await sleep(WORK_MS)
  })
  const calls: Promise<unknown>[] = []
  const send = (): void => {
    const id = calls.length
    const outcome = call(id).then(
      () => 'committed',
      (error: { outcome?: string }) => error.outcome ?? 'not-applied',
    )
    calls.push(outcome.then((ended) => outcomes.set(id, ended)))
  }
  const timer = setInterval(send, WORK_MS / shop.capacity / 3)
  const stop = () => {
    clearInterval(timer)
    return Promise.all(calls)
  }
  onTestFinished(async () => void (await stop()))
  const failures = () => [...outcomes.values()].filter((outcome) => outcome !== 'committed').length
  await until(() => failures() >= 10 * shop.capacity, { what: 'the overload' })
  begun.length = 0
  return { begun, outcomes, stop }
}

/** Keeps as many transactions open as the shop allows, until the result is disposed. */
async function occupyPool({ hf, capacity, execute }: Shop) {
  const releases: (() => void)[] = []
  const hold = async (tx: unknown) => {
    await execute(tx, 'select 1')
    await new Promise<void>((resolve) => releases.push(resolve))
  }
  const open = Array.from({ length: capacity }, () => hf.transaction(hold, { timeoutMs: LONG_WAIT_MS }))
  await until(() => releases.length === capacity)
  return {
    releaseOne: () => releases[0]?.(),
    async [Symbol.asyncDispose]() {
      for (const release of releases) release()
      await Promise.all(open)
    },
  }
}

describe.each(['pg', 'Knex', 'SQLite'] as const)('an overloaded pool of %s', (driver) => {
  const kinds: (keyof typeof CALLS)[] = [
    'transaction',
    'once',
    'sagaStep among transactions',
    'two-phase commit',
  ]
  if (driver === 'pg') kinds.push('clients that hang up', 'mixed timeouts')

  it.each(kinds)('keeps committing: %s', async (kind) => {
    const shop = await openShop(driver)
    const { begun, outcomes, stop } = await startRush(shop, kind)
    // A stall of the machine makes transactions time out, so wait for a series that has had none.
    const length = 8 * shop.capacity
    await until(
      () => {
        const series = begun.filter((id) => outcomes.has(id)).slice(-length)
        const committed = series.filter((id) => outcomes.get(id) === 'committed')
        const hasStep = !kind.startsWith('sagaStep') || committed.some((id) => id % 10 === 0)
        return committed.length >= 0.85 * length && hasStep
      },
      { what: 'most transactions that begin to commit' },
    )
    await stop()
    const stored = await shop.orders()
    const committed = [...outcomes.keys()].filter((id) => outcomes.get(id) === 'committed')
    expect(stored.filter((id) => outcomes.get(id) !== 'unknown').sort()).toEqual(committed.sort())
  })

  // Formatting a stack trace costs more than a transaction, so a flood of timeouts would starve the commits.
  it.each(['transaction', 'once', 'two-phase commit'] as const)(
    'formats no stack trace for a timeout in the queue, but still names its caller: %s',
    async (kind) => {
      const shop = await openShop(driver)
      const call = await CALLS[kind](shop.hf, async (tx) => void (await shop.execute(tx, 'select 1')))
      await until(() => call(0).then(() => true), { what: 'the first use' })
      await using _ = await occupyPool(shop)
      async function placeOrder(id: number): Promise<void> {
        await call(id)
      }
      using format = vi.spyOn(Error, 'prepareStackTrace')
      const ended = await Promise.allSettled([1, 2, 3].map(placeOrder))
      // In a two-phase commit, the timeout leaves a branch first, so its caller has to be appended.
      if (kind !== 'two-phase commit') expect(format).toHaveBeenCalledTimes(0)
      const timeout = { code: 'TRANSACTION_TIMEOUT', stack: expect.stringContaining('placeOrder') }
      for (const one of ended) expect(one).toMatchObject({ reason: timeout })
    },
  )

  it('keeps the order of arrival after a single abort', async () => {
    const shop = await openShop(driver)
    const begun: number[] = []
    const order = (id: number, signal?: AbortSignal) =>
      shop.hf.transaction(
        async (tx) => {
          await shop.execute(tx, 'select 1')
          begun.push(id)
        },
        { signal, timeoutMs: LONG_WAIT_MS },
      )
    await using occupied = await occupyPool(shop)
    const aborted = order(-1, AbortSignal.timeout(TIMEOUT_MS)).catch(() => {})
    const older = [order(0), order(1)]
    await aborted
    const newer = [order(2), order(3)]
    occupied.releaseOne()
    await Promise.all([...older, ...newer])
    expect(begun).toEqual([0, 1, 2, 3])
  })
})

it('completes jobs with default retries after a rush has used up some of their attempts', async () => {
  const shop = await openShop('pg')
  let failures = 0
  const bill = shop.hf.job('bill', async (id: number, { transaction }) => {
    const work = async (tx: unknown) => {
      await shop.execute(tx, `insert into orders values (${id})`)
      await sleep(WORK_MS)
    }
    // This timeout is enough for the work, but rarely for the queue of the rush.
    await transaction('bill', work, { timeoutMs: 0.75 * TIMEOUT_MS }).catch((error: unknown) => {
      failures += 1
      throw error
    })
  })
  await shop.hf.worker([bill]).start()
  const rush = await startRush(shop, 'transaction')
  const jobs: Awaited<ReturnType<typeof bill.start>>[] = []
  // A job can be lucky and get its connection in time, so keep starting jobs until an attempt has failed.
  await until(
    async () => {
      jobs.push(await bill.start(shop.hf, -1 - jobs.length))
      return jobs.length >= 3 && failures > 0
    },
    { intervalMs: WORK_MS, what: 'an attempt to fail' },
  )
  await rush.stop()
  await Promise.all(jobs.map((job) => job.result()))
  const billed = (await shop.orders()).filter((id) => id < 0)
  expect(billed.sort((a, b) => b - a)).toEqual(jobs.map((_, n) => -1 - n))
})
