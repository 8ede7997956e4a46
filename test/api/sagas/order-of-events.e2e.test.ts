/** A saga sees its events in one order, wherever it is parked and however long no worker runs. */

import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { checkUpgrade, createAdmin } from '../../../src/api/entries/admin.ts'
import { advance } from '../../../src/api/entries/testing.ts'
import type { SagaContext } from '../../../src/index.ts'
import { freshShop, openShop, record } from '../messages/shop.ts'

const HOUR_MS = 3_600_000
const quickly = { pollIntervalMs: 10, parkDelayMs: 0 }
const paid = (s: SagaContext) => s.receive('paid').then(() => 'paid')
const expired = (s: SagaContext, ms = 400) => s.sleep('deadline', ms).then(() => 'expired')

describe.each(inThisRun(storeKinds))('the order of events on %s', (kind) => {
  it.each(['step', 'transaction'] as const)(
    'pays each seller once if Promise.all of a %s is replayed',
    async (call) => {
      const { hf, effects } = await freshShop(kind)
      const payments = new Map<string, string>() // the bank honours idempotency keys
      const checked = new Set<string>()
      const payout = hf.saga('payout', (s) =>
        Promise.all(
          ['ada', 'bob'].map(async (seller) => {
            await s.step(
              'check',
              async () => void (seller === 'ada' && (await until(() => checked.has('bob')))),
            )
            const pay = ({ idempotencyKey: key, attempt }: { idempotencyKey: string; attempt: number }) => {
              checked.add(seller)
              if (seller === 'ada' && attempt === 1)
                throw Object.assign(new Error('503'), { outcome: 'not-applied' })
              if (!payments.has(key)) payments.set(key, seller)
              return seller
            }
            const retry = { initialDelayMs: 200 }
            if (call === 'step') return s.step('pay', pay, { retry })
            return s.transaction('pay', (tx, context) => record(tx, pay(context)).then(() => seller), {
              retry,
            })
          }),
        ),
      )
      await hf.worker([payout], quickly).start()
      expect(await payout.run(undefined)).toEqual(['ada', 'bob'])
      expect([...payments.values()].sort()).toEqual(['ada', 'bob'])
      expect(await effects()).toEqual(call === 'step' ? [] : ['bob', 'ada'])
    },
  )

  it('lets the earlier signal or timer win a race, even if no worker was running when they occurred', async () => {
    const { hf } = await freshShop(kind)
    const programs: Record<string, (s: SagaContext) => Promise<unknown>> = {
      'signal first': (s) => s.race('wait', { paid, expired }),
      'timer first': (s) => s.race('wait', { expired, paid }),
      native: (s) => Promise.race([expired(s), paid(s)]),
      nested: (s) =>
        s.race('outer', { expired, inner: (b) => b.race('inner', { paid, late: (c) => expired(c, 450) }) }),
      'two signals': (s) => s.race('wait', { expired, both: (b) => b.receive('sent').then(() => paid(b)) }),
      timeout: (s) =>
        s.receive('paid', { timeoutMs: 400 }).then(
          () => 'paid',
          () => 'expired',
        ),
      deadline: paid,
      'two timers': (s) =>
        s.race('wait', { slow: (b) => expired(b, 450), paid: (b) => expired(b).then(() => 'paid') }),
    }
    // Stretch the times, so that they pass only with `advance`.
    const stretched = (s: SagaContext): SagaContext => ({
      ...s,
      sleep: (name, ms) => s.sleep(name, Number(ms) * 1_000),
      receive: (name, options) =>
        s.receive(name, options && { timeoutMs: Number(options.timeoutMs) * 1_000 }) as Promise<never>,
      race: (name, branches) =>
        s.race(
          name,
          Object.fromEntries(
            Object.entries(branches).map(([key, code]) => [key, (b: SagaContext) => code(stretched(b))]),
          ),
        ) as never,
    })
    const order = hf.saga('order', (s, name: string) => (programs[name] as typeof paid)(stretched(s)))
    const ids = Object.keys(programs).flatMap((name) => [`${name}: in time`, `${name}: late`])
    for (const id of ids)
      await order.start(hf, id.split(':')[0] as string, {
        id,
        ...(id.startsWith('deadline') && { totalTimeoutMs: 400_000 }),
      })
    await hf.worker([order]).drain()
    const signal = async (suffix: string) => {
      for (const id of ids.filter((id) => id.endsWith(suffix)))
        for (const name of ['sent', 'paid']) await order.get(id).signal(name)
    }
    await signal('in time')
    await advance(hf.worker([]), HOUR_MS) // a worker that does not know the saga
    await signal('late')
    await hf.worker([order]).drain()
    for (const id of ids) {
      const isPaid = id.endsWith('in time') || id.startsWith('two timers')
      const end = await order
        .get(id)
        .result()
        .catch(({ code, details }) => (details.error?.code === 'WORK_TIMEOUT' ? 'expired' : code))
      expect([id, end]).toEqual([id, isPaid ? 'paid' : 'expired'])
    }
  })

  it('delivers a stored signal before a timer fires, even if no poll has found the signal', async () => {
    const { hf, url } = await freshShop(kind)
    const code = (s: SagaContext) => s.race('wait', { paid, expired })
    const order = hf.saga('order', async (s) => {
      await s.step('pay elsewhere', () =>
        openShop(url).hf.saga('order', code).get(s.sagaId).signal('paid', undefined, { id: 'paid' }),
      )
      return code(s)
    })
    await hf.worker([order], { pollIntervalMs: HOUR_MS, parkDelayMs: HOUR_MS }).start()
    expect(await order.run(undefined)).toBe('paid')
  })

  it('stops the code of a losing branch at its current call', async () => {
    const { hf } = await freshShop(kind)
    const ran: string[] = []
    let isBegun = false
    const order = hf.saga('order', async (s) => {
      await s.race('wait', {
        timer: (b) => b.sleep('deadline', HOUR_MS).then(() => ran.push('timer')),
        step: (b) =>
          b
            .step(
              'slow',
              ({ signal }) => {
                isBegun = true
                return until(() => signal.aborted)
              },
              {
                compensate: () => ran.push('compensated'),
              },
            )
            .then(() => ran.push('step')),
        winner: (b) => b.step('quick', () => until(() => isBegun)),
      })
      await s.sleep('later', 2 * HOUR_MS)
    })
    const handle = await order.start(hf, undefined)
    await advance(hf.worker([order]), 3 * HOUR_MS)
    await handle.result()
    expect(ran).toEqual(['compensated'])
  })

  it('compensates the calls of concurrent code with their own arguments after a cancellation', async () => {
    const { hf } = await freshShop(kind)
    const released: string[] = []
    const trip = hf.saga('trip', async (s) => {
      await Promise.race([s.receive('abort'), s.step('look', () => 1)])
      await Promise.all(
        [40, 0].map(async (ms) => {
          await s.step('find', () => sleep(ms))
          await s.step('book', () => ms, { compensate: ({ result }) => released.push(`${ms}=${result}`) })
        }),
      )
      await s.receive('never')
    })
    const handle = await trip.start(hf, undefined)
    await hf.worker([trip]).drain()
    expect(await checkUpgrade(hf, [trip])).toEqual({ checked: 1, problems: [] })
    await handle.cancel()
    await hf.worker([trip]).drain()
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(released.sort()).toEqual(['0=0', '40=40'])
  })

  it("throws if a branch of s.race uses the outer saga context, or if a branch's context is used after the branch has ended", async () => {
    const { hf } = await freshShop(kind)
    let effects = 0
    const misuse = hf.saga('misuse', async (s, how: string) => {
      if (how === 'outer') return s.race('wait', { a: () => s.step('a', () => ++effects), expired })
      const { leaked } = await s.all('branches', { leaked: async (b) => b })
      return leaked.step('a', () => ++effects)
    })
    await hf.worker([misuse]).start()
    await expect(misuse.run('outer')).rejects.toThrow('must use its own context')
    await expect(misuse.run('leaked')).rejects.toThrow('after its branch had finished')
    expect(effects).toBe(0)
  })

  it('checkUpgrade reports new code that cannot replay the calls in their recorded order', async () => {
    const { hf } = await freshShop(kind)
    const version = (extra: (b: SagaContext) => unknown) =>
      hf.saga('order', async (s) => {
        await s.all('both', { a: (b) => b.step('a', () => 1).then(() => extra(b)) })
        await s.receive('go')
      })
    await version(() => {}).start(hf, undefined)
    await hf.worker([version(() => {})]).drain()
    const added = (b: SagaContext) => b.step('added', () => 1)
    expect((await checkUpgrade(hf, [version(added)])).problems).toHaveLength(1)
    expect((await checkUpgrade(hf, [version((b) => b.patched('v2') && added(b))])).problems).toEqual([])
  })

  it('an operator can retry from a step in one branch without restarting the child saga of another branch', async () => {
    const { hf } = await freshShop(kind)
    const child = hf.saga('child', (s) => s.receive('go') as Promise<string>)
    let isBroken = true
    const parent = hf.saga('parent', async (s) => {
      const forward = await s.pivot('accept', () => 1)
      const send = () => (isBroken ? Promise.reject(new Error('broken')) : 'sent')
      return forward.all('both', {
        child: (b) => b.child('c', child, undefined),
        send: (b) =>
          b.step('prepare', () => 1).then(() => b.step('send', send, { retry: { maxAttempts: 1 } })),
      })
    })
    await hf.worker([parent, child], quickly).start()
    await expect(parent.run(undefined, { id: 'a' })).rejects.toMatchObject({ code: 'WORK_STUCK' })
    isBroken = false
    await createAdmin(hf).run(
      { action: 'work.retry', filter: { ids: ['a'] }, from: 'both/send/send' },
      { actor: 'test' },
    )
    await child.get('a/both/child/c').signal('go', 'gone')
    expect(await parent.get('a').result()).toEqual({ child: 'gone', send: 'sent' })
  })
})
