/** An operator can end a saga from every state, with no deploy and no help from the services that it calls. */

import { defineSagaReplies, type SagaContext } from 'holdfast'
import { type ActionRequest, createAdmin, type WorkAction } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { freshShop, record } from '../messages/shop.ts'

const ANN = { actor: 'ann' }
const HOUR = 3_600_000
const HOURLY = { initialDelayMs: HOUR, maxDelayMs: HOUR }
const ONCE = { maxAttempts: 1 }
const fail = () => Promise.reject(new Error('down'))
const giveUp = () => Promise.reject(new Error('sold out'))

interface Tools {
  /** The name of a step, which a deploy changes. */
  readonly label: string
  ask(s: SagaContext): Promise<unknown>
}
type Code = (s: SagaContext, tools: Tools) => Promise<unknown>
const afterPivot =
  (code: Code): Code =>
  async (s, tools) =>
    code((await s.pivot('accept', () => {})) as unknown as SagaContext, tools)
const hang: Code = (s) => s.step('a', ({ signal }) => new Promise((_, reject) => (signal.onabort = reject)))
const keepFailing: Code = (s) => s.step('a', fail, { retry: HOURLY })
const sleep: Code = (s) => s.sleep('a', 1_000 * HOUR)
const receive: Code = (s) => s.receive('never')
const ask: Code = (s, tools) => tools.ask(s)
const renamed: Code = (s, { label }) => s.step(label, () => {}).then(() => s.receive('packed'))
const refund =
  (compensateRetry: object): Code =>
  (s, { label }) =>
    s.step(label, () => {}, { compensate: fail, compensateRetry }).then(giveUp)

/** The state, the code that leads to it, the action that ends it, and what a deploy does before that. */
type Row = [state: string, code: Code, exit: WorkAction, deploy?: 'renames a step' | 'removes the saga']
const STATES: Row[] = [
  ['running/null', hang, 'work.cancel'],
  ['retrying/retry', keepFailing, 'work.cancel'],
  ['retrying/retry', keepFailing, 'work.skip'],
  ['waiting/timer', sleep, 'work.cancel'],
  ['waiting/signal', receive, 'work.cancel'],
  ['waiting/reply', ask, 'work.cancel'],
  ['running/null', afterPivot(hang), 'work.abandon'],
  ['retrying/retry', afterPivot(keepFailing), 'work.skip'],
  ['waiting/timer', afterPivot(sleep), 'work.abandon'],
  ['waiting/signal', afterPivot(receive), 'sagas.signal'],
  ['waiting/reply', afterPivot(ask), 'work.abandon'],
  ['waiting/code', renamed, 'work.retry', 'renames a step'],
  ['waiting/code', renamed, 'work.abandon', 'renames a step'],
  ['waiting/signal', receive, 'work.abandon', 'removes the saga'],
  ['compensating/retry', refund(HOURLY), 'work.skip'],
  ['compensating/code', refund(HOURLY), 'work.abandon', 'renames a step'],
  ['stuck/null', refund(ONCE), 'work.skip'],
  ['stuck/null', afterPivot((s) => s.step('a', fail, { retry: ONCE })), 'work.compensate'],
  ['stuck/null', afterPivot(giveUp), 'work.compensate'],
]
const FIELDS: Partial<Record<WorkAction, object>> = {
  'work.retry': { from: 'label', acceptRepeats: ['label'] },
  'sagas.signal': { name: 'never' },
  'work.abandon': { acceptRisk: true },
  'work.compensate': { acceptRisk: true },
}

describe.each(storeKinds)('an operator on %s', (kind) => {
  describe.each(['parent', 'child'])('can end a %s saga', (role) => {
    it.each(STATES.map((row) => [row[0], row[2], row] as const))(
      'that is in the state %s, using the action %s',
      async (state, exit, row) => {
        const [, code, , deploy] = row
        const { hf, orders } = await freshShop(kind)
        const [admin, on] = [createAdmin(hf), defineSagaReplies(hf, 'replies')]
        function define(label: string) {
          const tools: Tools = {
            label,
            ask: (s) => s.message('a', orders, 'placed', { id: 'a', n: 1 }, { reply: { on } }),
          }
          const subject = hf.saga('subject', (s) => code(s, tools))
          return { subject, parent: hf.saga('parent', (s) => s.child('child', subject, undefined)) }
        }
        const stateOf = async (id: string) =>
          admin.workItem(id).then((saga) => `${saga?.state}/${saga?.waitsFor}`)
        const id = role === 'child' ? 'a/child' : 'a'
        const first = define('label')
        const worker = hf.worker([first.subject, first.parent])
        await worker.start()
        await (role === 'child' ? first.parent : first.subject).start(hf, undefined, { id: 'a' })
        if (deploy !== undefined) {
          await until(async () => /signal|retry/.test(await stateOf(id)))
          await worker.stop()
          await advance(hf.worker([]), 2 * HOUR) // make the retry due, because starting a new worker does not
          const { subject, parent } = define('print label')
          await hf.worker(deploy === 'removes the saga' ? [parent] : [subject, parent]).start()
          if (code === renamed) await subject.get(id).signal('packed')
        }
        await until(async () => (await stateOf(id)) === state)
        if (state === 'running/null')
          await until(async () => (await admin.workItem(id))?.timeline.at(-1)?.step === 'a')

        expect((await admin.workItem(id))?.actions).toContain(exit)
        const request = { action: exit, filter: { ids: [id] }, ...FIELDS[exit] } as ActionRequest
        // A skip is rejected until the worker has parked the saga.
        await until(async () => (await admin.run(request, ANN)).ids.length === 1)
        for (const ended of [id, 'a'])
          await until(async () => /^(completed|failed|cancelled)\//.test(await stateOf(ended)))
      },
    )
  })

  it('ends a saga that waits for a limit, and one that no worker has ever claimed', async () => {
    const { hf } = await freshShop(kind)
    const limited = hf.saga('limited', async () => {}, { rate: { limit: 1, perMs: 1_000 * HOUR } })
    const [admin, worker] = [createAdmin(hf), hf.worker([limited])]
    await limited.start(hf, undefined)
    await worker.drain()
    await limited.start(hf, undefined, { id: 'a' })
    await hf.saga('unknown', async () => {}).start(hf, undefined, { id: 'b' })
    await admin.run({ action: 'work.cancel', filter: { ids: ['a'] } }, ANN)
    await admin.run({ action: 'work.abandon', filter: { ids: ['b'] } }, ANN)
    await worker.drain()
    expect([(await admin.workItem('a'))?.state, (await admin.workItem('b'))?.state]).toEqual([
      'cancelled',
      'cancelled',
    ])
  })

  it('can abandon a saga and its child, is told which steps stay uncompensated, and cannot retry the saga afterwards', async () => {
    const { hf, effects } = await freshShop(kind)
    const undo = { compensate: (tx: Parameters<typeof record>[0]) => record(tx, 'undo') }
    const child = hf.saga('child', (s) =>
      s.transaction('pay', (tx) => record(tx, 'pay'), undo).then(() => s.receive('x')),
    )
    const parent = hf.saga('parent', (s) => s.child('child', child, undefined))
    const [admin, worker, filter] = [createAdmin(hf), hf.worker([parent, child]), { ids: ['a'] }]
    const order = await parent.start(hf, undefined, { id: 'a' })
    await worker.drain()
    const { warnings } = await admin.run({ action: 'work.abandon', filter, acceptRisk: true }, ANN)
    await worker.drain()
    expect(warnings).toEqual([expect.stringContaining('"child/pay" is not compensated')])
    await expect(order.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED', outcome: 'unknown' })
    expect([await child.get('a/child').state(), await effects()]).toEqual(['cancelled', ['pay']])
    expect((await admin.run({ action: 'work.retry', filter, from: 'child' }, ANN)).ids).toEqual([])
  })

  it('retries a failing call immediately, but not with "retry all" or while an attempt runs', async () => {
    const { hf } = await freshShop(kind)
    const attempts: (() => void)[] = []
    const work = ({ attempt }: { attempt: number }) =>
      attempt === 1 ? fail() : new Promise<void>((resolve) => attempts.push(resolve))
    const job = hf.saga('job', (s) => s.step('send', work, { retry: HOURLY }))
    const [admin, worker, filter] = [createAdmin(hf), hf.worker([job]), { ids: ['a'] }]
    const handle = await job.start(hf, undefined, { id: 'a' })
    await worker.drain()
    expect((await admin.run({ action: 'work.retry', filter: { all: true } }, ANN)).ids).toEqual([])
    expect((await admin.run({ action: 'work.retry', filter }, ANN)).ids).toEqual(['a'])
    await worker.start()
    await until(() => attempts.length === 1)
    for (const action of ['work.retry', 'work.skip'] as const)
      expect((await admin.run({ action, filter }, ANN)).skipped).toMatchObject([
        { reason: expect.stringContaining('an attempt that is running') },
      ])
    attempts[0]?.()
    await handle.result()
  })

  it('must say which of two failing calls to skip', async () => {
    const { hf } = await freshShop(kind)
    const job = hf.saga('job', (s) =>
      Promise.all(['a', 'b'].map((name) => s.step(name, fail, { retry: HOURLY }))),
    )
    const [admin, worker] = [createAdmin(hf), hf.worker([job])]
    const skip = { action: 'work.skip', filter: { ids: ['j'] } } as const
    const handle = await job.start(hf, undefined, { id: 'j' })
    await worker.drain()
    expect((await admin.run(skip, ANN)).skipped).toMatchObject([
      { reason: expect.stringContaining('"a", "b"') },
    ])
    await admin.run({ ...skip, step: 'b', result: 2 }, ANN)
    await admin.run({ ...skip, result: 1 }, ANN)
    await worker.drain()
    expect(await handle.result()).toEqual([1, 2])
  })

  it("can correct a skipped step's result without running the step, after accepting that later steps are repeated", async () => {
    const { hf, effects } = await freshShop(kind)
    let runs = 0
    const order = hf.saga('order', async (s) => {
      const after = await s.pivot('accept', () => {})
      const label = await after.step<{ code: string }>('label', () => fail().finally(() => runs++), {
        retry: ONCE,
      })
      const { code } = label
      await after.transaction('print', (tx) => record(tx, code))
      await after.receive('packed')
    })
    const [admin, worker] = [createAdmin(hf), hf.worker([order])]
    const skip = { action: 'work.skip', filter: { ids: ['a'] } } as const
    const handle = await order.start(hf, undefined, { id: 'a' })
    for (const result of [undefined, { code: 'wrong' }]) {
      await worker.drain()
      expect(await handle.state()).toBe('stuck')
      expect((await admin.run({ ...skip, result }, ANN)).ids).toEqual(['a'])
    }
    await worker.drain()
    const correction = { ...skip, step: 'label', result: { code: 'right' } }
    expect((await admin.run(correction, ANN)).skipped).toMatchObject([{ repeats: ['print'] }])
    await admin.run({ ...correction, acceptRepeats: ['print'] }, ANN)
    await handle.signal('packed')
    await worker.drain()
    expect([await handle.state(), runs, await effects()]).toEqual(['completed', 1, ['wrong', 'right']])
  })
})
