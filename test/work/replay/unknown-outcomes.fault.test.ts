/** A saga remembers unknown outcomes across crashes, operator commands and parking. */

import { describe, expect, it } from 'vitest'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { countWork, operate, purge } from '../operator/operate.ts'
import { journalOf, quick, startWorker, storedSaga, stores, untilParked } from '../stores.ts'

const refused = () => Object.assign(new Error('no connection'), { outcome: 'not-applied' })
const notApplied = () => Object.assign(new Error('the bank says no'), { outcome: 'not-applied', final: true })
const never = () => new Promise<void>(() => {})
/** A worker waits this long for an attempt that is still running in its process, such as `never`. */
const IMPATIENT = { abandonTimeoutMs: 100 }
/** Ends without a response when its runner stops, as the attempts of a crashed process do. */
const untilCrash = (signal: AbortSignal) =>
  new Promise<void>((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))

/** Resolves `begun`, then runs `work`. */
function notifyThenRun(begun: { resolve(): void }, work: () => Promise<void>): Promise<void> {
  begun.resolve()
  return work()
}

describe.each(stores)('unknown outcomes on $name', ({ open }) => {
  it('a step in flight during a crash is compensated, even if all later attempts had no effect', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: unknown[] = []
    let charge = untilCrash
    const begun = deferred<void>()
    const pay = hf.saga('pay', async (s) => {
      await s.step('charge', ({ signal }) => notifyThenRun(begun, () => charge(signal)), {
        retry: { maxAttempts: 3, initialDelayMs: 30, maxDelayMs: 30 },
        compensate: ({ result }) => void undone.push(result ?? 'unknown'),
      })
    })
    const first = await startWorker(hf, [pay])
    const handle = await pay.start(hf, undefined, { id: 'p' })
    await begun.promise
    await first.stop({ drainTimeoutMs: 0 })
    charge = async () => {
      throw refused()
    }
    // The saga is parked between attempts, so each attempt starts from the stored rows.
    await using _second = await startWorker(hf, [pay], { parkDelayMs: 0 })
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(undone).toEqual(['unknown'])
  })

  it('a step in flight during a crash is compensated, even if changed code made the saga wait in between', async () => {
    await using opened = await open()
    const { hf, store } = opened
    const undone: string[] = []
    const begun = deferred<void>()
    const code = (name: string) =>
      hf.saga('pay', async (s) => {
        await s.step(name, () => 1, { compensate: () => void undone.push('first') })
        await s.step('charge', () => notifyThenRun(begun, never), {
          compensate: () => void undone.push('charge'),
        })
      })
    const first = await startWorker(hf, [code('reserve')])
    await code('reserve').start(hf, undefined, { id: 'p' })
    await begun.promise
    await first.stop({ drainTimeoutMs: 0 })
    const second = await startWorker(hf, [code('renamed')])
    await until(async () => (await store.read("select 1 from holdfast_work where waits_for = 'code'")).length)
    await second.stop()
    await code('reserve').get('p').cancel()
    await using _third = await startWorker(hf, [code('reserve')], IMPATIENT)
    await expect(code('reserve').get('p').result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(undone).toEqual(['charge', 'first'])
  })

  it('forceCompensate compensates a step that was in flight when another branch became stuck', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: string[] = []
    let unship = (): void => {
      throw new Error('no answer')
    }
    const begun = deferred<void>()
    const pay = hf.saga('pay', async (s) => {
      await s.all('both', {
        charge: (b) =>
          b.step('charge', () => notifyThenRun(begun, never), {
            compensate: () => void undone.push('charge'),
          }),
        ship: (b) =>
          b.step(
            'ship',
            async () => {
              await begun.promise
              throw Object.assign(new Error('lost'), { final: true })
            },
            { compensate: () => unship(), compensateRetry: { maxAttempts: 1 } },
          ),
      })
    })
    await using _worker = await startWorker(hf, [pay], IMPATIENT)
    const handle = await pay.start(hf, undefined, { id: 'p' })
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_STUCK' })
    unship = () => void undone.push('ship')
    await operate(hf, { action: 'work.compensate', filter: { ids: ['p'] }, acceptRisk: true })
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(undone).toEqual(['ship', 'charge'])
  })

  it('a saga whose pivot has an unknown outcome stays stuck, even if the pivot is refused when an operator retries it', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: string[] = []
    let answer = (): unknown => {
      throw new Error('no answer')
    }
    const cook = hf.saga('cook', async (s) => {
      await s.step('reserve', () => 1, { compensate: () => void undone.push('reserve') })
      await s.pivot('cook', () => answer(), { retry: { maxAttempts: 2, ...quick } })
    })
    await using _worker = await startWorker(hf, [cook])
    const handle = await cook.start(hf, undefined, { id: 'c' })
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_STUCK' })
    let tries = 0
    answer = () => {
      tries += 1
      throw notApplied()
    }
    await operate(hf, { action: 'work.retry', filter: { ids: ['c'] } })
    await until(() => tries === 1)
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_STUCK' })
    expect(undone).toEqual([])
  })

  it('a step that never began is not compensated after a crash', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: string[] = []
    let one = untilCrash
    const begun = deferred<void>()
    const pay = hf.saga('pay', async (s) => {
      await s.step('one', ({ signal }) => notifyThenRun(begun, () => one(signal)), {
        compensate: () => void undone.push('one'),
      })
      try {
        await s.receive('never')
      } catch {
        await s.step('two', () => 2, { compensate: () => void undone.push('two') })
      }
    })
    const first = await startWorker(hf, [pay])
    const handle = await pay.start(hf, undefined, { id: 'p' })
    await begun.promise
    await first.stop({ drainTimeoutMs: 0 })
    one = async () => {}
    await using _second = await startWorker(hf, [pay], { parkDelayMs: 60_000 })
    await until(async () => (await journalOf(hf, 'p')).includes('never begun'))
    await handle.cancel()
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(undone).toEqual(['one'])
  })

  it('a cancellation during the pivot is rejected, and has no effect even if the pivot fails', async () => {
    await using opened = await open()
    const { hf } = opened
    const begun = deferred<void>()
    const gate = deferred<void>()
    const ran: string[] = []
    const cook = hf.saga('cook', async (s) => {
      await s.step('reserve', () => 1, { compensate: () => void ran.push('undone') })
      try {
        await s.pivot('cook', async () => {
          begun.resolve()
          await gate.promise
          throw notApplied()
        })
      } catch {
        await s.step('another way', () => void ran.push('another way'))
      }
    })
    await using _worker = await startWorker(hf, [cook])
    const handle = await cook.start(hf, undefined, { id: 'c' })
    await begun.promise
    expect(await handle.cancel()).toBe(false)
    expect(await handle.state()).toBe('running')
    gate.resolve()
    await handle.result()
    expect(ran).toEqual(['another way'])
  })
})

describe.each(stores)('a child, on $name', ({ open }) => {
  it('is compensated with its result if it completes while its parent is compensating', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: unknown[] = []
    const past = deferred<void>()
    const child = hf.saga('child', async (s) => {
      const forward = await s.pivot('cook', () => past.resolve())
      return forward.receive('go') as Promise<number>
    })
    const parent = hf.saga('parent', async (s) => {
      await s.child('c', child, undefined, { compensate: ({ result }) => void undone.push(result) })
    })
    await using _worker = await startWorker(hf, [parent, child])
    const handle = await parent.start(hf, undefined, { id: 'p' })
    await past.promise
    await handle.cancel()
    await until(async () => (await handle.state()) === 'compensating')
    await child.get('p/c').signal('go', 7)
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(undone).toEqual([7])
  })

  it('makes its compensating parent stuck if it is stuck itself', async () => {
    await using opened = await open()
    const { hf } = opened
    const child = hf.saga('child', async (s) => {
      const forward = await s.pivot('cook', () => 1)
      await forward.step('serve', () => {
        throw notApplied()
      })
    })
    const parent = hf.saga('parent', (s) => s.child('c', child, undefined))
    await using _worker = await startWorker(hf, [parent, child])
    const handle = await parent.start(hf, undefined, { id: 'p' })
    await until(
      async () =>
        (await child
          .get('p/c')
          .state()
          .catch(() => '')) === 'stuck',
    )
    await handle.cancel()
    await expect(handle.result()).rejects.toThrow('saga "p/c" is stuck')
  })

  it('is purged only together with its parent', async () => {
    await using opened = await open()
    const { hf } = opened
    const child = hf.saga('child', async (s) => s.step('a', () => 7))
    const parent = hf.saga('parent', (s) => s.child('c', child, undefined))
    const begun = await startWorker(hf, [parent])
    const handle = await parent.start(hf, undefined, { id: 'p' })
    await until(
      async () =>
        (await child
          .get('p/c')
          .state()
          .catch(() => '')) === 'queued',
    )
    await begun.stop()
    const alone = await startWorker(hf, [child])
    await child.get('p/c').result()
    await alone.stop()
    expect(await purge(hf, { all: true })).toBe(0)
    expect(await purge(hf, { ids: ['p/c'] })).toBe(0)
    await using _worker = await startWorker(hf, [parent, child])
    expect(await handle.result()).toBe(7)
    // A purge skips sagas that ended in the current millisecond, so repeat it.
    await until(async () => (await purge(hf, { all: true })) === 1)
    expect(await countWork(hf)).toBe(0)
  })
})

describe.each(stores)('branches, on $name', ({ open }) => {
  it('a replay throws the same error if two branches failed at the same time', async () => {
    await using opened = await open()
    const { hf } = opened
    const gate = deferred<never>()
    gate.promise.catch(() => {})
    const once = { retry: { maxAttempts: 1 } }
    const ready = deferred<void>()
    const both = hf.saga('both', async (s) => {
      let first = ''
      try {
        await s.all('both', {
          long: async (b) => {
            await b.step('one', () => 1)
            await b.step('two', () => notifyThenRun(ready, () => gate.promise), once)
          },
          short: (b) => b.step('only', () => ready.promise.then(() => gate.promise), once),
        })
      } catch (error) {
        first = (error as { details: { step: string } }).details.step
      }
      const said = await s.step('say', first, ({ input }) => input)
      await s.receive('go')
      return said
    })
    await using _worker = await startWorker(hf, [both])
    const handle = await both.start(hf, undefined, { id: 'b' })
    await ready.promise
    await new Promise((resolve) => setImmediate(resolve))
    gate.reject(Object.assign(new Error('the connection is gone'), { final: true }))
    await until(async () => (await storedSaga(hf, 'b')).entries.some(({ step }) => step === 'say'))
    await untilParked(handle)
    await handle.signal('go')
    expect(await handle.result()).toBe('both/long/two')
    const { entries } = await storedSaga(hf, 'b')
    expect(entries.filter((entry) => entry.outcome === 'failed')).toHaveLength(2)
  })

  it('the time that a saga reads after s.race is the same on replay', async () => {
    await using opened = await open()
    const { hf } = opened
    const racing = hf.saga('racing', async (s) => {
      await s.race('first', { a: (b) => b.sleep('a', 5) })
      await s.step('at', s.now(), () => 1)
      await s.sleep('a moment', 50) // parks the saga and forces a replay
    })
    await using _worker = await startWorker(hf, [racing])
    await racing.run(undefined)
  })

  it('s.race without branches is rejected', async () => {
    await using opened = await open()
    const { hf } = opened
    const racing = hf.saga('racing', (s) => s.race('none', {}))
    await using _worker = await startWorker(hf, [racing])
    await expect(racing.run(undefined)).rejects.toThrow('race "none"')
  })

  it('the saga becomes stuck if isFinal throws during compensation', async () => {
    await using opened = await open()
    const { hf } = opened
    const bad = hf.saga('bad', async (s) => {
      await s.step('a', () => 1, {
        compensate: () => {
          throw new Error('no')
        },
        compensateRetry: {
          isFinal: () => {
            throw new Error('a slip in isFinal')
          },
        },
      })
      throw new Error('back')
    })
    await using _worker = await startWorker(hf, [bad])
    await expect(bad.run(undefined)).rejects.toThrow('a slip in isFinal')
  })
})
