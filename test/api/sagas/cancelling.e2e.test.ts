/**
 * The database decides between a cancellation and a point of no return. A timeout is a failure.
 * @module-tag slow
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { type SagaContext, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { holdfast } from '../../cli/run.ts'
import { freshShop, openShop } from '../messages/shop.ts'

const ANN = { actor: 'ann' }
type Ending = (s: SagaContext, pass: () => void) => Promise<unknown>
const POINTS: Record<string, Ending> = {
  pivot: (s, pass) => s.pivot('charge', pass),
  confirmation: (s, pass) => s.tcc('card', { try() {}, confirm: pass, cancel() {} }),
  completion: async () => {},
}

describe.each(storeKinds)('a cancellation on %s', (kind) => {
  it.each(Object.keys(POINTS))("takes effect if it commits just before the saga's %s", async (point) => {
    const { hf, url } = await freshShop(kind)
    const web = openShop(url).hf
    const [passed, compensated] = [new Set<string>(), new Map<string, unknown>()]
    const inWeb = web.saga('checkout', async () => {})
    const checkout = hf.saga('checkout', async (s) => {
      const id = s.sagaId
      const ending = POINTS[point] as Ending
      const reservation = point === 'confirmation' && (await ending(s, () => void passed.add(id)))
      // The step cancels its own saga and returns right after that commit, before the worker can be notified.
      await s.step('reserve', () => web.transaction((tx) => inWeb.get(id).cancel(tx)), {
        compensate: ({ result }) => void compensated.set(id, result),
      })
      if (reservation === false) await ending(s, () => void passed.add(id))
    })
    await hf.worker([checkout]).start()
    for (let i = 0; i < 8; i++)
      await expect(checkout.run(undefined)).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect([passed.size, [...compensated.values()]]).toEqual([0, Array(8).fill(true)])
  })

  it.each(Object.keys(POINTS))(
    'returns true if and only if it has prevented the %s, regardless of timing',
    async (point) => {
      const { hf, url } = await freshShop(kind)
      const inWeb = openShop(url).hf.saga('checkout', async () => {})
      const [passed, answers] = [new Set<string>(), new Map<string, Promise<boolean>>()]
      const checkout = hf.saga('checkout', async (s, i: number) => {
        await s.step('reserve', async () => {
          answers.set(
            s.sagaId,
            answers.get(s.sagaId) ?? sleep(i % 7).then(() => inWeb.get(s.sagaId).cancel()),
          )
          await sleep(i % 5)
        })
        await POINTS[point]?.(s, () => void passed.add(s.sagaId))
      })
      await hf.worker([checkout]).start()
      for (let i = 0; i < 70; i++) {
        const handle = await checkout.start(hf, i)
        const isCompleted = await handle.result().then(
          () => true,
          () => false,
        )
        const isAccepted = await answers.get(handle.id)
        expect({ isCompleted, hasPassed: passed.has(handle.id) }).toEqual({
          isCompleted: !isAccepted,
          hasPassed: !isAccepted && point !== 'completion',
        })
      }
    },
  )

  it('is rejected during and after the pivot: cancel() returns false, and an operator is told why', async () => {
    const { hf } = await freshShop(kind)
    let finish: (() => void) | undefined
    const checkout = hf.saga('checkout', async (s) => {
      const after = await s.pivot('charge', () => new Promise<void>((resolve) => (finish = resolve)))
      await after.receive('packed')
    })
    const admin = createAdmin(hf)
    await hf.worker([checkout]).start()
    const order = await checkout.start(hf, undefined, { id: 'a' })
    await until(() => finish !== undefined)
    expect(await order.cancel()).toBe(false)
    finish?.()
    await until(async () => (await admin.workItem('a'))?.waitsFor === 'signal')
    expect(await hf.transaction((tx) => order.cancel(tx))).toBe(false)
    expect(await admin.run({ action: 'work.cancel', filter: { ids: ['a'] } }, ANN)).toMatchObject({
      ids: [],
      skipped: [{ reason: expect.stringContaining('point of no return') }],
    })
    await order.signal('packed')
    await order.result()
  })

  it('still applies if the saga was already failing, and an operator retries it', async () => {
    const { hf } = await freshShop(kind)
    let charges = 0
    const checkout = hf.saga('checkout', async (s) => {
      const compensate = async () => expect(await checkout.get('a').cancel()).toBe(true)
      await s.step('charge', () => (++charges === 1 ? Promise.reject(new Error('down')) : 0), {
        retry: { maxAttempts: 1 },
        compensate,
      })
    })
    const [worker, order] = [hf.worker([checkout]), await checkout.start(hf, undefined, { id: 'a' })]
    await worker.drain()
    expect((await createAdmin(hf).run({ action: 'work.retry', filter: { all: true } }, ANN)).ids).toEqual([
      'a',
    ])
    await worker.drain()
    expect([await order.state(), charges]).toEqual(['cancelled', 1])
  })
})

describe.each(storeKinds)('a timeout on %s', (kind) => {
  async function scene() {
    const errors: string[] = []
    const log = { ...silentLog, error: (...line: unknown[]) => void errors.push(JSON.stringify(line)) }
    const shop = await freshShop(kind, { log })
    return { ...shop, errors, admin: createAdmin(shop.hf) }
  }

  it('is logged and shown for sagas that were still waiting for a rate limit, and retrying them respects that limit', async () => {
    const { hf, url, admin, errors } = await scene()
    let sent = 0
    const mail = hf.saga('mail', (s) => s.step('send', () => void sent++), {
      totalTimeoutMs: 300_000,
      rate: { limit: 5, perMs: 600_000 },
    })
    await Promise.all(Array.from({ length: 20 }, () => mail.start(hf, undefined)))
    const worker = hf.worker([mail])
    await advance(worker, 1_300_000)
    expect([sent, errors.length]).toEqual([5, 15])
    expect((await admin.failures())?.groups).toMatchObject([
      { count: { value: 15 }, reason: expect.stringContaining('its timeout') },
    ])
    expect((await holdfast(['status', '--max-stuck', '0', '--max-dead', '0', '--store', url])).code).toBe(1)
    expect((await admin.run({ action: 'work.retry', filter: { all: true } }, ANN)).ids).toHaveLength(15)
    await worker.drain()
    expect(sent).toBe(10)
    for (let window = 0; window < 2; window++) await advance(worker, 601_000)
    expect(sent).toBe(20)
  })

  it("reports the step's last error as its cause, and an operator's retry reuses the step's idempotency key", async () => {
    const { hf, admin } = await scene()
    const keys = new Set<string>()
    let isDown = true
    const send = ({ idempotencyKey: key }: { idempotencyKey: string }) =>
      keys.add(key) && isDown && Promise.reject(new Error('no route'))
    const mail = hf.saga('mail', (s) => s.step('send', send, { retry: { maxAttempts: 1_000 } }), {
      totalTimeoutMs: 120_000,
    })
    const [worker, handle] = [hf.worker([mail]), await mail.start(hf, undefined, { id: 'a' })]
    await advance(worker, 200_000)
    await expect(handle.result()).rejects.toMatchObject({
      code: 'WORK_FAILED',
      details: { error: { code: 'WORK_TIMEOUT', causes: [{ message: 'no route' }] } },
    })
    expect((await admin.workItem('a'))?.why).toMatch(/its timeout.*"send".*no route/)
    isDown = false
    await admin.run({ action: 'work.retry', filter: { all: true } }, ANN)
    await worker.drain()
    expect([await handle.state(), keys.size]).toEqual(['completed', 1])
  })
})
