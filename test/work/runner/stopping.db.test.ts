/** Tests how cancellation, timeouts, `s.pivot`, `s.race` and runner shutdown affect a running saga. */

import { type ForwardContext, type SagaContext, sql } from 'holdfast'
import { describe, expect, expectTypeOf, it, vi } from 'vitest'
import { inThisRun } from '#support/stores'
import { LONG_TEST_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { quick, startWorker, stores } from '../stores.ts'

/** Resolves with the abort reason when the signal aborts. */
const aborted = (signal: AbortSignal) =>
  new Promise<unknown>((resolve) => signal.addEventListener('abort', () => resolve(signal.reason)))

describe.each(inThisRun(stores))('stopping a saga on $name', ({ open }) => {
  it('leaves no timer that keeps the process alive after a stuck saga was unloaded from memory', async () => {
    await using opened = await open()
    const { hf } = opened
    const job = hf.saga('job', async (s) => {
      const forward = await s.pivot('pay', () => {})
      await forward.step('ship', () => Promise.reject(new Error('closed')), { retry: { maxAttempts: 1 } })
    })
    const abandonTimeoutMs = 12_345
    using started = vi.spyOn(globalThis, 'setTimeout')
    using cleared = vi.spyOn(globalThis, 'clearTimeout')
    const worker = await startWorker(hf, [job], { abandonTimeoutMs })
    const handle = await job.start(hf, undefined)
    await until(async () => (await handle.state()) === 'stuck')
    await worker.stop()
    const pending = started.mock.calls.filter(
      ([, ms = 0], i) =>
        [abandonTimeoutMs, 2 * abandonTimeoutMs].includes(ms) &&
        !cleared.mock.calls.some(([timer]) => timer === started.mock.results[i]?.value),
    )
    expect(pending).toEqual([])
  })

  it('cancellation aborts the running step, then compensates it and all earlier steps', async () => {
    await using opened = await open()
    const { hf } = opened
    const log: unknown[] = []
    const job = hf.saga('job', async (s) => {
      await s.step('first', () => 1, {
        compensate: ({ result }) => void log.push(['compensate first', result]),
      })
      await s.step(
        'running',
        async ({ signal }) => {
          log.push('running')
          const reason = (await aborted(signal)) as { code: string }
          log.push(reason.code)
          throw reason
        },
        { compensate: ({ result }) => void log.push(['compensate running', result]) },
      )
      log.push('never')
    })
    await using _worker = await startWorker(hf, [job])
    const handle = await job.start(hf, undefined)
    await until(() => log.length === 1)
    expect(await handle.cancel()).toBe(true)
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(log).toEqual([
      'running',
      'WORK_CANCELLED',
      ['compensate running', undefined],
      ['compensate first', 1],
    ])
    expect(await handle.cancel()).toBe(false)
  })

  it('a saga that is cancelled before it begins runs no step and no compensation', async () => {
    await using opened = await open()
    const { hf } = opened
    let ran = 0
    const job = hf.saga('job', async (s) =>
      s.step('step', () => (ran += 1), { compensate: () => (ran += 1) }),
    )
    const handle = await job.start(hf, undefined)
    await handle.cancel()
    await using _worker = await startWorker(hf, [job])
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(ran).toBe(0)
  })

  it('a step that ignores its abort signal is compensated after abandonTimeoutMs', async () => {
    await using opened = await open()
    const { hf } = opened
    let begun = false
    const undone: unknown[] = []
    const job = hf.saga('job', async (s) => {
      await s.step(
        'deaf',
        () => {
          begun = true
          return new Promise(() => {})
        },
        { compensate: ({ result }) => void undone.push(result) },
      )
    })
    await using _worker = await startWorker(hf, [job], { abandonTimeoutMs: 30 })
    const handle = await job.start(hf, undefined)
    await until(() => begun)
    await handle.cancel()
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(undone).toEqual([undefined])
  })

  it('an error is not retried if it has `final: true` or matches isFinal', async () => {
    await using opened = await open()
    const { hf } = opened
    const tries = { own: 0, policy: 0 }
    const job = hf.saga('job', async (s, which: 'own' | 'policy') => {
      await s.step(
        'step',
        () => {
          tries[which] += 1
          throw Object.assign(new Error('no'), which === 'own' ? { final: true } : { status: 422 })
        },
        { retry: { ...quick, isFinal: (error) => (error as { status?: number }).status === 422 } },
      )
    })
    await using _worker = await startWorker(hf, [job])
    await expect(job.run('own')).rejects.toThrow('no')
    await expect(job.run('policy')).rejects.toThrow('no')
    expect(tries).toEqual({ own: 1, policy: 1 })
  })

  it('after the pivot, cancellations, timeouts and errors cause no compensation', async () => {
    await using opened = await open()
    const { hf, store } = opened
    const log: string[] = []
    const job = hf.saga('job', async (s, how: 'cancel' | 'time' | 'error') => {
      await s.step('before', () => {}, { compensate: () => void log.push('compensate before') })
      const f = await s.pivot('point', () => {})
      const old = await s
        .transaction('old', async () => void log.push('old handle'))
        .catch((error: { code: string }) => error.code)
      // The types forbid this compensate, but plain JavaScript can pass it.
      await f.step('after', () => {}, { compensate: () => void log.push('compensate after') } as never)
      if (how === 'error') throw new Error('too late')
      await f.receive('go')
      return old
    })
    await using _worker = await startWorker(hf, [job])
    const cancelled = await job.start(hf, 'cancel')
    const late = await job.start(hf, 'time', { totalTimeoutMs: LONG_TEST_MS })
    for (const handle of [cancelled, late]) await until(async () => (await handle.state()) === 'waiting')
    await cancelled.cancel()
    // On a busy machine, a short timeout would expire before the pivot.
    await store.execute(
      sql`update ${store.table('work')} set deadline_at_ms = deadline_at_ms - ${LONG_TEST_MS} where id = ${late.id}`,
    )
    for (const handle of [cancelled, late]) {
      await handle.signal('go')
      expect(await handle.result()).toBe('PIVOT_PASSED')
    }
    await expect(job.run('error')).rejects.toMatchObject({
      code: 'WORK_STUCK',
      message: expect.stringContaining('too late'),
    })
    expect(log).toEqual([])
  })

  it('the losing branch of s.race is aborted and compensated, and does not continue', async () => {
    await using opened = await open()
    const { hf } = opened
    const log: unknown[] = []
    const job = hf.saga('job', async (s) => {
      const won = await s.race('offer', {
        slow: async (b) => {
          await b.step('asked', () => 'yes', {
            compensate: ({ result }) => void log.push(['compensate asked', result]),
          })
          await b.step(
            'running',
            async ({ signal }) => {
              log.push('running')
              const reason = (await aborted(signal)) as Error
              log.push(reason.name)
              throw reason
            },
            { compensate: ({ result }) => void log.push(['compensate running', result]) },
          )
          log.push('went on')
          return 'slow'
        },
        fast: async (b) => {
          await b.step('wait', () => until(() => log.includes('running')))
          return 'fast'
        },
      })
      log.push(won)
      return won
    })
    await using _worker = await startWorker(hf, [job])
    expect(await job.run(undefined)).toBe('fast')
    expect(log).toEqual([
      'running',
      'BranchClosedError',
      ['compensate running', undefined],
      ['compensate asked', 'yes'],
      'fast',
    ])
  })

  it('a runner never exceeds its concurrency', async () => {
    await using opened = await open()
    const { hf } = opened
    let running = 0
    let most = 0
    const job = hf.saga('job', async (s) => {
      await s.step('work', async () => {
        running += 1
        most = Math.max(most, running)
        for (let i = 0; i < 5; i++) await new Promise((resolve) => setImmediate(resolve))
        running -= 1
      })
    })
    await using _worker = await startWorker(hf, [job], { concurrency: 3 })
    const handles = await Promise.all(Array.from({ length: 30 }, () => job.start(hf, undefined)))
    await Promise.all(handles.map((handle) => handle.result()))
    expect(most).toBe(3)
  })

  it('a stopping runner finishes the current step and begins no further step', async () => {
    await using opened = await open()
    const { hf } = opened
    const begun: string[] = []
    const gate = deferred<void>()
    const job = hf.saga('job', async (s) => {
      for (const step of ['first', 'second', 'third'])
        await s.step(step, () => {
          begun.push(step)
          return gate.promise
        })
    })
    const worker = await startWorker(hf, [job])
    await job.start(hf, undefined)
    await until(() => begun.length === 1)
    const stopped = worker.stop()
    gate.resolve()
    await stopped
    expect(begun).toEqual(['first'])
  })
})

it('the context type after the pivot has no compensation, tcc or pivot', () => {
  type Options = Exclude<Parameters<ForwardContext['step']>[2], undefined>
  expectTypeOf<SagaContext>().toHaveProperty('tcc')
  expectTypeOf<ForwardContext>().not.toHaveProperty('tcc')
  expectTypeOf<ForwardContext>().not.toHaveProperty('pivot')
  expectTypeOf<Options>().not.toHaveProperty('compensate')
  expectTypeOf<Parameters<ForwardContext['http']>[1]>().not.toHaveProperty('compensate')
  expectTypeOf<Parameters<ForwardContext['message']>[1]>().not.toHaveProperty('compensate')
  const misuse = (f: ForwardContext) =>
    // @ts-expect-error steps after the pivot have no compensation
    f.step('late', () => 1, { compensate: () => {} })
  expect(misuse).toBeTypeOf('function')
})
