/**
 * After an operator's retry, `s.id()` and `s.random()` return their earlier value only if it may have been
 * used by a call that stays in the journal.
 */
import type { Holdfast, OwnTransaction, SagaContext, WorkDefinition } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { freshShop } from '../messages/shop.ts'

type Hf = Holdfast<OwnTransaction>
type Pay = (s: SagaContext, name: string | number) => Promise<unknown>
type Ship = (s: SagaContext) => Promise<unknown>
type Program = (s: SagaContext, pay: Pay, ship: Ship, child: ReturnType<typeof childOf>) => Promise<unknown>

const childOf = (hf: Hf, pay: Pay, ship: Ship) =>
  hf.saga('child', async (s, name: string | undefined) => {
    await pay(s, name ?? s.id())
    await ship(s)
  })

/**
 * Runs a program whose shipping fails twice, and retries it. The payment service deduplicates payments by
 * name.
 */
async function retryTwice(hf: Hf, program: Program) {
  const payments = new Map<unknown, string>()
  let failures = 0
  const pay: Pay = (s, name) =>
    s.step('pay', () => void (payments.has(name) || payments.set(name, 'paid')), {
      compensate: () => void payments.set(name, 'refunded'),
    })
  const ship: Ship = (s) =>
    s.step('ship', () => {
      if (++failures <= 2)
        throw Object.assign(new Error('no carrier'), { final: true, outcome: 'not-applied' })
    })
  const child = childOf(hf, pay, ship)
  const order = hf.saga('order', (s) => program(s, pay, ship, child))
  const worker = hf.worker([order, child] as WorkDefinition[])
  const { id, state } = await order.start(hf, undefined)
  const refusals: unknown[] = []
  for (let retry = 0; retry < 2; retry++) {
    await worker.drain()
    const report = await createAdmin(hf).run(
      { action: 'work.retry', filter: { ids: [id] } },
      { actor: 'ann' },
    )
    refusals.push(...report.skipped.map(({ reason }) => reason))
  }
  await worker.drain()
  return { state: await state(), payments: [...payments.values()], refusals }
}

const NEW_VALUE: Record<string, Program> = {
  'an id': (s, pay, ship) => pay(s, s.id()).then(() => ship(s)),
  'a random number': (s, pay, ship) => pay(s, s.random()).then(() => ship(s)),
  async 'an id generated after a step that is not repeated'(s, pay, ship) {
    await s.step('note', s.id(), () => {})
    await pay(s, s.id())
    await ship(s)
  },
  async 'an id generated before a sleep that is not repeated'(s, pay, ship) {
    const name = s.id()
    await s.sleep('wait', 1)
    await pay(s, name)
    await ship(s)
  },
  async 'an id generated in a branch whose sibling is not repeated'(s, pay, ship) {
    await s.all('both', { note: (b) => b.step('note', b.id(), () => {}), pay: (b) => pay(b, b.id()) })
    await ship(s)
  },
  async 'a random number that is passed to a branch'(s, pay, ship) {
    const name = s.random()
    await s.all('one', { pay: (b) => pay(b, name) })
    await ship(s)
  },
  'an id generated in a child saga': (s, _pay, _ship, child) => s.child('pay', child, undefined),
  'an id that is passed to a child': (s, _pay, _ship, child) => s.child('pay', child, s.id()),
}

describe.each(storeKinds)('the values of s.id() and s.random() after a retry, on %s', (kind) => {
  it.each(Object.entries(NEW_VALUE))(
    'change for a payment step that was refunded and runs again, if it uses %s',
    async (_, program) => {
      const { hf } = await freshShop(kind)
      expect(await retryTwice(hf, program)).toMatchObject({
        state: 'completed',
        payments: ['refunded', 'refunded', 'paid'],
      })
    },
  )

  it('stay the same for calls that are not repeated, across several retries', async () => {
    const { hf } = await freshShop(kind)
    const used = new Map<string, Set<unknown>>()
    const use = (name: string, value: unknown) => used.set(name, (used.get(name) ?? new Set()).add(value))
    const failing = new Set(['b', 'c', 'd'])
    const saga = hf.saga('order', async (s) => {
      const { inner } = await s.all('draw', { inner: async (branch) => branch.id() })
      use('inner', inner)
      for (const name of ['a', 'b', 'c', 'd']) {
        const value = `${s.id()} ${s.random()}`
        use(name, value)
        await s.step(name, value, () => {
          s.id() // an id from inside a step does not change later ids
          if (failing.delete(name))
            throw Object.assign(new Error('no'), { final: true, outcome: 'not-applied' })
        })
      }
    })
    const worker = hf.worker([saga])
    const { id, state } = await saga.start(hf, undefined)
    for (let retry = 0; retry < 3; retry++) {
      await worker.drain()
      await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [id] } }, { actor: 'ann' })
    }
    await worker.drain()
    expect(await state()).toBe('completed')
    expect([...used].map(([name, { size }]) => `${name} ${size}`)).toEqual([
      'inner 1',
      'a 1',
      'b 2',
      'c 2',
      'd 2',
    ])
  })

  it('stop a retry if a compensated step must reuse its id, because a step that is not repeated used the same id', async () => {
    const { hf } = await freshShop(kind)
    const { refusals } = await retryTwice(hf, async (s, pay, ship) => {
      const name = s.id()
      await s.step('note', name, () => {})
      await pay(s, name)
      await ship(s)
    })
    expect(refusals[0]).toContain('would run "pay" again with the ids')
  })
})
