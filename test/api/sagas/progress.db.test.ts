/** A checkout tells its caller where to pay, and an import how far it has got. */
import { type SagaContext, silentLog, sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import * as v from 'valibot'
import { describe, expect, expectTypeOf, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { holdfast } from '../../cli/run.ts'
import { freshShop, openShop } from '../messages/shop.ts'

const ANN = { actor: 'ann' }
const Stage = v.object({ stage: v.picklist(['pay', 'paid']), url: v.optional(v.string()) })

describe.each(inThisRun(storeKinds))('progress on %s', (kind) => {
  async function open() {
    const { url } = await freshShop(kind)
    return { url, hf: openShop(url, { log: silentLog }).hf }
  }

  it('lets another process wait for a typed value, and read it after the end', async () => {
    const { hf, url } = await open()
    const define = (on: typeof hf) =>
      on.saga(
        'checkout',
        async (s, order: string) => {
          s.report({ stage: 'pay', url: await s.step('open', () => `https://pay.example/${order}`) })
          await s.receive('paid')
          s.report({ stage: 'paid' })
          // @ts-expect-error the schema has no such stage
          if (order === 'never') s.report({ stage: 'lost' })
        },
        { progress: Stage },
      )
    const saga = await define(hf).start(hf, 'a')
    const web = define(openShop(url).hf).get(saga.id)
    expect(await web.progress()).toBeUndefined()
    const waiting = web.progress({ until: ({ stage }) => stage === 'pay' })
    await hf.worker([define(hf)]).start()
    expectTypeOf(await waiting).toEqualTypeOf<v.InferOutput<typeof Stage>>()
    expect(await waiting).toEqual({ stage: 'pay', url: 'https://pay.example/a' })
    expect(await saga.progress({ until: () => true })).toEqual(await waiting)
    await web.signal('paid')
    await saga.result()
    expect(await web.progress()).toEqual({ stage: 'paid' })
  })

  it.each([
    ['completes', 'WORK_STATE'],
    ['fails', 'WORK_FAILED'],
    ['is cancelled', 'WORK_CANCELLED'],
  ])('ends the wait if the saga %s without that value', async (end, code) => {
    const { hf } = await open()
    const checkout = hf.saga('checkout', async (s) => {
      s.report('waiting')
      if ((await s.receive('go')) === 'fails') throw new Error('sold out')
    })
    await hf.worker([checkout]).start()
    const saga = await checkout.start(hf)
    const waiting = saga.progress({ until: (stage) => stage === 'pay' }).catch((error) => error.code)
    await saga.progress({ until: (stage) => stage === 'waiting' })
    await (end === 'is cancelled' ? saga.cancel() : saga.signal('go', end))
    expect(await waiting).toBe(code)
  })

  it('rejects only the caller whose condition throws or whose signal aborts', async () => {
    const { hf } = await open()
    const checkout = hf.saga('checkout', async (s) => s.report('pay'))
    const [saga, stop] = [await checkout.start(hf), new AbortController()]
    const waits = Promise.allSettled([
      saga.progress({ until: () => JSON.parse('{') }),
      saga.progress({ until: () => true, signal: stop.signal }),
      saga.progress({ until: () => true }),
    ])
    stop.abort('gone')
    await hf.worker([checkout]).drain()
    expect(await waits).toMatchObject([
      { reason: expect.any(SyntaxError) },
      { reason: 'gone' },
      { value: 'pay' },
    ])
  })

  it.each([false, true])('writes no report again in a replay (alwaysReplay: %s)', async (alwaysReplay) => {
    const { hf } = await open()
    let runs = 0
    const checkout = hf.saga('checkout', async (s) => {
      runs += 1
      s.report(`first in run ${runs}`)
      await s.transaction('reserve', () => {})
      s.report(`second in run ${runs}`)
      await s.step('charge', () => s.report('charging'))
      await s.receive('paid')
      s.report('paid')
      s.report(`last in run ${runs}`)
      await s.receive('closed')
    })
    const [saga, worker] = [await checkout.start(hf), hf.worker([checkout], { alwaysReplay })]
    const seen = []
    for (const name of ['other', 'other', 'paid', 'other']) {
      await saga.signal(name)
      await worker.drain()
      seen.push(await saga.progress())
    }
    expect(seen).toEqual(['charging', 'charging', expect.stringMatching(/^last/), seen[2]])
    expect(seen[3]).not.toBe(`last in run ${runs}`)
  })

  it('can be added to a saga that waits', async () => {
    const { hf } = await open()
    const code = (reports: boolean) => async (s: SagaContext) => {
      if (reports) s.report('reserve')
      await s.step('reserve', () => {})
      if (reports) s.report('pay')
      await s.receive('paid')
    }
    const old = hf.saga('checkout', code(false))
    const saga = await old.start(hf)
    await hf.worker([old]).drain()
    await saga.signal('paid')
    await hf.worker([hf.saga('checkout', code(true))]).drain()
    expect([await saga.state(), await saga.progress()]).toEqual(['completed', 'pay'])
  })

  it('shows a report from inside a transaction only if that commits', async () => {
    const { hf } = await open()
    const checkout = hf.saga('checkout', async (s) => {
      await s.transaction('reserve', () => s.report('reserved'))
      const charge = s.transaction('charge', async (tx) => {
        s.report('charged')
        await tx.query(sql`select 1`)
        throw Object.assign(new Error('declined'), { final: true })
      })
      await charge.catch(() => {})
    })
    const saga = await checkout.start(hf)
    await hf.worker([checkout]).drain()
    expect([await saga.state(), await saga.progress()]).toEqual(['completed', 'reserved'])
  })

  it("shows a job's progress while it runs, and ignores an attempt that has ended", async () => {
    const { hf } = await open()
    let [mayEnd, reportLate] = [false, () => {}]
    const load = hf.job(
      'import',
      async (_: undefined, { attempt, report }) => {
        if (attempt === 1) {
          reportLate = () => report(-1)
          throw new Error('busy')
        }
        for (let done = 1; done <= 1_000; done++) report(done)
        reportLate()
        await until(() => mayEnd)
      },
      { progress: v.number() },
    )
    await hf.worker([load]).start()
    const job = await load.start(hf)
    expect(await job.progress({ until: (done) => done >= 1_000 })).toBe(1_000)
    mayEnd = true
    await job.result()
    expect(await job.progress()).toBe(1_000)
  })

  it('keeps the last report of an attempt that succeeds after its timeout', async () => {
    const { hf } = await open()
    const retry = { maxAttempts: 2, initialDelayMs: 60_000, maxDelayMs: 60_000 }
    const load = hf.job(
      'import',
      async (_: undefined, { id, report }): Promise<void> => {
        report(1)
        await until(async () => (await load.get(id).state()) === 'retrying')
        report(2)
      },
      { progress: v.number(), timeoutMs: 20, retry },
    )
    await hf.worker([load], { abandonTimeoutMs: 20 }).start()
    const job = await load.start(hf)
    await job.result()
    expect(await job.progress()).toBe(2)
  })

  it('throws for a value that does not fit the schema, and stores no field that it strips', async () => {
    const { hf } = await open()
    const checkout = hf.saga(
      'checkout',
      async (s) => {
        s.report({ stage: 'pay', secret: 'token' } as never)
        s.report({ stage: 'lost' } as never)
      },
      { progress: Stage },
    )
    const saga = await checkout.start(hf)
    await hf.worker([checkout]).drain()
    await expect(saga.result()).rejects.toMatchObject({ details: { error: { code: 'PAYLOAD_INVALID' } } })
    expect(await saga.progress()).toEqual({ stage: 'pay' })
  })

  it("starts over after an operator's retry", async () => {
    const { hf } = await open()
    const checkout = hf.saga('checkout', async (s) => {
      s.report(await s.step('open', ({ idempotencyKey }) => idempotencyKey, { compensate() {} }))
      await s.receive('paid', { timeoutMs: 60_000 }).finally(() => s.report('ended'))
    })
    const [saga, worker] = [await checkout.start(hf), hf.worker([checkout])]
    await worker.drain()
    const first = await saga.progress()
    await advance(worker, 60_000)
    expect(await saga.progress()).toBe('ended')
    await createAdmin(hf).run({ action: 'work.retry', filter: { ids: [saga.id] } }, ANN)
    expect(await saga.progress()).toBeUndefined()
    await worker.drain()
    expect([undefined, first, 'ended']).not.toContain(await saga.progress())
  })

  it('is shown to operators, redacted and erased', async () => {
    const { hf, url } = await open()
    const checkout = hf.saga('checkout', async (s) => s.report({ to: '12 Mill Lane' }))
    const saga = await checkout.start(hf, undefined, { id: 'a' })
    await hf.worker([checkout]).drain()
    expect((await holdfast(['sagas', 'show', 'a', '--store', url])).out).toMatch(
      /progress +{"to":"12 Mill Lane"}/,
    )
    const admin = createAdmin(hf, {
      redact: (value, origin) => (origin.kind === 'progress' ? 'hidden' : value),
    })
    expect((await admin.workItem('a'))?.progress?.text).toBe('"hidden"')
    await admin.run({ action: 'data.erase', filter: { workId: 'a' } }, ANN)
    expect((await admin.workItem('a'))?.progress).toBeNull()
    await expect(saga.progress()).rejects.toMatchObject({ code: 'DATA_ERASED' })
  })
})
