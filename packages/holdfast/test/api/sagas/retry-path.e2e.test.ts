/** A retry repeats compensated steps. If one fails now, a `catch` can lead the code away from the kept calls. */
import { describe, expect, it } from 'vitest'
import { storeKinds } from '../../../../../test/support/stores.ts'
import { checkUpgrade, createAdmin } from '../../../src/api/entries/admin.ts'
import { advance } from '../../../src/api/entries/testing.ts'
import { freshShop, record } from '../messages/shop.ts'

const HOUR = 3_600_000
const once = { retry: { maxAttempts: 1 } }
const slowly = { initialDelayMs: HOUR, maxDelayMs: HOUR }

describe.each(storeKinds)('a retry that takes another path on %s', (kind) => {
  async function failedOrder(path: string) {
    const { hf, effects } = await freshShop(kind)
    const down = new Set(['ship'])
    const call = (name: string) => () => (down.has(name) ? Promise.reject(new Error('down')) : name)
    const cardRetry = path === 'is cancelled' ? slowly : once.retry
    const receipt = hf.saga('receipt', async (_s, _paidBy: string) => {})
    const define = (isPatched: boolean) =>
      hf.saga('order', async (root) => {
        await root.transaction('reserve', (tx) => record(tx, 'reserve'), {
          compensate: (tx) => Promise.resolve(call('release')()).then(() => record(tx, 'release')),
          compensateRetry: slowly,
        })
        const fallBack = async (s: Pick<typeof root, 'step'>) =>
          /input|skips|early/.test(path) ? 'none' : s.step('voucher', call('voucher'))
        const isCutShort = (input: string) => path === 'returns early' && input !== 'card'
        const hasFee = (input: string) => path === 'skips a step' && input === 'card'
        async function pay(s: Pick<typeof root, 'step' | 'sleep' | 'transaction' | 'child'>) {
          const paid = s
            .step('card', call('card'), { retry: cardRetry, compensate() {} })
            .catch(() => fallBack(s))
          const input = await (path === 'catches everything' ? paid.catch(() => 'none') : paid)
          if (isCutShort(input)) return
          if (hasFee(input)) await s.step('fee', () => {}, { compensate() {} })
          if (path === 'meets a sleep') await s.sleep('pause', 1)
          if (path === 'changes an input') await s.child('receipt', receipt, input, { compensate: false })
          await s.transaction('mail', (tx) => record(tx, 'mail'))
        }
        if (isPatched && root.patched('check')) await root.step('check', () => {})
        await (/branch|early/.test(path) ? root.all('all', { pay }) : pay(root))
        await root.step('ship', call('ship'), once)
      })
    const [saga, admin] = [define(true), createAdmin(hf)]
    const order = await saga.start(hf, undefined, { id: 'a' })
    const worker = hf.worker([saga, receipt])
    const retry = () => admin.run({ action: 'sagas.retry', filter: { ids: ['a'] } }, { actor: 'ada' })
    await advance(worker, HOUR)
    await retry()
    return { hf, effects, down, define, saga, receipt, admin, order, worker, retry }
  }

  it.each([
    'meets a step',
    'meets a sleep',
    'skips a step',
    'changes an input',
    'catches everything',
    'is in a branch',
  ])('fails again, and can be retried, if the code %s', async (path) => {
    const { hf, effects, down, saga, receipt, admin, order, worker, retry } = await failedOrder(path)
    down.add('card').add('release')
    await worker.drain()
    expect(await order.state()).toBe('compensating')
    down.clear()
    await advance(worker, 2 * HOUR)
    expect(await admin.saga('a')).toMatchObject({
      state: 'failed',
      why: expect.stringMatching(/card.*another path/),
    })
    expect(await checkUpgrade(hf, [saga, receipt])).toEqual({
      checked: path === 'changes an input' ? 2 : 1,
      problems: [],
    })
    await retry()
    await advance(worker, HOUR)
    expect(await order.state()).toBe('completed')
    expect(await effects()).toEqual(['reserve', 'mail', 'release', 'reserve', 'release', 'reserve'])
  })

  it('completes, and leaves the kept effect, if the new path does not conflict with it', async () => {
    const { down, order, worker, effects } = await failedOrder('returns early')
    down.add('card').delete('ship')
    await worker.drain()
    expect(await order.state()).toBe('completed')
    expect(await effects()).toEqual(['reserve', 'mail', 'release', 'reserve'])
  })

  it('ends if the code catches its cancellation', async () => {
    const { down, order, worker } = await failedOrder('is cancelled')
    down.add('card')
    await worker.drain()
    await order.cancel()
    await worker.drain()
    expect(await order.state()).toBe('cancelled')
  })

  it('still waits for newer code if no call has failed', async () => {
    const { hf, down, define, admin, order, worker } = await failedOrder('meets a step')
    down.clear()
    await hf.worker([define(false)]).drain()
    expect(await admin.saga('a')).toMatchObject({ state: 'running', waitsFor: 'code' })
    await worker.drain()
    expect(await order.state()).toBe('completed')
  })
})
