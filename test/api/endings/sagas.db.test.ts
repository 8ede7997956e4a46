/** How the code of a saga ends: after an abort, with open calls, and with signals on their way. */
import type { SagaContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { aborted } from '../../../src/core/time/abort.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { record } from '../messages/shop.ts'
import { ADA, HOUR, loggedShop, refuse, retry } from './shop.ts'

const nothing = (): void => {}
const WORLDS = inThisRun(storeKinds).flatMap((kind) =>
  [false, true].map((alwaysReplay) => ({ kind, alwaysReplay })),
)

describe.each(WORLDS)(
  'how sagas finish on $kind, with alwaysReplay $alwaysReplay',
  ({ kind, alwaysReplay }) => {
    /** Starts the saga, and drains its worker. */
    async function begin(
      code: (s: SagaContext) => Promise<unknown>,
      options: { totalTimeoutMs?: number } = {},
    ) {
      const shop = await loggedShop(kind)
      const saga = shop.hf.saga('order', code, options)
      const worker = shop.hf.worker([saga], { alwaysReplay })
      const handle = await saga.start(shop.hf, undefined)
      await worker.drain()
      return { ...shop, worker, handle, details: () => createAdmin(shop.hf).workItem(handle.id) }
    }
    const write = (s: SagaContext, name: string) =>
      s.transaction(name, (tx) => record(tx, name), { compensate: (tx) => record(tx, `undo ${name}`) })

    describe('a call that a saga makes after it was aborted', () => {
      it.for(['cancellation', 'time-out'])(
        'is reported in the log, the timeline and the error after a %s',
        async (cause) => {
          async function code(s: SagaContext) {
            await write(s, 'grant')
            try {
              await s.receive('closed')
            } finally {
              await write(s, 'revoke')
            }
          }
          const { handle, worker, effects, warningsWith, details } = await begin(code, {
            totalTimeoutMs: HOUR,
          })
          if (cause === 'cancellation') await handle.cancel()
          await advance(worker, cause === 'time-out' ? 2 * HOUR : 0)
          await expect(handle.result()).rejects.toThrow(
            /"revoke" came after the abort and did not run.*compensate/,
          )
          expect(await effects()).toEqual(['grant', 'undo grant'])
          expect(warningsWith('revoke')).toEqual([expect.stringContaining('compensate')])
          expect((await details())?.timeline).toContainEqual(
            expect.objectContaining({
              step: 'revoke',
              status: 'not-run',
              error: expect.stringContaining('compensate'),
            }),
          )
        },
      )

      it('is reported even if the saga has recorded no call', async () => {
        const { handle, worker } = await begin((s) => s.receive('closed').finally(() => write(s, 'revoke')))
        await handle.cancel()
        await worker.drain()
        await expect(handle.result()).rejects.toThrow('"revoke" came after the abort')
      })

      it('stops the losing branch of a race, while the saga continues', async () => {
        let rounds = 0
        const { handle, worker, warningsWith } = await begin(async (s) => {
          await s.race('wait', {
            paid: (b) => b.receive('paid'),
            async reminders(b) {
              for (rounds = 1; rounds < 50; rounds++) await b.sleep('day', 24 * HOUR).catch(nothing)
            },
          })
          await write(s, 'ship')
        })
        await handle.signal('paid')
        await worker.drain()
        expect([await handle.state(), rounds]).toEqual(['completed', 2])
        expect(warningsWith('wait/reminders/day')).toHaveLength(1)
      })
    })

    describe('a saga that returns', () => {
      it('fails if an earlier step has failed and the code has not handled the error', async () => {
        const { handle, worker, effects } = await begin(async (s) => {
          await write(s, 'reserve')
          void s.step('mail', () => refuse('550'))
          await s.sleep('pause', HOUR)
        })
        await advance(worker, HOUR)
        await expect(handle.result()).rejects.toThrow('550')
        expect(await effects()).toEqual(['reserve', 'undo reserve'])
      })

      it('aborts its unfinished sleeps and receives', async () => {
        const { handle, effects, warningsWith } = await begin(async (s) => {
          s.sleep('minute', 60_000).then(() => write(s, 'slept'), nothing)
          s.receive('paid').then(() => write(s, 'received'), nothing)
          await write(s, 'mail')
        })
        expect([await handle.state(), await effects()]).toEqual(['completed', ['mail']])
        expect(warningsWith('without awaiting a wait')).toEqual([])
      })

      it('warns if it drops code that was chained to an unawaited sleep', async () => {
        const { handle, effects, warningsWith } = await begin(async (s) => {
          void s.sleep('reminder', 60_000).then(() => write(s, 'reminded'))
        })
        expect([await handle.state(), await effects()]).toEqual(['completed', []])
        expect(warningsWith('without awaiting a wait')).toEqual([expect.stringContaining('"reminder"')])
      })
    })

    describe('a signal', () => {
      it('is rejected while the saga compensates, even if it is stuck there or an operator sends it', async () => {
        const { hf, handle, worker } = await begin(async (s) => {
          await s.step('reserve', nothing, {
            compensate: () => Promise.reject(new Error('busy')),
            compensateRetry: retry(2, HOUR),
          })
          await s.receive('paid', { timeoutMs: 1 })
        })
        expect([await handle.state(), await handle.signal('paid')]).toEqual(['compensating', false])
        await advance(worker, HOUR)
        expect([await handle.state(), await handle.signal('paid')]).toEqual(['stuck', false])
        const report = await createAdmin(hf).run(
          { action: 'sagas.signal', name: 'paid', filter: { ids: [handle.id] } },
          ADA,
        )
        expect([report.ids, report.skipped.length]).toEqual([[], 1])
      })

      it('is rejected after a cancellation or a deadline that no worker has seen yet', async () => {
        const { hf } = await loggedShop(kind)
        const order = hf.saga('order', (s) => s.receive('paid'))
        const cancelled = await order.start(hf, undefined)
        await hf.worker([order]).drain()
        await cancelled.cancel()
        expect(await cancelled.signal('paid')).toBe(false)
        const overdue = await order.start(hf, undefined, { totalTimeoutMs: 1 })
        await until(async () => !(await overdue.signal('paid')))
      })

      it('is not logged if its receive has lost a race', async () => {
        const { handle, worker, warningsWith } = await begin(async (s) => {
          await s.race('payment', {
            transfer: (branch) => branch.receive('paid'),
            card: (branch) => branch.step('charge', () => {}),
          })
          await s.receive('shipped')
        })
        for (const name of ['paid', 'payed', 'shipped']) await handle.signal(name)
        await worker.drain()
        expect(warningsWith('without receiving a signal')).toEqual([
          expect.stringContaining('"signal":"payed"'),
        ])
      })

      it('is logged if the saga finishes without receiving it', async () => {
        const { handle, worker, warningsWith } = await begin((s) => s.receive('paid'))
        await handle.signal('payed')
        await handle.signal('paid')
        await worker.drain()
        expect(warningsWith('without receiving a signal')).toEqual([
          expect.stringContaining('"signal":"payed"'),
        ])
      })

      const approval = async (s: SagaContext) => ({ by: await s.receive('approved') })

      it.for([
        ['before', (s: SagaContext) => s.receive('approved')],
        ['after', (s: SagaContext) => s.receive('approved')],
        ['before', approval],
      ] as const)(
        'is not silently consumed by a receive that lost a Promise.race: the saga becomes stuck (signal sent %s the second receive)',
        async ([when, receive]) => {
          const { handle, worker } = await begin(async (s) => {
            if (await Promise.race([receive(s), s.sleep('a day', 1)])) return
            await s.sleep('weekend', HOUR)
            await s.receive('approved', { timeoutMs: HOUR })
          })
          if (when === 'before') await handle.signal('approved', 'ada')
          await advance(worker, HOUR)
          await advance(worker, HOUR)
          await expect(handle.result()).rejects.toMatchObject({
            code: 'WORK_STUCK',
            message: expect.stringContaining('s.race'),
          })
        },
      )

      it.for([
        ['together', (s: SagaContext) => Promise.all([s.receive('vote'), s.receive('vote')])],
        [
          'one after the other, each in a Promise.all with a step',
          async (s: SagaContext) => {
            const [first] = await Promise.all([s.receive('vote'), write(s, 'ask')])
            const [second] = await Promise.all([s.receive('vote'), write(s, 'ask')])
            return [first, second]
          },
        ],
        [
          'one after the other, and the first is reused in several races',
          async (s: SagaContext) => {
            const first = s.receive('vote')
            while (!(await Promise.race([first, s.sleep('hour', HOUR)]))) await write(s, 'remind')
            await write(s, 'thank')
            return [await first, await s.receive('vote')]
          },
        ],
      ] as const)(
        'is delivered to each of two receives in order if they are awaited %s',
        async ([, code]) => {
          const { handle, worker } = await begin(code)
          await advance(worker, HOUR)
          for (const vote of ['yes', 'no']) await handle.signal('vote', vote).then(() => worker.drain())
          expect(await handle.result()).toEqual(['yes', 'no'])
        },
      )

      it.for([
        ['the promise of a receive', (s: SagaContext) => s.receive('vote')],
        ['a promise derived from a receive', (s: SagaContext) => s.receive('vote').then(String)],
      ] as const)(
        'is delivered to a loop that reuses %s, even if the loop was sleeping when the signal arrived',
        async ([, receive]) => {
          const { handle, worker } = await begin(async (s) => {
            const votes: unknown[] = []
            while (votes.length < 2) {
              const next = receive(s)
              while (!(await Promise.race([next, s.sleep('hour', HOUR)]))) await s.sleep('pause', HOUR)
              votes.push(await next)
            }
            return votes
          })
          await advance(worker, HOUR)
          await handle.signal('vote', 'yes')
          await advance(worker, HOUR)
          await handle.signal('vote', 'no')
          await worker.drain()
          expect(await handle.result()).toEqual(['yes', 'no'])
        },
      )
    })
  },
)

it('logs a signal whose transaction commits after the saga has ended', async () => {
  const { hf, warningsWith } = await loggedShop('postgres')
  const mayEnd = deferred<void>()
  const order = hf.saga('order', (s) => s.step('pack', () => mayEnd.promise))
  await hf.worker([order]).start()
  const handle = await order.start(hf, undefined)
  await hf.transaction(async (tx) => {
    expect(await handle.signal(tx, 'paid')).toBe(true)
    mayEnd.resolve()
    await handle.result()
  })
  await until(() => warningsWith('without receiving a signal').length === 1)
})

describe.each(inThisRun(storeKinds))(
  'a step that has read its abort signal and still returns a result after the abort, on %s',
  (kind) => {
    async function bookRoom(
      abort: 'cancellation' | 'time limit',
      { abandonTimeoutMs = 60_000, call = 'step' as 'step' | 'tcc' } = {},
    ) {
      const { hf } = await loggedShop(kind)
      const [hasBegun, mayReturn] = [deferred<void>(), deferred<void>()]
      const released: unknown[] = []
      async function book({ signal }: { signal: AbortSignal }) {
        hasBegun.resolve()
        await aborted(signal)
        if (abandonTimeoutMs < 1_000) await mayReturn.promise
        return 'room 7'
      }
      const release = ({ result }: { result: unknown }) => void released.push(result)
      const limits = abort === 'time limit' ? { timeoutMs: 20, retry: retry(1) } : {}
      const trip = hf.saga('trip', (s) =>
        call === 'step'
          ? s.step('book', book, { compensate: release, ...limits })
          : s.tcc('book', { try: book, confirm: nothing, cancel: release }),
      )
      await hf.worker([trip], { abandonTimeoutMs }).start()
      const handle = await trip.start(hf, undefined)
      await hasBegun.promise
      if (abort === 'cancellation') await handle.cancel()
      await handle.result().catch(nothing)
      mayReturn.resolve()
      return { released, timeline: (await createAdmin(hf).workItem(handle.id))?.timeline }
    }

    it.for([
      ['cancellation', 'step'],
      ['cancellation', 'tcc'],
      ['time limit', 'step'],
    ] as const)(
      'passes that result to its compensation (aborted by: %s, call: %s)',
      async ([abort, call]) => {
        const { released, timeline } = await bookRoom(abort, { call })
        expect([released, timeline?.[0]?.status]).toEqual([['room 7'], 'failed'])
      },
    )

    it('is compensated a second time, with its result, if it was still running during the first compensation', async () => {
      const { released } = await bookRoom('cancellation', { abandonTimeoutMs: 10 })
      await until(() => released.length === 2)
      expect(released).toEqual([undefined, 'room 7'])
    })
  },
)
