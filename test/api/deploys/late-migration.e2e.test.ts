/** A second database is migrated only after the workers have started. */
import { inspect } from 'node:util'
import { holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { advance } from 'holdfast/testing'
import { createTwoPhase } from 'holdfast/two-phase'
import { describe, expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { SCHEMA_VERSION } from '../../../src/store/transaction/schema-check.ts'

const note = (what: string) => async (tx: OwnTransaction) =>
  void (await tx.execute(`insert into effect values ('${what}')`))

/** A step that used up its attempts would fail at once. */
const ONCE = { retry: { maxAttempts: 1 } }

async function shopAndBilling(kind: 'postgres' | 'sqlite' = 'postgres') {
  const warnings: string[] = []
  const warn = (text: string, fields?: object) => void warnings.push(`${text}: ${inspect(fields)}`)
  const shop = await freshHoldfast(kind, { log: { ...silentLog, warn } })
  const database = kind === 'postgres' ? await freshDatabase() : undefined
  const folder = tempFolder('billing')
  const billing = holdfast(database?.url ?? `sqlite:${folder.file('billing.db')}`, { log: silentLog })
  onTestFinished(async () => {
    await shop[Symbol.asyncDispose]()
    await billing.close()
    await database?.drop()
    folder.remove()
  })
  for (const hf of [shop.hf, billing])
    await hf.transaction((tx) => tx.execute('create table effect (what text)'))
  const effectsIn = async (hf: typeof billing) =>
    (await hf.transaction((tx) => tx.query('select what from effect'))).map(({ what }) => what)
  return {
    hf: shop.hf,
    billing,
    effects: async () => [...(await effectsIn(shop.hf)), ...(await effectsIn(billing))],
    /** Waits until the log has named the remedy, or the work has stopped waiting. */
    hasMetIt: (handle: { state(): Promise<string> }) =>
      until(
        async () =>
          /holdfast migrate|update holdfast/.test(warnings.join()) || (await handle.state()) === 'failed',
      ),
  }
}

type Shop = Awaited<ReturnType<typeof shopAndBilling>>

const checkoutOf = ({ hf, billing }: Shop) =>
  hf.saga('checkout', async (s) => {
    await s.transaction('reserve', note('reserved'), { compensate: note('released') })
    await s.transaction('charge', note('charged'), { on: billing, ...ONCE })
  })

describe.each(['postgres', 'sqlite'] as const)('on %s', (kind) => {
  it('lets a step wait for the tables of its database', async () => {
    const shop = await shopAndBilling(kind)
    const checkout = checkoutOf(shop)
    await shop.hf.worker([checkout]).start()
    const order = await checkout.start(shop.hf)
    await shop.hasMetIt(order)
    await shop.billing.migrate()
    await order.result()
    expect(await shop.effects()).toEqual(['reserved', 'charged'])
  })

  it('retries a job that calls a database without tables', async () => {
    const { hf, billing, effects, hasMetIt } = await shopAndBilling(kind)
    const charge = hf.job('charge', () =>
      billing.once({ scope: 'test', idempotencyKey: 'o-1' }, note('charged')),
    )
    await hf.worker([charge]).start()
    const job = await charge.start(hf)
    await hasMetIt(job)
    await billing.migrate()
    await job.result()
    expect(await effects()).toEqual(['charged'])
  })
})

it.each(['missing', 'too new'])('lets a two-phase step wait for tables that are %s', async (state) => {
  const { hf, billing, effects, hasMetIt } = await shopAndBilling()
  const setVersion = (version: number) =>
    billing.transaction((tx) =>
      tx.execute(`update holdfast.holdfast_schema set version = ${version}, readable_from = ${version}`),
    )
  if (state === 'too new') await billing.migrate().then(() => setVersion(SCHEMA_VERSION + 1))
  const both = createTwoPhase(hf, { billing })
  const checkout = hf.saga('checkout', (s) =>
    s.twoPhase('charge', both, (tx) => note('charged')(tx.billing), ONCE),
  )
  await hf.worker([checkout, both.recovery]).start()
  const order = await checkout.start(hf)
  await hasMetIt(order)
  await (state === 'missing' ? billing.migrate() : setVersion(SCHEMA_VERSION))
  await order.result()
  expect(await effects()).toEqual(['charged'])
})

it('ends the wait when the saga is cancelled', async () => {
  const shop = await shopAndBilling()
  const checkout = checkoutOf(shop)
  await shop.hf.worker([checkout]).start()
  const order = await checkout.start(shop.hf)
  await shop.hasMetIt(order)
  await order.cancel()
  await expect.poll(() => order.state()).toBe('cancelled')
  expect(await shop.effects()).toEqual(['reserved', 'released'])
})

it('ends the wait after totalTimeoutMs', async () => {
  const shop = await shopAndBilling()
  const checkout = checkoutOf(shop)
  const worker = shop.hf.worker([checkout])
  await worker.start()
  const order = await checkout.start(shop.hf, undefined, { totalTimeoutMs: 600_000 })
  await shop.hasMetIt(order)
  await advance(worker, 600_000)
  await expect.poll(() => order.state()).toBe('failed')
  expect(await shop.effects()).toEqual(['reserved', 'released'])
})

it("fails a step that misspells one of Holdfast's tables", async () => {
  const { hf, billing } = await shopAndBilling()
  await billing.migrate()
  let runs = 0
  const misspelled = (tx: OwnTransaction) => {
    runs += 1
    return tx.query('select from holdfast.holdfast_works')
  }
  const retry = { maxAttempts: 3 }
  const report = hf.saga('report', (s) => s.transaction('count', misspelled, { on: billing, retry }))
  await hf.worker([report]).start()
  await expect((await report.start(hf)).result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
  expect(runs).toBe(3)
})

it('fails a job and a plain step after their attempts if the database is never migrated', async () => {
  const { hf, billing } = await shopAndBilling()
  let runs = 0
  const charge = () => {
    runs += 1
    return billing.once({ scope: 'test', idempotencyKey: 'o-1' }, note('charged'))
  }
  const retry = { maxAttempts: 3 }
  const job = hf.job('charge', charge, { retry })
  const saga = hf.saga('checkout', (s) => s.step('charge', charge, { retry }))
  await hf.worker([job, saga]).start()
  for (const handle of [await job.start(hf), await saga.start(hf)])
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
  expect(runs).toBe(6)
})
