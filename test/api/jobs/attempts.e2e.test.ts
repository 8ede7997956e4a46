/** The attempts of jobs and plain steps: their defaults, their delays, and that they do not overlap. */
import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it, vi } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { freshShop, openShop, record } from '../messages/shop.ts'

const [MINUTE, HOUR] = [60_000, 3_600_000]
const ANN = { actor: 'ann' }
const fail = (fields = {}) => Promise.reject(Object.assign(new Error('the mailbox is full'), fields))

/** Work that never reads its signal, and ends only when the test says so. */
function stubborn() {
  const attempts: { finish(result: string): void; fail(): void }[] = []
  const work = () =>
    new Promise<string>((finish, reject) => attempts.push({ finish, fail: () => reject(new Error('no')) }))
  return { attempts, work }
}

describe.each(storeKinds)('attempts on %s', (kind) => {
  it.each([
    ['job', 4 * HOUR],
    ['plain step', 15 * MINUTE],
  ])('of a %s have a default timeout of %i ms', async (form, limitMs) => {
    const { hf } = await freshShop(kind)
    const { attempts, work } = stubborn()
    const job = form === 'job' ? hf.job('import', work) : hf.saga('import', (s) => s.step('run', work))
    await hf.worker([job]).start()
    using timers = vi.spyOn(globalThis, 'setTimeout')
    const handle = await job.start(hf, undefined)
    await until(() => attempts.length === 1)
    expect(timers.mock.calls.flatMap(([, ms = 0]) => (ms >= MINUTE ? ms : []))).toEqual([limitMs])
    attempts[0]?.finish('done')
    expect([await handle.result(), attempts.length]).toEqual(['done', 1])
  })

  it.each(['succeeds', 'fails'])(
    'do not begin while an attempt from before a worker restart is still running, but wait until it %s',
    async (end) => {
      const { hf } = await freshShop(kind)
      const { attempts, work } = stubborn()
      const job = hf.job('import', work)
      const worker = hf.worker([job], { abandonTimeoutMs: 0 })
      await worker.start()
      const handle = await job.start(hf, undefined, { id: 'a' })
      await until(() => attempts.length === 1)
      await worker.stop({ drainTimeoutMs: 0 })
      await worker.start()
      await until(async () => (await createAdmin(hf).workItem('a'))?.state === 'running')
      // Run a second job to completion. If the first job were wrongly retried, that would have happened by
      // then.
      const probe = await job.start(hf, undefined)
      await until(() => attempts.length >= 2)
      attempts.at(-1)?.finish('probe')
      expect([await probe.result(), attempts.length]).toEqual(['probe', 2])
      if (end === 'succeeds') attempts[0]?.finish('first')
      else {
        attempts[0]?.fail()
        await until(() => attempts.length === 3)
        attempts[2]?.finish('second')
      }
      expect([await handle.result(), attempts.length]).toEqual(
        end === 'succeeds' ? ['first', 2] : ['second', 3],
      )
    },
  )

  it.each([
    ['before the next attempt', HOUR, 1],
    ['while the next attempt runs', 1, 2],
  ])('complete the job if they succeed after their timeout, %s', async (_, initialDelayMs, count) => {
    const { hf } = await freshShop(kind)
    const { attempts, work } = stubborn()
    const job = hf.job('import', work, {
      timeoutMs: 50,
      retry: { maxAttempts: 2, initialDelayMs },
    })
    await hf.worker([job], { abandonTimeoutMs: count === 1 ? 0 : 2_000 }).start()
    const handle = await job.start(hf, undefined, { id: 'a' })
    await until(
      async () =>
        attempts.length === count && (await handle.state()) === (count === 1 ? 'retrying' : 'running'),
    )
    attempts[0]?.finish('late')
    attempts[1]?.fail()
    expect([await handle.result(), attempts.length]).toEqual(['late', count])
  })

  it('of a compensation do not begin while an attempt from before a worker restart is still running', async () => {
    const { hf } = await freshShop(kind)
    const { attempts, work } = stubborn()
    const order = hf.saga('order', (s) => s.step('pay', () => {}, { compensate: work }).then(() => fail()))
    const worker = hf.worker([order], { abandonTimeoutMs: 0 })
    await worker.start()
    const handle = await order.start(hf, undefined, { id: 'a' })
    await until(() => attempts.length === 1)
    await worker.stop({ drainTimeoutMs: 0 })
    await worker.start()
    await until(async () => (await createAdmin(hf).workItem('a'))?.why.includes('has it in memory'))
    await order.start(hf, undefined)
    await until(() => attempts.length >= 2)
    expect(attempts).toHaveLength(2)
    for (const attempt of attempts) attempt.finish('')
    await until(() => attempts.length === 3)
    attempts[2]?.finish('')
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
  })
})

describe.each(storeKinds)('retries on %s', (kind) => {
  /**
   * Sets up work that always fails, as a job, a step or another `caller` with a `retry` option. Returns a
   * function that advances the time and returns the number of attempts.
   */
  async function failing(caller: string, retry: object | undefined, fields?: object) {
    const { hf, orders } = await freshShop(kind)
    let attempts = 0
    const work = () => fail(fields).finally(() => attempts++)
    const options = retry && { retry }
    const definitions = {
      job: () => hf.job('mail', work, options),
      step: () => hf.saga('mail', (s) => s.step('send', work, options)),
      transaction: () => hf.saga('mail', (s) => s.transaction('send', work, options)),
      compensation: () =>
        hf.saga('mail', (s) =>
          s
            .step('send', () => {}, { compensate: work, ...(retry && { compensateRetry: retry }) })
            .then(() => fail()),
        ),
    }
    const saga = definitions[caller as keyof typeof definitions]?.()
    const worker = hf.worker([saga ?? orders.consumer('mail', { placed: work }, options)])
    await (saga?.start(hf, undefined) ??
      hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 })))
    return {
      failures: async () => (await createAdmin(hf).failures())?.total.value,
      after: (ms: number) => advance(worker, ms).then(() => attempts),
    }
  }
  const CALLERS = ['job', 'step', 'transaction', 'compensation', 'handler']

  it.each(CALLERS)('of a %s keep an initial delay that exceeds the default maximum', async (caller) => {
    const { after } = await failing(caller, { maxAttempts: 2, initialDelayMs: HOUR })
    expect([await after(0), await after(25 * MINUTE), await after(HOUR)]).toEqual([1, 1, 2])
  })

  it.each(CALLERS)("of a %s wait as long as the error's retryAfterMs asks", async (caller) => {
    const { after } = await failing(caller, undefined, { retryAfterMs: 2 * HOUR })
    expect([await after(0), await after(110 * MINUTE), await after(11 * MINUTE)]).toEqual([1, 1, 2])
  })

  it.each(['text', 'a date'])('of a job wait for a retryAfterMs that is %s', async (form) => {
    const retryAfterMs = form === 'text' ? `${2 * HOUR}` : new Date(Date.now() + 2 * HOUR)
    const { after } = await failing('job', undefined, { retryAfterMs })
    expect([await after(0), await after(110 * MINUTE), await after(11 * MINUTE)]).toEqual([1, 1, 2])
  })

  it.each(['job', 'step', 'handler'])('of a %s wait for a retryAfterMs of many weeks', async (caller) => {
    const { after } = await failing(caller, undefined, { retryAfterMs: 1_000 * HOUR })
    expect([await after(0), await after(999 * HOUR), await after(61 * MINUTE)]).toEqual([1, 1, 2])
  })

  it.each([
    ['job', 2 * HOUR, 6 * MINUTE],
    ['step', MINUTE, 5_000],
  ])('of a %s outlast an outage of %i ms by default', async (caller, outageMs, stepMs) => {
    const { after, failures } = await failing(caller, undefined)
    for (let ms = 0; ms < outageMs; ms += stepMs) await after(stepMs)
    expect([await after(0), await failures()]).toEqual([expect.toSatisfy((count) => count > 5), 0])
  })
})

describe.each(storeKinds)('a job on %s', (kind) => {
  it.each([
    { timeoutMs: Number.POSITIVE_INFINITY },
    { retry: { initialDelayMs: 2, maxDelayMs: 1 } },
    { retry: { attempts: 3 } },
    { onFailure: 'mail' },
    { concurrencyPerWorker: 0 },
    { uniqueKey: String, debounce: { periodMs: 1 } },
  ])('is rejected at its definition with %o', async (options) => {
    const { hf } = await freshShop(kind)
    expect(() => hf.job('mail', () => {}, options as never)).toThrow(/^hf\.job: /)
  })

  it('runs onFailure after its last attempt, even across a restart, and can be retried without confirmation', async () => {
    const lines: string[] = []
    const note = (...line: unknown[]) => void lines.push(JSON.stringify(line))
    const { url, hf, effects } = await freshShop(kind, { log: { ...silentLog, warn: note, error: note } })
    const [keys, failureKeys] = [new Set<string>(), new Set<string>()]
    const define = (on: typeof hf, isBroken: boolean) =>
      on.job(
        'mail',
        (to: string, { idempotencyKey: key }) => (keys.add(key) && isBroken ? fail({ code: 'EFULL' }) : to),
        {
          retry: { maxAttempts: 2, maxDelayMs: 1 },
          async onFailure(error, { input, id, idempotencyKey: key }) {
            failureKeys.add(key)
            if (isBroken) throw Object.assign(new Error('down'), { retryAfterMs: HOUR })
            await on.transaction((tx) => record(tx, `${id} ${input} ${Object(error).code} ${error.message}`))
          },
        },
      )
    const broken = define(hf, true)
    const handle = await broken.start(hf, 'ada', { id: 'a' })
    await advance(hf.worker([broken]), MINUTE)
    expect((await createAdmin(hf).workItem('a'))?.why).toMatch(/^OnFailure failed: down/i)

    const next = openShop(url).hf
    const worker = next.worker([define(next, false)])
    await advance(worker, HOUR)
    await expect(handle.result()).rejects.toThrow('job "a" failed: the mailbox is full (EFULL)')
    expect(await effects()).toEqual(['a ada EFULL the mailbox is full'])
    expect(await createAdmin(hf).run({ action: 'work.retry', filter: { all: true } }, ANN)).toEqual({
      ids: ['a'],
      skipped: [],
    })
    await worker.drain()
    expect([await handle.result(), keys.size, failureKeys.size]).toEqual(['ada', 1, 1])
    expect(lines.join()).toContain('job failed; retrying')
    expect(lines.join()).not.toMatch(/"saga|a saga|a step/)
  })

  it('gives each attempt the original input, whatever an earlier one has done to it', async () => {
    const { hf } = await freshShop(kind)
    const sent = new Set<string>()
    const job = hf.job('mail', async (input: { to: string[]; at: Date }, { attempt }) => {
      for (let to = input.to.shift(); to !== undefined; to = input.to.shift()) {
        if (to === 'bob' && attempt === 1) await fail()
        sent.add(`${to} ${input.at.getTime()}`)
      }
    })
    await hf.worker([job]).start()
    await job.run({ to: ['ada', 'bob', 'cy'], at: new Date(7) })
    expect([...sent]).toEqual(['ada 7', 'bob 7', 'cy 7'])
  })

  it('runs onFailure after its total timeout, but not after a cancellation', async () => {
    const { hf } = await freshShop(kind)
    const failures: string[] = []
    const job = hf.job('mail', () => fail(), {
      totalTimeoutMs: HOUR,
      rate: { limit: 2, perMs: 9 * HOUR },
      onFailure: (error, { id }) => void failures.push(`${id} ${Object(error).code}`),
    })
    const worker = hf.worker([job])
    for (const id of ['cancelled', 'failing']) await job.start(hf, undefined, { id })
    await worker.drain()
    await job.start(hf, undefined, { id: 'waiting' })
    await job.get('cancelled').cancel()
    await advance(worker, 2 * HOUR)
    expect(failures.sort()).toEqual(['failing WORK_TIMEOUT', 'waiting WORK_TIMEOUT'])
  })

  it('respects its concurrency limit in each worker, and leaves the other slots to other jobs', async () => {
    const { url, hf } = await freshShop(kind)
    const running: number[] = [0, 0]
    const finishers: (() => void)[] = []
    let most = 0
    const define = (on: typeof hf, i: number) =>
      on.job(
        'encode',
        async () => {
          running[i] = Number(running[i]) + 1
          most = Math.max(most, ...running)
          if (finishers.length < 4) await new Promise<void>((resolve) => finishers.push(resolve))
          running[i] = Number(running[i]) - 1
        },
        { concurrencyPerWorker: 2 },
      )
    const [encode, mail] = [define(hf, 0), hf.job('mail', () => 'sent')]
    const other = openShop(url).hf
    await hf.worker([encode, mail]).start()
    await other.worker([define(other, 1)]).start()
    const handles = await Promise.all(Array.from({ length: 30 }, () => encode.start(hf, undefined)))
    await until(() => finishers.length === 4)
    expect(await mail.run(undefined)).toBe('sent')
    for (const finish of finishers) finish()
    await Promise.all(handles.map((handle) => handle.result()))
    expect(most).toBe(2)
  })
})
