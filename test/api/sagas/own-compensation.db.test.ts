/** A request takes a seat and starts the checkout in one transaction. The saga's `compensate` gives the seat back. */
import { HoldfastError, type OwnTransaction, type SagaContext, silentLog, sql } from 'holdfast'
import { checkUpgrade, createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'

const ANN = { actor: 'ann' }
const note = (what: string) => (tx: OwnTransaction, order: string) =>
  tx.execute(sql`insert into effect select count(*), ${`${what} ${order}`} from effect`)
const compensate = note('release')
const awaitPayment = async (s: SagaContext, _order: string) => void (await s.receive('paid'))

describe.each(inThisRun(storeKinds))("a saga's compensate on %s", (kind) => {
  async function openShop() {
    const db = await freshHoldfast(kind, { log: silentLog })
    onTestFinished(() => db[Symbol.asyncDispose]() as Promise<void>)
    await db.query('create table effect (n integer, what text)')
    const effects = async () => (await db.query('select what from effect order by n')).map(({ what }) => what)
    return { hf: db.hf, admin: createAdmin(db.hf), effects }
  }

  it.each(['the caller', 'a transaction', 'a process without the option', 'an operator', 'a timeout'])(
    'runs once if %s ends the saga before its first step',
    async (cause) => {
      const { hf, admin, effects } = await openShop()
      const checkout = hf.saga('checkout', awaitPayment, { compensate })
      const worker = hf.worker([checkout])
      const start = cause === 'a timeout' ? { totalTimeoutMs: 60_000 } : { delayMs: 86_400_000 }
      const saga = await checkout.start(hf, 'a', { id: 'a', ...start })
      if (cause === 'the caller') await saga.cancel()
      if (cause === 'a transaction') await hf.transaction((tx) => saga.cancel(tx))
      if (cause === 'a process without the option') await hf.saga('checkout', awaitPayment).get('a').cancel()
      if (cause === 'an operator') await admin.run({ action: 'work.cancel', filter: { ids: ['a'] } }, ANN)
      if (cause === 'a timeout') await advance(hf.worker([hf.job('other', () => {})]), 61_000)
      await worker.drain()
      await saga.cancel()
      await worker.drain()
      expect(await saga.state()).toBe(cause === 'a timeout' ? 'failed' : 'cancelled')
      expect(await effects()).toEqual(['release a'])
    },
  )

  it.each([false, true])('runs after all other compensations (alwaysReplay: %s)', async (alwaysReplay) => {
    const { hf, admin, effects } = await openShop()
    const checkout = hf.saga(
      'checkout',
      async (s, order: string) => {
        await s.transaction('charge', () => {}, { compensate: (tx) => note('refund')(tx, order) })
        await s.step('ship', () => Promise.reject(new Error('no courier')), {
          retry: { maxAttempts: 1 },
          compensateLater: true,
          async compensate({ attempt }) {
            if (attempt === 1) throw new Error('busy')
            await hf.transaction((tx) => note('recall')(tx, order))
          },
        })
      },
      { compensate },
    )
    await checkout.start(hf, 'a', { id: 'a' })
    await advance(hf.worker([checkout], { alwaysReplay }), 60_000)
    const seen = await effects()
    expect([seen.slice(0, 2).sort(), seen.slice(2)]).toEqual([['recall a', 'refund a'], ['release a']])
    expect((await admin.workItem('a'))?.timeline).toContainEqual(
      expect.objectContaining({ step: 'compensate', kind: 'compensate', status: 'done' }),
    )
  })

  it('runs for a completed child and for a queued child of a cancelled parent', async () => {
    const { hf, effects } = await openShop()
    const done = hf.saga('done', async (_s, _order: string) => {}, { compensate })
    const queued = hf.saga('queued', awaitPayment, { compensate })
    const parent = hf.saga('parent', async (s) => {
      await s.child('first', done, 'a')
      await s.child('second', queued, 'b')
    })
    const saga = await parent.start(hf)
    await hf.worker([parent, done]).drain()
    await saga.cancel()
    await hf.worker([parent, done]).drain()
    await hf.worker([parent, done, queued]).drain()
    expect([await saga.state(), await effects()]).toEqual(['cancelled', ['release b', 'release a']])
  })

  it('runs neither after a completion nor after abandon, which says so', async () => {
    const { hf, admin, effects } = await openShop()
    const checkout = hf.saga('checkout', awaitPayment, { compensate })
    await (await checkout.start(hf, 'a', { id: 'a' })).signal('paid')
    await checkout.start(hf, 'b', { id: 'b' })
    const abandon = { action: 'work.abandon', filter: { ids: ['b'] } } as const
    expect(JSON.stringify(await admin.run(abandon, { ...ANN, dryRun: true }))).toContain('does not run its')
    await admin.run({ ...abandon, acceptRisk: true }, ANN)
    await hf.worker([checkout]).drain()
    expect([await checkout.get('a').state(), await effects()]).toEqual(['completed', []])
  })

  it('rolls back and retries if it throws, and is stuck after a final error', async () => {
    const { hf, admin, effects } = await openShop()
    const errors = [new Error('busy'), Object.assign(new Error('typo'), { final: true })]
    const checkout = hf.saga('checkout', awaitPayment, {
      async compensate(tx, order) {
        await compensate(tx, order)
        if (errors.length > 0) throw errors.shift()
      },
    })
    const [saga, worker] = [await checkout.start(hf, 'a'), hf.worker([checkout])]
    await saga.cancel()
    await advance(worker, 60_000)
    await expect(saga.result()).rejects.toThrow(/the compensate option.*typo/)
    await admin.run({ action: 'work.retry', filter: { ids: [saga.id] } }, ANN)
    await worker.drain()
    expect([await saga.state(), await effects()]).toEqual(['cancelled', ['release a']])
  })

  it('keeps an operator from retrying the saga without confirmation', async () => {
    const { hf, admin } = await openShop()
    const errors = [new Error('bug')]
    const charge = () => {
      if (errors.length > 0) throw Object.assign(errors.shift() as Error, { final: true })
    }
    const checkout = hf.saga('checkout', (s, _order: string) => s.transaction('charge', charge), {
      compensate,
    })
    const [saga, worker] = [await checkout.start(hf, 'a'), hf.worker([checkout])]
    await worker.drain()
    const retry = { action: 'work.retry', filter: { ids: [saga.id] } } as const
    expect(JSON.stringify(await admin.run(retry, ANN).catch(String))).toContain('has undone its start')
    await worker.drain()
    expect(await saga.state()).toBe('failed')
    await admin.run({ ...retry, acceptRepeats: ['compensate'] }, ANN)
    await worker.drain()
    expect(await saga.state()).toBe('completed')
  })

  it('does not run for a saga that was started before the option was added', async () => {
    const { hf, effects } = await openShop()
    const before = hf.saga('checkout', awaitPayment)
    await before.start(hf, 'waiting', { id: 'waiting' })
    await hf.worker([before]).drain()
    await before.start(hf, 'queued', { id: 'queued' })
    const checkout = hf.saga('checkout', awaitPayment, { compensate })
    await checkout.start(hf, 'new', { id: 'new' })
    for (const id of ['waiting', 'queued', 'new']) await checkout.get(id).cancel()
    await hf.worker([checkout]).drain()
    expect(await checkout.get('waiting').state()).toBe('cancelled')
    expect((await effects()).filter((effect) => String(effect).startsWith('release'))).toEqual([
      'release new',
    ])
  })

  it.each([
    [compensate, ['release a']],
    [false as const, []],
  ])('waits if the code of a worker lacks the option, until that is %s', async (option, expected) => {
    const { hf, effects } = await openShop()
    const refuse = async (_s: SagaContext, _order: string) => {
      throw new HoldfastError('STEP_REFUSED', { reason: 'sold out' })
    }
    const saga = await hf.saga('checkout', refuse, { compensate }).start(hf, 'a')
    const old = hf.saga('checkout', refuse)
    await hf.worker([old]).drain()
    expect(await saga.state()).toBe('compensating')
    expect(JSON.stringify(await checkUpgrade(hf, [old]))).toContain('the compensate option')
    await advance(hf.worker([hf.saga('checkout', refuse, { compensate: option })]), 600_000)
    expect([await saga.state(), await effects()]).toEqual(['failed', expected])
  })

  it('cannot be combined with debounce, which would drop a start without undoing it', async () => {
    const { hf } = await openShop()
    const define = () => hf.saga('checkout', awaitPayment, { compensate, debounce: { periodMs: 60_000 } })
    expect(define).toThrow('debounce and compensate cannot be used together')
  })
})
