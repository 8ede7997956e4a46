/** A retry keeps a prefix of the journal, and repeats no effect unless the operator accepts it by name. */

import { defineSagaReplies, replyToSaga, type SagaContext, sagaHandler } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { sagaStep } from 'holdfast/http'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { holdfast } from '../../cli/run.ts'
import { freshShop, record } from '../messages/shop.ts'

const ONCE = { retry: { maxAttempts: 1 } }
const RETRY = { action: 'work.retry', filter: { all: true } } as const
const ONE = { action: 'work.retry', filter: { ids: ['j'] } } as const
const ANN = { actor: 'ann' }
const pay = (s: SagaContext, name: string) => s.transaction(name, (tx) => record(tx, name))
const hold = (s: SagaContext) =>
  s.transaction('hold', (tx) => record(tx, 'hold'), { compensate: (tx) => record(tx, 'free') })

describe.each(inThisRun(storeKinds))("an operator's retry of a saga on %s", (kind) => {
  async function scene() {
    const shop = await freshShop(kind)
    const admin = createAdmin(shop.hf)
    let isDown = true
    function failIfDown(): void {
      if (isDown) throw new Error('down')
    }
    async function fail(
      code: (s: SagaContext) => Promise<unknown>,
      ...others: Parameters<typeof shop.hf.worker>[0]
    ) {
      const job = shop.hf.saga('job', code)
      const worker = shop.hf.worker([job, ...others])
      const handle = await job.start(shop.hf, undefined, { id: 'j' })
      await worker.drain()
      if ((await handle.state()) === 'waiting') await advance(worker, 3_600_001)
      expect(await handle.state()).toBe('failed')
      isDown = false
      async function retry(choice?: { from?: string; acceptRepeats?: string[] }): Promise<string[]> {
        const request = choice === undefined ? RETRY : { ...ONE, ...choice }
        expect(await admin.run(request, ANN)).toMatchObject({ ids: ['j'], skipped: [] })
        await handle.signal('accepted')
        await worker.drain()
        return [await handle.state(), ...(await shop.effects())]
      }
      /** Returns the calls for which a retry is rejected. */
      async function repeats(from?: string): Promise<readonly string[] | undefined> {
        const { ids, skipped } = await admin.run({ ...ONE, from }, ANN)
        expect([ids, await handle.state()]).toEqual([[], 'failed'])
        return skipped[0]?.repeats
      }
      return { retry, repeats, worker }
    }
    return {
      ...shop,
      admin,
      fail,
      failIfDown,
      mail: (s: SagaContext) => s.step('mail', failIfDown, ONCE),
      /** Fails without an effect. */
      ship: (s: SagaContext) => s.transaction('ship', failIfDown, ONCE),
      isDown: () => isDown,
    }
  }

  it('sends the same idempotency key to a participant whose replies were lost', async () => {
    const { hf, fail, failIfDown } = await scene()
    const route = sagaStep(hf, { do: (tx) => record(tx, 'charge') })
    const fetch: typeof globalThis.fetch = (url, init) => route(new Request(url, init)).finally(failIfDown)
    const { retry } = await fail((s) =>
      s.http('charge', { url: 'http://bank/', fetch, compensate: false, ...ONCE }),
    )
    expect(await retry()).toEqual(['completed', 'charge'])
  })

  it('reruns the failed step even if the saga caught its error and threw a different one', async () => {
    const { fail, mail } = await scene()
    const { retry } = await fail((s) => mail(s).catch(() => Promise.reject(new Error('no invoice'))))
    expect(await retry()).toEqual(['completed'])
  })

  it('keeps the patched code path when it retries from s.patched, even if a later call has an unknown outcome', async () => {
    const { fail, mail } = await scene()
    const { retry } = await fail(async (s) => s.patched('v2') && mail(s))
    expect(await retry({ from: 'v2' })).toEqual(['completed'])
  })

  it('skips no payout if the repeated step that lists the payouts returns a different list', async () => {
    const { fail, isDown, effects } = await scene()
    const { retry, repeats } = await fail(async (s) => {
      const open = await s.step('claim', () => (isDown() ? ['ada', 'bob', 'cy'] : ['bob', 'cy']), {
        compensate() {},
      })
      for (const seller of open)
        await s.transaction(
          'pay',
          (tx) => (isDown() && seller === 'bob' ? Promise.reject(new Error('closed')) : record(tx, seller)),
          ONCE,
        )
    })
    expect([await repeats(), await effects()]).toEqual([['pay'], ['ada']])
    expect(await retry({ acceptRepeats: ['pay'] })).toEqual(['completed', 'ada', 'bob', 'cy'])
  })

  it('does not pay a seller twice without confirmation if a repeated reservation returns other sellers', async () => {
    const { admin, fail, isDown, ship } = await scene()
    await fail(async (s) => {
      const sellers = await s.step('reserve', () => (isDown() ? ['bob', 'cy'] : ['ada', 'bob']), {
        compensate() {},
      })
      for (const seller of sellers) await s.transaction('pay', (tx) => record(tx, seller))
      await ship(s)
    })
    const refused = { ids: [], skipped: [{ id: 'j', repeats: ['pay', 'pay#2'] }] }
    expect(await admin.run(RETRY, ANN)).toMatchObject(refused)
    expect(await admin.run({ ...ONE, acceptRepeats: ['pay'] }, ANN)).toMatchObject(refused)
    await expect(admin.run({ ...RETRY, acceptRepeats: ['pay', 'pay#2'] }, ANN)).rejects.toThrow('by its ids')
  })

  it('reruns a step that used the result of a compensated step, instead of keeping its outdated result', async () => {
    const { fail, isDown, ship } = await scene()
    const { retry, repeats } = await fail(async (s) => {
      const seat = await s.step('reserve', () => (isDown() ? 1 : 2), { compensate() {} })
      const ticket = await s.step('render', () => `seat ${seat}`)
      await ship(s)
      await pay(s, ticket)
    })
    expect(await repeats()).toEqual(['render'])
    expect(await retry({ acceptRepeats: ['render'] })).toEqual(['completed', 'seat 2'])
  })

  it('does not repeat a call that ran concurrently with a repeated step', async () => {
    const { fail, ship } = await scene()
    const { retry } = await fail((s) => Promise.all([hold(s), pay(s, 'bob')]).then(() => ship(s)))
    expect((await retry()).sort()).toEqual(['bob', 'completed', 'free', 'hold', 'hold'])
  })

  it('does not repeat a failed step if the saga caught its error and ran a fallback step', async () => {
    const { fail, ship, failIfDown } = await scene()
    const { retry } = await fail(async (s) => {
      const card = s.transaction('card', async (tx) => record(tx, 'card').then(failIfDown), ONCE)
      await card.catch(() => pay(s, 'voucher'))
      await ship(s)
    })
    expect(await retry()).toEqual(['completed', 'voucher'])
  })

  it('keeps the winner of a race, and does not repeat its compensated loser', async () => {
    const { fail, ship } = await scene()
    const { retry } = await fail(async (s) => {
      await s.race('first', {
        slow: (b) => hold(b).then(() => b.receive('never')),
        fast: (b) => b.sleep('wait', 3_600_000).then(() => pay(b, 'bob')),
      })
      await ship(s)
    })
    expect(await retry()).toEqual(['completed', 'hold', 'bob', 'free'])
  })

  it('waits again if the code has thrown because a race has timed out', async () => {
    const { retry } = await (await scene()).fail(async (s) => {
      await pay(s, 'ada')
      const isLate = await s.race('approval', {
        accepted: (b) => b.receive('accepted').then(() => false),
        late: (b) => b.sleep('limit', 3_600_000).then(() => true),
      })
      if (isLate) throw new Error('too late')
    })
    expect(await retry()).toEqual(['completed', 'ada'])
  })

  it('waits again for a signal that timed out', async () => {
    const { retry } = await (await scene()).fail((s) =>
      hold(s).then(() => s.receive('accepted', { timeoutMs: 3_600_000 })),
    )
    expect(await retry()).toEqual(['completed', 'hold', 'free', 'hold'])
  })

  it('accepts a late reply, and does not send the command again', async () => {
    const { hf, orders, fail } = await scene()
    const on = defineSagaReplies(hf, 'replies')
    let address: string | undefined
    const kitchen = orders.consumer('kitchen', {
      placed: sagaHandler(hf, (tx, _, { replyTo }) => {
        address = replyTo
        return record(tx, 'cook')
      }),
    })
    const { retry } = await fail(
      (s) => s.message('cook', orders, 'placed', { id: 'o', n: 1 }, { reply: { on, timeoutMs: 3_600_000 } }),
      on,
      kitchen,
    )
    await hf.transaction((tx) => replyToSaga(hf, tx, address))
    expect(await retry()).toEqual(['completed', 'cook'])
  })

  it('gets a new reply to a command that was compensated', async () => {
    const { hf, orders, fail, ship } = await scene()
    const [on, data] = [defineSagaReplies(hf, 'replies'), { id: 'o', n: 1 }]
    const kitchen = orders.consumer('kitchen', {
      placed: sagaHandler(hf, (tx, _, { replyTo }) =>
        record(tx, 'cook').then(() => replyToSaga(hf, tx, replyTo)),
      ),
      cancelled: sagaHandler(hf, (tx) => record(tx, 'bin')),
    })
    const { retry } = await fail(
      (s) =>
        s
          .message('cook', orders, 'placed', data, { reply: { on }, compensate: { type: 'cancelled', data } })
          .then(() => ship(s)),
      on,
      kitchen,
    )
    expect(await retry()).toEqual(['completed', 'cook', 'bin', 'cook'])
  })

  async function withGrandchild(before: (s: SagaContext) => Promise<unknown>) {
    const { hf, fail, mail } = await scene()
    const inner = hf.saga('inner', async (s) => {
      await pay(s, 'book')
      await mail(s)
      await pay(s, 'close')
    })
    const outer = hf.saga('outer', (s) => s.child('inner', inner, undefined))
    return fail((s) => before(s).then(() => s.child('outer', outer, undefined)), inner, outer)
  }

  it('continues a failed grandchild', async () => {
    const { retry } = await withGrandchild((s) => pay(s, 'ada'))
    expect(await retry()).toEqual(['completed', 'ada', 'book', 'close'])
  })

  it('lists the effects of a grandchild that would repeat because an earlier call runs again', async () => {
    const { retry, repeats } = await withGrandchild(hold)
    const acceptRepeats = ['outer/inner/book', 'outer/inner/mail']
    expect(await repeats()).toEqual(acceptRepeats)
    expect(await retry({ acceptRepeats })).toEqual([
      'completed',
      'hold',
      'book',
      'free',
      'hold',
      'book',
      'close',
    ])
  })

  it('can start from a step of a grandchild', async () => {
    const { retry, repeats } = await withGrandchild((s) => pay(s, 'ada'))
    const [from, acceptRepeats] = ['outer/inner/book', ['outer/inner/book', 'outer/inner/mail']]
    expect(await repeats(from)).toEqual(acceptRepeats)
    expect(await retry({ from, acceptRepeats })).toEqual(['completed', 'ada', 'book', 'book', 'close'])
  })

  it('also asks for confirmation before it repeats an uncompensated step of a child saga', async () => {
    const { hf, fail, ship } = await scene()
    const child = hf.saga('child', async (s) => {
      await hold(s)
      await pay(s, 'bob')
      await ship(s)
    })
    const { repeats } = await fail((s) => s.child('child', child, undefined), child)
    expect(await repeats()).toEqual(['child/bob'])
  })

  it.each([true, false])(
    'keeps the effects of a completed child, with compensate: %s',
    async (compensate) => {
      const { hf, fail, ship } = await scene()
      const child = hf.saga('child', (s) => pay(s, 'book'))
      const { retry } = await fail(
        (s) => s.child('child', child, undefined, { compensate }).then(() => ship(s)),
        child,
      )
      expect(await retry()).toEqual(['completed', 'book'])
    },
  )

  it('gives a restarted child its earlier signals and its new input', async () => {
    const { hf, admin, isDown, ship, effects } = await scene()
    const packing = hf.saga('packing', async (s, shelf: string) => {
      const by = await s.receive('packed')
      await s.transaction('note', (tx) => record(tx, `${shelf} ${by}`), {
        compensate: (tx) => record(tx, 'unpack'),
      })
    })
    let shelf = 'first'
    const order = hf.saga('order', async (s) => {
      await s.child('pack', packing, await s.step('find', () => shelf, { compensate() {} }))
      if (shelf === 'first' && isDown()) await ship(s)
    })
    const worker = hf.worker([order, packing])
    await order.start(hf, undefined, { id: 'j' })
    await worker.drain()
    await packing.get('j/pack').signal('packed', 'ada')
    await worker.drain()
    shelf = 'second'
    expect((await admin.run(RETRY, ANN)).ids).toEqual(['j'])
    await worker.drain()
    expect([await order.get('j').state(), await effects()]).toEqual([
      'completed',
      ['first ada', 'unpack', 'second ada'],
    ])
  })

  it('keeps a child as long as its parent, and purges them together', async () => {
    const { hf, admin, fail, mail } = await scene()
    const child = hf.saga('child', (s) => pay(s, 'book').then(() => mail(s)), { retentionMs: 600_000 })
    const { retry, worker } = await fail((s) => s.child('child', child, undefined), child)
    await advance(worker, 86_400_000)
    expect((await admin.run({ action: 'work.purge', filter: { name: 'child' } }, ANN)).ids).toEqual([])
    expect(await retry()).toEqual(['completed', 'book'])
    await admin.run({ action: 'work.purge', filter: { ids: ['j'] } }, ANN)
    expect(await admin.workItem('j/child')).toBeNull()
  })

  it("keeps the saga's id, and the signals from before and after the retry", async () => {
    const { hf, admin, effects } = await scene()
    let isBroken = true
    const checkout = hf.saga('checkout', async (s) => {
      const after = await s.pivot('accept', () => {})
      const address = await after.receive('address')
      await after.step('label', () => isBroken && Promise.reject(new Error('no label')), ONCE)
      const [paid, packed] = [await after.receive('paid'), await after.receive('packed')]
      await after.transaction('ship', (tx) => record(tx, `${address} ${paid} ${packed}`))
    })
    const [worker, order] = [hf.worker([checkout]), await checkout.start(hf, undefined, { id: 'j' })]
    await order.signal('address', 'Main St')
    await worker.drain()
    expect([await order.state(), await order.signal('paid', 12)]).toEqual(['stuck', true])
    isBroken = false
    await admin.run({ ...ONE, from: 'address', acceptRepeats: ['label'] }, ANN)
    expect(await order.signal('packed', 'box')).toBe(true)
    await worker.drain()
    expect([await order.state(), await effects()]).toEqual(['completed', ['Main St 12 box']])
  })

  it('is rejected without --accept-repeat if a finally block ran another step after the failure', async () => {
    const { url, admin, fail, mail, effects } = await scene()
    const { worker } = await fail((s) => mail(s).finally(() => pay(s, 'bob')))
    const sample = [
      { id: 'j', reason: expect.stringMatching(/repeat the effect of "bob"/), repeats: ['bob'] },
    ]
    expect(await admin.plan(RETRY, ANN)).toMatchObject({ count: { value: 0 }, refused: { count: 1, sample } })
    expect(await admin.run(RETRY, ANN)).toMatchObject({ ids: [], skipped: sample })
    const { out } = await holdfast([
      'sagas',
      'retry',
      'j',
      '--accept-repeat',
      'bob',
      '--dry-run',
      '--store',
      url,
    ])
    expect(out).toMatch(/"bob" .* a second time/)
    await worker.drain()
    expect(await effects()).toEqual(['bob'])
  })

  it('repeats no step after a failure of the code itself', async () => {
    const { fail, failIfDown } = await scene()
    const { retry } = await fail(async (s) => {
      await pay(s, 'ada')
      failIfDown()
      await pay(s, 'bob')
    })
    expect(await retry()).toEqual(['completed', 'ada', 'bob'])
  })
})
