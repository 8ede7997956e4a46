/**
 * Tests sagas that return while a step, a message or a child is still unfinished. right-programs.db.test.ts
 * has similar programs that are correct.
 */
import { defineSagaReplies, type SagaContext } from 'holdfast'
import { type ActionRequest, createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { aborted } from '../../../src/core/time/abort.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { holdfast } from '../../cli/run.ts'
import { record } from '../messages/shop.ts'
import { ADA, HOUR, loggedShop, refuse, retry } from './shop.ts'

const nothing = (): void => {}

/** `done` has the effects outside the database. While `isDown` is true, the steps of `call` fail. */
async function openWorld(kind: StoreKind, alwaysReplay = false) {
  const shop = await loggedShop(kind)
  const { hf } = shop
  const admin = createAdmin(hf)
  const world = {
    ...shop,
    isDown: true,
    done: [] as string[],
    call: (s: Pick<SagaContext, 'step'>, name: string) =>
      s.step(name, () => (world.isDown ? Promise.reject(new Error('503')) : void world.done.push(name)), {
        retry: retry(12, 2 * HOUR),
        compensate: () => void world.done.push(`undo ${name}`),
      }),
    write: (s: SagaContext, name: string) =>
      s.transaction(name, (tx) => record(tx, name), { compensate: (tx) => record(tx, `undo ${name}`) }),
    /** Starts the saga, and lets `ms` pass. */
    async begin(code: (s: SagaContext) => Promise<unknown>, ms = 0, others: readonly object[] = []) {
      const saga = hf.saga('order', code, { totalTimeoutMs: HOUR })
      const worker = hf.worker([saga, ...(others as [])], { alwaysReplay })
      const handle = await saga.start(hf, undefined, { id: 'order' })
      await worker.drain()
      if (ms > 0) await advance(worker, ms)
      async function act(request: Omit<ActionRequest, 'filter'> & { step?: string; result?: unknown }) {
        const report = await admin.run({ ...request, filter: { ids: ['order'] } } as ActionRequest, ADA)
        await worker.drain()
        return report
      }
      return { handle, worker, act, details: () => admin.workItem('order') }
    },
  }
  return world
}

const WORLDS = inThisRun(storeKinds).flatMap((kind) =>
  [false, true].map((alwaysReplay) => ({ kind, alwaysReplay })),
)

describe.each(WORLDS)(
  'a saga that returns while one of its calls is unfinished, on $kind, with alwaysReplay $alwaysReplay',
  ({ kind, alwaysReplay }) => {
    /**
     * The card payment loses a race against a timer, so the saga sends an invoice. Then the bank recovers,
     * and the saga's timeout expires.
     */
    async function invoiced() {
      const world = await openWorld(kind, alwaysReplay)
      const order = await world.begin(async (s) => {
        await Promise.race([world.call(s, 'charge'), s.sleep('patience', 60_000)])
        await world.write(s, 'invoice')
        return 'invoice'
      }, 120_000)
      world.isDown = false
      await advance(order.worker, 5 * HOUR)
      return { ...world, ...order }
    }

    it('becomes stuck with an error that names the call and the possible fixes, and does not retry the call', async () => {
      const { handle, done, effects, details } = await invoiced()
      await expect(handle.result()).rejects.toMatchObject({
        code: 'WORK_STUCK',
        message: expect.stringMatching(/"charge".*s\.race.*s\.all.*allSettled/),
      })
      expect([done, await effects()]).toEqual([[], ['invoice']])
      expect((await details())?.actions).toEqual(expect.arrayContaining(['work.skip', 'work.compensate']))
    })

    it("completes if an operator skips the call, even after the saga's timeout, and compensates the skipped call", async () => {
      const { handle, act, done, effects, details } = await invoiced()
      expect((await act({ action: 'work.skip' })).warnings).toEqual([
        expect.stringMatching(/"charge".*compensated/),
      ])
      expect([await handle.result(), done, await effects()]).toEqual([
        'invoice',
        ['undo charge'],
        ['invoice'],
      ])
      expect((await details())?.timeline).toContainEqual(
        expect.objectContaining({ step: 'charge', status: 'skipped' }),
      )
    })

    it('is undone if an operator compensates it', async () => {
      const { handle, act, done, effects } = await invoiced()
      await act({ action: 'work.compensate' })
      expect([await handle.state(), done]).toEqual(['cancelled', ['undo charge']])
      expect(await effects()).toEqual(['invoice', 'undo invoice'])
    })

    it('is stuck again after a retry with the same code', async () => {
      const { handle, act, done } = await invoiced()
      await act({ action: 'work.retry' })
      expect([await handle.state(), done]).toEqual(['stuck', []])
    })

    it.for([
      ['work.retry', 'completed', ['mail']],
      ['work.skip', 'failed', []],
    ] as const)(
      'after a deploy that awaits the call, %s leaves the saga %s',
      async ([action, state, expected]) => {
        const world = await openWorld(kind, alwaysReplay)
        let awaits = false
        const { handle, worker, act } = await world.begin(async (s) => {
          const mail = world.call(s, 'mail')
          if (awaits) await mail
        }, 2 * HOUR)
        expect(await handle.state()).toBe('stuck')
        ;[awaits, world.isDown] = [true, false]
        await act({ action })
        await worker.drain()
        expect([await handle.state(), world.done]).toEqual([state, expected])
      },
    )

    it("lets an unfinished child saga continue, and keeps the child's effect after an operator skips the call", async () => {
      const world = await openWorld(kind, alwaysReplay)
      const label = world.hf.saga('label', (s) => s.sleep('print', HOUR).then(() => world.write(s, 'label')))
      const code = (s: SagaContext) =>
        Promise.race([s.child('label', label, undefined), s.sleep('soon', 60_000)])
      const { handle, worker, act } = await world.begin(code, 120_000, [label])
      expect(await handle.state()).toBe('stuck')
      await advance(worker, HOUR)
      expect([await handle.state(), await world.effects()]).toEqual(['stuck', ['label']])
      await act({ action: 'work.skip' })
      expect([await handle.state(), await world.effects()]).toEqual(['completed', ['label']])
    })
  },
)

describe.each(inThisRun(storeKinds))(
  'a saga that returns while one of its calls is unfinished, on %s',
  (kind) => {
    type World = Awaited<ReturnType<typeof openWorld>>
    const PROGRAMS: [string, string, (s: SagaContext, world: World) => Promise<unknown>][] = [
      ['a step without await', 'mail', async (s, { call }) => void call(s, 'mail')],
      ['a transaction without await', 'mail', async (s, { write }) => void write(s, 'mail')],
      [
        'the sibling of a failed call in Promise.all',
        'hotel',
        (s, { call }) =>
          Promise.all([call(s, 'hotel'), s.step('flight', () => refuse())]).catch(() => 'no trip'),
      ],
      [
        'the loser of Promise.any',
        'sms',
        (s, { call }) => Promise.any([call(s, 'sms'), s.step('other', nothing)]),
      ],
      [
        'an unawaited step in a branch that has returned',
        'both/one/mail',
        (s, { call }) =>
          s.all('both', { one: async (b) => void call(b, 'mail'), two: (b) => b.sleep('a', 1) }),
      ],
      [
        'a step after the pivot',
        'mail',
        async (s, { done }) => {
          const after = await s.pivot('charge', nothing)
          void after.step('mail', () => void done.push('mail'))
        },
      ],
      [
        'a message step that lost a Promise.race against a sleep',
        'ask',
        (s, { hf, orders }) => {
          const reply = { on: defineSagaReplies(hf, 'replies') }
          return Promise.race([
            s.message('ask', orders, 'placed', { id: 'a', n: 1 }, { reply }),
            s.sleep('a', 1),
          ])
        },
      ],
    ]

    it.for(PROGRAMS)(
      'stays stuck until an operator skips the call, if that call is %s',
      async ([, step, program]) => {
        const world = await openWorld(kind)
        const { handle, worker, act } = await world.begin((s) => program(s, world))
        world.isDown = false
        await advance(worker, 5 * HOUR)
        await expect(handle.result()).rejects.toMatchObject({
          code: 'WORK_STUCK',
          message: expect.stringContaining(`"${step}"`),
        })
        await act({ action: 'work.skip' })
        expect([await handle.state(), await world.effects()]).toEqual(['completed', []])
        expect(world.done.filter((effect) => !effect.startsWith('undo'))).toEqual([])
      },
    )

    it('lets an operator skip one unfinished call by name, or all of them if no name is given', async () => {
      const world = await openWorld(kind)
      const { handle, act } = await world.begin(async (s) => {
        for (const name of ['a', 'b', 'c']) void world.call(s, name)
      })
      world.isDown = false
      for (const wrong of [{ step: 'd' }, { step: 'a', result: 1 }])
        expect((await act({ action: 'work.skip', ...wrong })).skipped).toHaveLength(1)
      await act({ action: 'work.skip', step: 'b' })
      await expect(handle.result()).rejects.toThrow('"a", "c"')
      const { code, err } = await holdfast(['sagas', 'skip', 'order', '--store', world.url])
      expect([code, err]).toEqual([0, expect.stringMatching(/"a".*\n.*"c"/)])
      await act({ action: 'work.retry' })
      expect([await handle.state(), world.done]).toEqual(['completed', []])
    })

    it('cancels an unfinished child that an operator skips', async () => {
      const world = await openWorld(kind)
      const label = world.hf.saga('label', (s) => world.write(s, 'label').then(() => s.receive('printed')))
      const code = (s: SagaContext) =>
        Promise.race([s.child('label', label, undefined), s.sleep('soon', 60_000)])
      const { handle, act } = await world.begin(code, 120_000, [label])
      expect((await act({ action: 'work.skip' })).warnings).toEqual([expect.stringContaining('cancelled')])
      expect([await handle.state(), await world.effects()]).toEqual(['completed', ['label', 'undo label']])
    })

    it('does not compensate an open transaction that has never committed', async () => {
      const world = await openWorld(kind)
      const { handle, act } = await world.begin(async (s) => {
        const options = { retry: retry(5, HOUR), compensate: () => void world.done.push('undo') }
        const failing = s.transaction('reserve', () => Promise.reject(new Error('busy')), options)
        await Promise.race([failing, s.sleep('soon', 60_000)])
      }, 120_000)
      await act({ action: 'work.compensate' })
      expect([await handle.state(), world.done]).toEqual(['cancelled', []])
    })

    describe('a step attempt that is still running when the saga returns', () => {
      /** Returns when the saga has returned, while the attempt of "charge" is running. */
      async function returnDuring(attempt: (signal: AbortSignal) => Promise<unknown>) {
        const { hf, done } = await openWorld(kind)
        const hasReturned = deferred<void>()
        let attempts = 0
        const order = hf.saga('order', async (s) => {
          const hasBegun = deferred<void>()
          const charge = s.step(
            'charge',
            ({ signal }) => {
              attempts += 1
              hasBegun.resolve()
              return attempt(signal)
            },
            { retry: retry(5), compensate: () => void done.push('refund') },
          )
          const next = charge.then(() => s.step('receipt', () => void done.push('receipt')))
          await Promise.race([next, s.step('patience', () => hasBegun.promise)])
          hasReturned.resolve()
        })
        await hf.worker([order]).start()
        const handle = await order.start(hf, undefined, { id: 'order' })
        await hasReturned.promise
        return { admin: createAdmin(hf), handle, done, attempts: () => attempts }
      }

      it('finishes and is recorded, and keeps its effect if an operator skips the step', async () => {
        const answer = deferred<string>()
        const { admin, handle, done, attempts } = await returnDuring(() => answer.promise)
        expect(await handle.state()).toBe('running')
        answer.resolve('paid')
        await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_STUCK' })
        expect((await admin.workItem('order'))?.timeline[0]).toMatchObject({ step: 'charge', status: 'done' })
        const { warnings } = await admin.run({ action: 'work.skip', filter: { ids: ['order'] } }, ADA)
        expect(warnings).toEqual([expect.stringContaining('keeps its effect')])
        await until(async () => (await handle.state()) === 'completed')
        expect([attempts(), done]).toEqual([1, []])
      })

      it('is not retried if it fails', async () => {
        const answer = deferred<string>()
        const { admin, handle, attempts } = await returnDuring(() => answer.promise)
        answer.reject(new Error('503'))
        await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_STUCK' })
        expect([attempts(), (await admin.workItem('order'))?.timeline[0]?.attempts]).toEqual([1, 1])
      })

      it('is aborted and compensated after a cancellation', async () => {
        const { handle, done } = await returnDuring(aborted)
        await handle.cancel()
        await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
        expect(done).toEqual(['refund'])
      })
    })
  },
)
