/** A compensation that has captured a random value would undo something else after a replay. */
import { randomUUID } from 'node:crypto'
import { Session } from 'node:inspector'
import type { JobDefinition, OwnTransaction, SagaContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { expect, it, onTestFinished, vi } from 'vitest'
import { freshShop } from '../messages/shop.ts'

type Code = (
  s: SagaContext,
  payments: Set<unknown>,
  child: JobDefinition<OwnTransaction, number, void>,
) => Promise<unknown>

let counter = 0

/** The compensation names the variable `paymentId`, like one that the saga has written itself. */
const charge = (s: SagaContext, payments: Set<unknown>, paymentId: unknown) =>
  s.step('charge', () => void payments.add(paymentId), { compensate: () => void payments.delete(paymentId) })

const RANDOM: Record<string, Code> = {
  randomUUID: (s, payments) => charge(s, payments, randomUUID()),
  'Math.random': (s, payments) => charge(s, payments, Math.random()),
  'Date.now': (s, payments) => charge(s, payments, Date.now()),
  'new Date': (s, payments) => charge(s, payments, new Date()),
  'a counter': (s, payments) => charge(s, payments, ++counter),
  "an object's field": (s, payments) => charge(s, payments, { order: { id: randomUUID() } }),
  'a branch of s.all': (s, payments) => s.all('pay', { card: (b) => charge(b, payments, randomUUID()) }),
  'an earlier step, through a variable': async (s, payments) => {
    let id: string | undefined
    await s.step('draw', () => {
      id = 'drawn'
    })
    await charge(s, payments, id)
  },
  'a loop after a wait': async (s, payments) => {
    await s.sleep('pause', 1)
    for (const paymentId of [randomUUID(), randomUUID()])
      await s.transaction('charge', () => void payments.add(paymentId), {
        compensate: () => void payments.delete(paymentId),
      })
  },
  'the second use of a helper': async (s, payments) => {
    await charge(s, new Set(), 'deposit')
    await charge(s, payments, randomUUID())
  },
  'a template in the compensation of a child': (s, payments, child) => {
    const paymentId = randomUUID()
    return s.child('charge', child, paymentId.length, {
      compensate: () => void payments.delete(`refund ${paymentId}`),
    })
  },
  's.tcc': (s, payments) => {
    const paymentId = randomUUID()
    return s.tcc('charge', {
      try: () => void payments.add(paymentId),
      confirm() {},
      cancel: () => void payments.delete(paymentId),
    })
  },
}

const DETERMINISTIC: Record<string, Code> = {
  's.id, s.now and s.random': async (s, payments) => {
    await s.sleep('pause', 5)
    await charge(s, payments, [s.id(), new Date(s.now()), s.random()])
  },
  "a step's result that it changes": async (s, payments) => {
    const result = await s.step('draw', () => ({ ids: [randomUUID()] as string[] }))
    result.ids.push('more')
    await charge(s, payments, result)
  },
  'the order in which concurrent steps have finished': async (s, payments) => {
    const finished: number[] = []
    const wait = (ms: number) => s.step(`wait ${ms}`, () => new Promise<void>((done) => setTimeout(done, ms)))
    await Promise.all([60, 1, 30].map((ms) => wait(ms).then(() => finished.push(ms))))
    await charge(s, payments, finished)
  },
  'a list that grows after the call': async (s, payments) => {
    const booked = ['first']
    const charging = charge(s, payments, booked)
    booked.push('second')
    await charging
  },
  'a shared list that other code changes meanwhile': async (s, payments) => {
    setTimeout(() => shared.push(randomUUID()))
    await charge(s, payments, shared)
  },
  'an instance that differs in each run': (s, payments) =>
    charge(s, payments, new URL(`https://shop.test/${randomUUID()}`)),
  "other words and members with the names of a step's timers": (s, payments) => {
    const [start, took, now, result] = [Date.now(), Math.random(), new Date(), randomUUID()]
    const context = { order: 'o-1', beganAtMs: Date.now() }
    return s.step('charge', () => void payments.add([start, took, now, result, context]), {
      compensate({ result }) {
        // start the refund
        const now = { took: 'start', note: `start of ${context.order}`, result }
        payments.delete(now.took)
      },
    })
  },
  'a value that contains itself': (s, payments) => {
    const order: { self?: object } = {}
    order.self = order
    return charge(s, payments, order)
  },
}
const shared: string[] = []

async function run(code: Code) {
  const { hf } = await freshShop('sqlite')
  const payments = new Set<unknown>()
  const child = hf.job('charge', (id: number) => void payments.add(id))
  const saga = hf.saga('checkout', async (s) => void (await code(s, payments, child)))
  const handle = await saga.start(hf, undefined)
  await hf.worker([saga, child]).start()
  return { hf, handle, payments }
}

it.for(Object.entries(RANDOM))('stops a saga before it charges with an id from %s', async ([, code]) => {
  const { handle, payments } = await run(code)
  await expect(handle.result()).rejects.toMatchObject({
    code: 'WORK_STUCK',
    message: expect.stringContaining('"paymentId"'),
  })
  expect(payments.size).toBe(0)
})

it.for(Object.entries(DETERMINISTIC))('runs a saga whose compensation uses %s', async ([, code]) => {
  const { handle, payments } = await run(code)
  await handle.result()
  expect(payments.size).toBe(1)
})

it('goes on after a deploy has replaced the random id', async () => {
  let isRepaired = false
  const { hf, handle, payments } = await run((s, all) => charge(s, all, isRepaired ? s.id() : randomUUID()))
  await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_STUCK' })
  isRepaired = true
  await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [handle.id] } }, { actor: 'ada' })
  await handle.result()
  expect(payments.size).toBe(1)
})

it('runs the code between steps only once more, however many sagas follow', async () => {
  const { hf } = await freshShop('sqlite')
  const runs = { count: 0 }
  const saga = hf.saga('checkout', async (s, order: number) => {
    runs.count += 1
    await charge(s, new Set(), order)
  })
  await hf.worker([saga]).start()
  for (const order of [1, 2, 3]) await saga.run(order)
  expect(runs.count).toBe(4)
})

it('does nothing if the inspector is unavailable', async () => {
  const connect = vi.spyOn(Session.prototype, 'connect').mockImplementation(() => {
    throw new Error('access denied')
  })
  onTestFinished(() => connect.mockRestore())
  const { handle, payments } = await run(RANDOM.randomUUID as Code)
  await handle.result()
  expect(payments.size).toBe(1)
})
