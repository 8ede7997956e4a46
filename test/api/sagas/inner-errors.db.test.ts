/**
 * If a step lets the `not-applied` error of an inner call escape, the step itself may still have had an
 * effect.
 */
import { type Holdfast, HoldfastError, type OwnTransaction } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { callStep } from 'holdfast/http'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { freshShop } from '../messages/shop.ts'

type Hf = Holdfast<OwnTransaction>
const retry = { maxAttempts: 1 }
const refusing = async () => Response.json({ error: { code: 'STEP_REFUSED', reason: 'no' } }, { status: 409 })

const INNER: Record<string, (hf: Hf) => Promise<unknown>> = {
  'a failed statement': (hf) => hf.transaction((tx) => tx.execute('select nonsense')),
  'a rejected start': (hf) =>
    hf.job('receipt', () => {}, { schema: v.string() }).start(hf, null as never, { id: 'receipt' }),
  'a missing saga': (hf) =>
    hf
      .job('other', () => {})
      .get('none')
      .cancel(),
  'a copy of a Holdfast error': (hf) =>
    hf
      .transaction((tx) => tx.execute('select nonsense'))
      .catch((error) => Promise.reject(Object.assign(new Error('could not note the charge'), error))),
  'the refusal of another service': () =>
    callStep('http://stock.test/reserve', {
      saga: 'a~1',
      step: 'b',
      phase: 'do',
      epoch: 1n,
      fetch: refusing,
    }),
}

const OWN: Record<string, () => Error> = {
  STEP_REFUSED: () => new HoldfastError('STEP_REFUSED', { reason: 'declined' }),
  'an outcome': () => Object.assign(new Error('declined'), { outcome: 'not-applied' }),
  'an outcome and a code': () => Object.assign(new Error('no'), { outcome: 'not-applied', code: 'DECLINED' }),
}

/** Charges in each kind of call, then runs `after`. Returns the state of each saga, and the refunded kinds. */
async function chargeThen(hf: Hf, after: () => Promise<unknown>) {
  const refunded: string[] = []
  const refund = (name: string) => () => void refunded.push(name)
  const sagas = [
    hf.saga('step', (s) => s.step('charge', after, { retry, compensate: refund('step') })),
    hf.saga('tcc', (s) => s.tcc('charge', { try: after, confirm() {}, cancel: refund('tcc'), retry })),
    hf.saga('pivot', async (s) => void (await s.pivot('charge', after, { retry }))),
  ]
  const handles = await Promise.all(sagas.map((saga) => saga.start(hf, undefined)))
  await hf.worker(sagas).drain()
  return { states: await Promise.all(handles.map((handle) => handle.state())), refunded: refunded.sort() }
}

describe.each(storeKinds)('errors inside a step on %s', (kind) => {
  it.each(Object.entries(INNER))(
    "a step's outcome is unknown if it performs its effect and then throws because of %s",
    async (_, inner) => {
      const { hf } = await freshShop(kind)
      expect(await chargeThen(hf, () => inner(hf))).toEqual({
        states: ['failed', 'failed', 'stuck'],
        refunded: ['step', 'tcc'],
      })
    },
  )

  it.each(Object.entries(OWN))(
    'a step is not compensated if its own code refuses with %s',
    async (_, own) => {
      const { hf } = await freshShop(kind)
      expect(await chargeThen(hf, () => Promise.reject(own()))).toEqual({
        states: ['failed', 'failed', 'failed'],
        refunded: [],
      })
    },
  )

  it('a failed child job is compensated, and gets a new idempotency key when an operator retries its parent', async () => {
    const { hf } = await freshShop(kind)
    const payments = new Map<string, string>()
    const outcomes = new Set<unknown>()
    const charge = hf.job('charge', (_, { idempotencyKey: key }) => {
      if (!payments.has(key)) payments.set(key, 'paid')
      if (payments.size === 1) throw Object.assign(new Error('no receipt'), { final: true })
    })
    const compensate = () => void payments.set([...payments.keys()][0] as string, 'refunded')
    const order = hf.saga('order', (s) =>
      s.child('pay', charge, undefined, { compensate }).catch((error) => {
        outcomes.add(error.outcome)
        throw error
      }),
    )
    const worker = hf.worker([order, charge])
    const { id, state } = await order.start(hf, undefined)
    await worker.drain()
    expect([[...payments.values()], [...outcomes]]).toEqual([['refunded'], ['unknown']])
    await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [id] } }, { actor: 'ann' })
    await worker.drain()
    expect([await state(), [...payments.values()]]).toEqual(['completed', ['refunded', 'paid']])
  })
})
