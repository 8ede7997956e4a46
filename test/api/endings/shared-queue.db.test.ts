/** A queue that several callers share starts each task in the async context of the one before it. */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { type HoldfastOptions, outside, silentLog } from 'holdfast'
import { createLocks } from 'holdfast/lock'
import { describe, expect, it } from 'vitest'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { freshShop, record } from '../messages/shop.ts'
import { refuse } from './shop.ts'

/** `inHandler` runs a task in the context of a handler that is running, and that fails once `release` is called. */
async function shopWithHandler(kind: StoreKind, options?: HoldfastOptions) {
  const shop = await freshShop(kind, options)
  const begun = Promise.withResolvers<AsyncResource>()
  const released = Promise.withResolvers<void>()
  const slow = shop.orders.consumer('slow', {
    async placed() {
      begun.resolve(new AsyncResource('queue'))
      await released.promise
      await refuse()
    },
  })
  await shop.orders.publish(shop.hf, 'placed', { id: 'a', n: 1 })
  async function inHandler<T>(task: () => T | Promise<T>): Promise<T> {
    const result = (await begun.promise).runInAsyncScope(task)
    released.resolve()
    return result
  }
  return { ...shop, slow, inHandler }
}

describe.each(inThisRun(storeKinds))("in the context of another request's handler on %s", (kind) => {
  it("a job's transaction and report belong to the job", async () => {
    const tenant = new AsyncLocalStorage<string>()
    const context = {
      capture: () => tenant.getStore(),
      restore: (value: string, run: () => unknown) => tenant.run(value, run),
    }
    const { hf, slow, inHandler, effects } = await tenant.run('other', () =>
      shopWithHandler(kind, { context }),
    )
    const job = hf.job('sync', (_, { transaction, report }) =>
      inHandler(() => {
        report('half')
        return transaction('save', (tx) => record(tx, `synced for ${tenant.getStore()}`))
      }),
    )
    const handle = await tenant.run('acme', () => job.start(hf, undefined))
    await hf.worker([job, slow]).start()
    await handle.result()
    expect([await effects(), await handle.progress()]).toEqual([['synced for acme'], 'half'])
  })

  it("a job's transaction still refuses another one inside it", async () => {
    const { hf, slow, inHandler } = await shopWithHandler(kind)
    const job = hf.job('nests', (_, { transaction }) =>
      inHandler(() => transaction('outer', () => transaction('inner', () => {}))),
    )
    await hf.worker([job, slow]).start()
    await expect(job.run(undefined)).rejects.toThrow('a transaction is already open here')
  })

  it("a saga's calls and their branches belong to the saga", async () => {
    const { hf, slow, inHandler, effects } = await shopWithHandler(kind)
    const saga = hf.saga('sync', (s) =>
      inHandler(() =>
        s.all('both', {
          saves: (b) => b.transaction('save', (tx) => record(tx, 'synced')),
          writes: () => hf.transaction((tx) => record(tx, 'repeated')).catch((error) => error.message),
        }),
      ),
    )
    await hf.worker([saga, slow]).start()
    expect((await saga.run(undefined)).writes).toContain('the code of a saga runs again')
    expect(await effects()).toEqual(['synced'])
  })

  it("a request's transaction is refused and logged, and works in outside", async () => {
    const errors: string[] = []
    const { hf, slow, inHandler, effects } = await shopWithHandler(kind, {
      log: { ...silentLog, error: (message: string) => errors.push(message) },
    })
    await hf.worker([slow]).start()
    const write = (what: string) => hf.transaction((tx) => record(tx, what))
    const [refused] = await inHandler(() =>
      Promise.allSettled([write('refused'), outside(() => write('stored'))]),
    )
    expect(refused).toMatchObject({ reason: { message: expect.stringMatching(/shared queue.*outside\(/) } })
    expect([errors[0], await effects()]).toEqual(['refused a call outside a transaction', ['stored']])
  })
})

describe('a lock', () => {
  it("fences a job's transaction in the context of other work, but no write in outside", async () => {
    const { hf, effects } = await freshShop('postgres')
    const locks = createLocks(hf)
    const elsewhere = new AsyncResource('queue')
    const job = hf.job('debit', (_, { transaction }) =>
      elsewhere.runInAsyncScope(() =>
        locks
          .withLock('account', async () => {
            await outside(async () => {
              await locks.forceRelease('account')
              await locks.withLock('account', () => hf.transaction((tx) => record(tx, 'next holder')))
            })
            await transaction('debit', (tx) => record(tx, 'former holder')).catch(() => {})
            await outside(() => hf.transaction((tx) => record(tx, 'audit')))
          })
          .catch(() => {}),
      ),
    )
    await hf.worker([job]).start()
    await job.run(undefined)
    expect(await effects()).toEqual(['next holder', 'audit'])
    await locks.close()
  })
})

it("lets the application's logger write to the database while it reports a refusal", async () => {
  const log = { ...silentLog, error: (message: string) => shop.hf.transaction((tx) => record(tx, message)) }
  const shop: Awaited<ReturnType<typeof freshShop>> = await freshShop('sqlite', { log })
  await shop.hf.transaction(() => shop.hf.transaction(() => {}).catch(() => {}))
  await until(async () => (await shop.effects()).length > 0)
  expect(await shop.effects()).toEqual(['refused a call outside a transaction'])
})
