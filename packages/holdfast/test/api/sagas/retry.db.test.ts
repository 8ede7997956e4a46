/** An operator's retry never repeats an effect. */

import { setTimeout as sleep } from 'node:timers/promises'
import { defineSagaReplies, replyToSaga, type SagaContext, sagaHandler, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { sagaStep } from 'holdfast/http'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '../../../../../test/support/stores.ts'
import { holdfast } from '../../cli/run.ts'
import { freshShop, record } from '../messages/shop.ts'

const ONCE = { retry: { maxAttempts: 1 } }
const RETRY = { action: 'sagas.retry', filter: { all: true } } as const
const ANN = { actor: 'ann' }
const pay = (s: SagaContext, name: string) => s.transaction(name, (tx) => record(tx, name))
const hold = (s: SagaContext) =>
  s.transaction('hold', (tx) => record(tx, 'hold'), { compensate: (tx) => record(tx, 'free') })

describe.each(inThisRun(storeKinds))('a retry on %s', (kind) => {
  async function scene() {
    const logged: string[] = []
    const shop = await freshShop(kind, {
      log: { ...silentLog, error: (...line: unknown[]) => void logged.push(JSON.stringify(line)) },
    })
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
      if ((await handle.state()) === 'running') await advance(worker, 3_600_001)
      expect(await handle.state()).toBe('failed')
      isDown = false
      async function retry(): Promise<string[]> {
        expect(await admin.run(RETRY, ANN)).toEqual({ ids: ['j'], skipped: [] })
        await handle.signal('accepted')
        await worker.drain()
        return [await handle.state(), ...(await shop.effects())]
      }
      return { retry, worker }
    }
    return {
      ...shop,
      admin,
      logged,
      fail,
      failIfDown,
      mail: (s: SagaContext) => s.step('mail', failIfDown, ONCE),
    }
  }

  it('presents the same key to a participant whose replies were lost', async () => {
    const { hf, fail, failIfDown } = await scene()
    const route = sagaStep(hf, { do: (tx) => record(tx, 'charge') })
    const fetch: typeof globalThis.fetch = (url, init) => route(new Request(url, init)).finally(failIfDown)
    const { retry } = await fail((s) => s.http('charge', { url: 'http://bank/', fetch, ...ONCE }))
    expect(await retry()).toEqual(['completed', 'charge'])
  })

  it('runs a step again whose error the code has replaced', async () => {
    const { fail, mail } = await scene()
    const { retry } = await fail((s) => mail(s).catch(() => Promise.reject(new Error('no invoice'))))
    expect(await retry()).toEqual(['completed'])
  })

  // Both programs leave the same journal, and the retry helps the first. So it cannot be refused for the second.
  it.each([
    ['needs', 'completed'],
    ['ignores', 'failed'],
  ])('is accepted if code that has kept an older error %s a later call', async (use, state) => {
    const { fail, mail, failIfDown } = await scene()
    const { retry } = await fail(async (s) => {
      const older = await s.step('card', failIfDown, ONCE).catch((error: unknown) => error)
      await pay(s, 'voucher')
      await mail(s).catch(() => Promise.reject(older))
      if (use === 'ignores') throw older
    })
    expect(await retry()).toEqual([state, 'voucher'])
  })

  it('waits again for a signal that timed out', async () => {
    const { retry } = await (await scene()).fail((s) =>
      hold(s).then(() => s.receive('accepted', { timeoutMs: 3_600_000 })),
    )
    expect(await retry()).toEqual(['completed', 'hold', 'free', 'hold'])
  })

  it('takes a late reply, and does not send the command again', async () => {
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
    const { hf, orders, fail, mail } = await scene()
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
          .then(() => mail(s)),
      on,
      kitchen,
    )
    expect(await retry()).toEqual(['completed', 'cook', 'bin', 'cook'])
  })

  it('continues a failed grandchild, after the earlier calls of its ancestors', async () => {
    const { hf, fail, mail } = await scene()
    const inner = hf.saga('inner', (s) =>
      pay(s, 'book')
        .then(() => mail(s))
        .then(() => pay(s, 'close')),
    )
    const outer = hf.saga('outer', (s) => s.child('inner', inner, undefined))
    const { retry } = await fail((s) => hold(s).then(() => s.child('outer', outer, undefined)), inner, outer)
    expect(await retry()).toEqual(['completed', 'hold', 'book', 'free', 'hold', 'close'])
  })

  it.each([true, false])(
    'keeps the effects of a completed child, with compensate: %s',
    async (compensate) => {
      const { hf, fail, mail } = await scene()
      const child = hf.saga('child', (s) => pay(s, 'book'))
      const { retry } = await fail(
        (s) => s.child('child', child, undefined, { compensate }).then(() => mail(s)),
        child,
      )
      expect(await retry()).toEqual(['completed', 'book'])
    },
  )

  it('is refused, and not advised, if the code went on after the failure', async () => {
    const { url, admin, logged, fail, mail, effects } = await scene()
    const { worker } = await fail((s) => mail(s).finally(() => pay(s, 'bob')))
    const sample = [{ id: 'j', reason: expect.stringMatching(/"mail".*"bob".*fork/) }]
    expect(await admin.plan(RETRY, ANN)).toMatchObject({ count: { value: 0 }, refused: { count: 1, sample } })
    expect(await admin.run(RETRY, ANN)).toMatchObject({ ids: [], skipped: sample })
    expect((await admin.saga('j'))?.actions).toEqual(['sagas.fork', 'sagas.purge'])
    expect(logged).toEqual([expect.stringContaining('sagas fork')])
    const { out } = await holdfast(['sagas', 'fork', 'j', '--from', 'mail', '--dry-run', '--store', url])
    expect(out).toMatch(/"mail" .* a second time\n.*"bob" .* a second time/)
    await worker.drain()
    expect(await effects()).toEqual(['bob'])
  })

  it.each(['step', 'reply'])(
    'is refused if only the loser of a race with a %s could run again',
    async (winner) => {
      const { hf, orders, admin, fail, mail } = await scene()
      const slow = (b: SagaContext) => b.step('slow', ({ signal }) => sleep(600_000, null, { signal }))
      const on = defineSagaReplies(hf, 'replies')
      const kitchen = orders.consumer('kitchen', {
        placed: sagaHandler(hf, (tx, _, { replyTo }) => replyToSaga(hf, tx, replyTo)),
      })
      const fast = (b: SagaContext) =>
        winner === 'step'
          ? pay(b, 'bob')
          : b.message('cook', orders, 'placed', { id: 'o', n: 1 }, { reply: { on } })
      await fail((s) => mail(s).finally(() => s.race('first', { slow, fast })), on, kitchen)
      const skipped = [{ id: 'j', reason: expect.stringContaining('"mail" cannot run again') }]
      expect(await admin.run(RETRY, ANN)).toMatchObject({ ids: [], skipped })
    },
  )

  it('leaves a failure of the code itself to a fork, which need not repeat a step', async () => {
    const { admin, fail, failIfDown, effects } = await scene()
    const { worker } = await fail((s) =>
      pay(s, 'ada')
        .then(failIfDown)
        .then(() => pay(s, 'bob')),
    )
    expect((await admin.run(RETRY, ANN)).ids).toEqual([])
    expect(await admin.run({ ...RETRY, action: 'sagas.fork' }, ANN)).toEqual({ ids: ['j'], skipped: [] })
    await worker.drain()
    expect(await effects()).toEqual(['ada', 'bob'])
  })
})
