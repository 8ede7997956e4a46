import { type OwnTransaction, sql } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { inThisRun } from '#support/stores'
import { until } from '#support/wait'
import { effectsOf, journalOf, quick, startWorker, stores, untilParked } from '../stores.ts'

const note = (tx: OwnTransaction, id: string, what: string) =>
  tx.execute(sql`insert into effects (saga, what) values (${id}, ${what})`)

const A_KEY = expect.stringMatching(/^[\da-f-]{36}$/)

describe.each(inThisRun(stores))('sagas on $name', ({ open }) => {
  it('run their steps in order, pass results between steps, and return an output', async () => {
    await using opened = await open()
    const { hf } = opened
    const keys: string[] = []
    const add = hf.saga('add', async (s, input: { a: number }) => {
      const first = await s.step('first', ({ idempotencyKey: key }) => {
        keys.push(key)
        return input.a + 1
      })
      const second = await s.step('second', first, async ({ input: n, idempotencyKey: key }) => {
        keys.push(key)
        return { n: n + 1 }
      })
      return second.n * 10
    })
    await using _worker = await startWorker(hf, [add])
    expect(await add.run({ a: 1 }, { id: 'x' })).toBe(30)
    expect(keys).toEqual([A_KEY, A_KEY])
    expect(keys[0]).not.toBe(keys[1])
    expect(await journalOf(hf, 'x')).toEqual(['first done', 'second done'])
    const again = await add.start(hf, { a: 1 }, { id: 'x' })
    expect(await again.result()).toBe(30)
    expect(keys.length).toBe(2)
    await expect(add.start(hf, { a: 2 }, { id: 'x' })).rejects.toMatchObject({ code: 'WORK_ID_TAKEN' })
  })

  it('exist only when the transaction that started them commits', async () => {
    await using opened = await open()
    const { hf } = opened
    const noop = hf.saga('noop', async (s) => s.transaction('t', (tx) => note(tx, s.sagaId, 'did')))
    await using _worker = await startWorker(hf, [noop])
    await expect(
      hf.transaction(async (tx) => {
        await noop.start(tx, undefined, { id: 'never' })
        throw new Error('no')
      }),
    ).rejects.toThrow('no')
    await expect(noop.get('never').result()).rejects.toMatchObject({ code: 'WORK_NOT_FOUND' })
    const handle = await hf.transaction(async (tx) => {
      await note(tx, 'once', 'ordered')
      return noop.start(tx, undefined, { id: 'once' })
    })
    expect(await handle.result()).toBe(1)
    expect(await effectsOf(hf, 'once')).toEqual(['ordered', 'did'])
  })

  it('compensate successful steps in reverse order and skip the refused step', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: unknown[] = []
    const book = hf.saga('book', async (s) => {
      await s.step('flight', () => ({ seat: 7 }), {
        compensate: ({ result, idempotencyKey: key }) => void undone.push([key, result]),
      })
      await s.transaction('hotel', (tx) => note(tx, s.sagaId, 'room'), {
        compensate: (tx) => note(tx, s.sagaId, 'no room'),
      })
      await s.step(
        'car',
        () => {
          throw Object.assign(new Error('none left'), { code: 'STEP_REFUSED', outcome: 'not-applied' })
        },
        { compensate: () => void undone.push('car') },
      )
    })
    await using _worker = await startWorker(hf, [book])
    const handle = await book.start(hf, undefined, { id: 'trip' })
    await expect(handle.result()).rejects.toMatchObject({
      code: 'WORK_FAILED',
      message: expect.stringContaining('none left'),
    })
    expect(undone).toEqual([[A_KEY, { seat: 7 }]])
    expect(await effectsOf(hf, 'trip')).toEqual(['room', 'no room'])
    expect(await handle.state()).toBe('failed')
    expect(await journalOf(hf, 'trip')).toEqual([
      'flight done compensated',
      'hotel done compensated',
      'car refused',
      'compensate done',
    ])
  })

  it('compensate a step whose outcome is unknown, without a result', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: unknown[] = []
    const pay = hf.saga('pay', async (s) => {
      await s.step(
        'charge',
        () => {
          throw new Error('the line went dead')
        },
        {
          retry: { maxAttempts: 2, ...quick },
          compensate: ({ result }) => void undone.push(result ?? 'unknown'),
        },
      )
    })
    await using _worker = await startWorker(hf, [pay])
    await expect(pay.run(undefined, { id: 'p' })).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(undone).toEqual(['unknown'])
    expect(await journalOf(hf, 'p')).toEqual(['charge failed compensated', 'compensate done'])
  })

  it('abort an attempt that times out, and retry until the step succeeds', async () => {
    await using opened = await open()
    const { hf } = opened
    let tries = 0
    const flaky = hf.saga('flaky', async (s) =>
      s.step(
        'slow',
        async ({ signal, attempt }) => {
          tries += 1
          if (attempt < 3)
            await new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
          return attempt
        },
        { timeoutMs: 30, retry: quick },
      ),
    )
    await using _worker = await startWorker(hf, [flaky])
    expect(await flaky.run(undefined)).toBe(3)
    expect(tries).toBe(3)
  })

  it('apply and compensate a transaction on another store exactly once', async () => {
    await using opened = await open()
    const { hf } = opened
    const { hf: kitchen } = await opened.second()
    let fail = true
    const cook = hf.saga('cook', async (s) => {
      const dish = await s.transaction(
        'cook',
        async (tx) => {
          await note(tx, s.sagaId, 'cooked')
          return { dish: 'soup' }
        },
        {
          on: kitchen,
          compensate: async (tx, { result }) =>
            void (await note(tx, s.sagaId, `thrown away ${result?.dish}`)),
        },
      )
      if (fail) throw new Error('nobody is hungry')
      return dish
    })
    await using _worker = await startWorker(hf, [cook])
    await expect(cook.run(undefined, { id: 'a' })).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(await effectsOf(kitchen, 'a')).toEqual(['cooked', 'thrown away soup'])
    fail = false
    expect(await cook.run(undefined, { id: 'b' })).toEqual({ dish: 'soup' })
    expect(await effectsOf(kitchen, 'b')).toEqual(['cooked'])
  })

  it('are parked while they wait for a signal, and receive each signal once', async () => {
    await using opened = await open()
    const { hf } = opened
    const ask = hf.saga('ask', async (s) => {
      const first = await (s.receive('answer') as Promise<number>)
      const second = await (s.receive('answer') as Promise<number>)
      return [first, second]
    })
    await using _worker = await startWorker(hf, [ask])
    const handle = await ask.start(hf, undefined, { id: 'q' })
    await untilParked(handle)
    expect(await handle.signal('answer', 1, { id: 'm1' })).toBe(true)
    expect(await handle.signal('answer', 1, { id: 'm1' })).toBe(true)
    await handle.signal('answer', 2)
    expect(await handle.result()).toEqual([1, 2])
    expect(await handle.signal('answer', 3)).toBe(false)
  })

  it('throw WAIT_TIMEOUT if no signal arrives in time', async () => {
    await using opened = await open()
    const { hf } = opened
    const ask = hf.saga('ask', async (s) => {
      try {
        return await (s.receive('answer', { timeoutMs: 20 }) as Promise<string>)
      } catch (error) {
        await s.sleep('a little', 30)
        return (error as { code: string }).code
      }
    })
    await using _worker = await startWorker(hf, [ask])
    expect(await ask.run(undefined)).toBe('WAIT_TIMEOUT')
  })

  it('compensate after a cancellation or a timeout, but not after the pivot', async () => {
    await using opened = await open()
    const { hf } = opened
    const log: string[] = []
    const order = hf.saga('order', async (s, past: boolean) => {
      await s.step('a', () => {}, { compensate: () => void log.push('compensate a') })
      const go = past ? await s.pivot('point', () => {}) : s
      await (go as typeof s).step('long', ({ signal }) =>
        past
          ? undefined
          : new Promise((resolve) => signal.addEventListener('abort', () => resolve(undefined))),
      )
      if (past) await go.receive('go on')
      return 'done'
    })
    await using _worker = await startWorker(hf, [order])
    const back = await order.start(hf, false, { id: 'back' })
    await until(async () => (await journalOf(hf, 'back')).includes('long begun'))
    await back.cancel()
    await expect(back.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(log).toEqual(['compensate a'])
    // The timeout must pass during the second step. If a busy machine has not got there, the next saga gets twice the
    // time.
    for (let totalTimeoutMs = 100, hasGotThere = false; !hasGotThere; totalTimeoutMs *= 2) {
      log.length = 1
      const late = await order.start(hf, false, { totalTimeoutMs })
      await expect(late.result()).rejects.toMatchObject({ details: { error: { code: 'WORK_TIMEOUT' } } })
      expect(await late.state()).toBe('failed')
      hasGotThere = (await journalOf(hf, late.id)).some((call) => call.startsWith('long '))
    }
    const past = await order.start(hf, true, { id: 'past' })
    await until(async () => (await journalOf(hf, 'past')).includes('long done'))
    await past.cancel()
    await past.signal('go on')
    expect(await past.result()).toBe('done')
    expect(log).toEqual(['compensate a', 'compensate a'])
  })

  it('reject calls on the old context after the pivot, without running them', async () => {
    await using opened = await open()
    const { hf } = opened
    let effects = 0
    const order = hf.saga('order', async (s) => {
      const forward = await s.pivot('point', () => 'sold')
      const refused = await s.step('late', () => (effects += 1)).catch((e) => (e as { code: string }).code)
      return [forward.result, refused, await forward.step('after', () => 1)]
    })
    await using _worker = await startWorker(hf, [order])
    expect(await order.run(undefined)).toEqual(['sold', 'PIVOT_PASSED', 1])
    expect(effects).toBe(0)
  })

  it('confirm reservations if the code returns, and cancel them if it throws', async () => {
    await using opened = await open()
    const { hf } = opened
    const log: string[] = []
    const courier = hf.saga('courier', async (s, ok: boolean) => {
      await s.tcc('courier', {
        try: () => ({ slot: 3 }),
        confirm: ({ result }) => void log.push(`confirm ${result?.slot}`),
        cancel: ({ result }) => void log.push(`cancel ${result?.slot}`),
      })
      await s.step('other', () => void log.push('other'))
      if (!ok) throw new Error('no')
    })
    await using _worker = await startWorker(hf, [courier])
    await courier.run(true)
    await expect(courier.run(false)).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(log).toEqual(['other', 'confirm 3', 'other', 'cancel 3'])
  })

  it('run branches at the same time, and abort the others when one fails', async () => {
    await using opened = await open()
    const { hf } = opened
    const log: string[] = []
    const trip = hf.saga('trip', async (s, fail: boolean) =>
      s.all('book', {
        flight: async (b) =>
          b.step('reserve', () => 'LH1', { compensate: () => void log.push('compensate flight') }),
        hotel: async (b) => {
          await b.sleep('a moment', 10)
          return b.step(
            'reserve',
            () => {
              if (fail) throw Object.assign(new Error('full'), { final: true, outcome: 'not-applied' })
              return 12
            },
            { compensate: () => void log.push('compensate hotel') },
          )
        },
      }),
    )
    await using _worker = await startWorker(hf, [trip])
    expect(await trip.run(false, { id: 'ok' })).toEqual({ flight: 'LH1', hotel: 12 })
    await expect(trip.run(true, { id: 'no' })).rejects.toThrow('full')
    expect(log).toEqual(['compensate flight'])
    expect(await journalOf(hf, 'ok')).toContain('book/hotel/reserve done')
  })

  it('compensate a step that was aborted because another branch failed', async () => {
    await using opened = await open()
    const { hf } = opened
    let charged = (): void => {}
    const effect = new Promise<void>((resolve) => {
      charged = resolve
    })
    const undone: unknown[] = []
    const book = hf.saga('book', async (s) => {
      await s.all('both', {
        card: (b) =>
          b.step(
            'charge',
            async ({ signal }) => {
              charged() // the charge takes effect, but the branch is aborted before the reply arrives
              await new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
            },
            { compensate: ({ result, idempotencyKey: key }) => void undone.push([key, result]) },
          ),
        hotel: async (b) => {
          await effect
          await b.step('room', () => Promise.reject(new Error('full')), { retry: { maxAttempts: 1 } })
        },
      })
    })
    await using _worker = await startWorker(hf, [book])
    const handle = await book.start(hf, undefined, { id: 'both' })
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(undone).toEqual([[A_KEY, undefined]])
  })

  it('compensate the losing branches of s.race before they continue', async () => {
    await using opened = await open()
    const { hf } = opened
    const log: string[] = []
    const race = hf.saga('race', async (s) => {
      const won = await s.race('offer', {
        slow: async (b) => {
          await b.step('ask', () => {}, { compensate: () => void log.push('compensate slow') })
          await b.sleep('long', 600_000)
          return 'slow'
        },
        fast: async (b) =>
          b.step('ask', async () => {
            await until(() => log.length === 0)
            return 'fast'
          }),
      })
      await s.step('after', () => void log.push(`after ${won}`))
      return won
    })
    await using _worker = await startWorker(hf, [race])
    expect(await race.run(undefined, { id: 'r' })).toBe('fast')
    expect(log).toEqual(['compensate slow', 'after fast'])
  })

  it('run a child saga and await its end', async () => {
    await using opened = await open()
    const { hf } = opened
    const ship = hf.saga('ship', async (s, parcel: { kg: number }) =>
      s.step('label', () => `label for ${parcel.kg}`),
    )
    const fail = hf.saga('fail', async () => {
      throw new Error('broken')
    })
    const order = hf.saga('order', async (s) => {
      const label = await s.child('ship', ship, { kg: 2 })
      const failed = await s.child('fail', fail, undefined).catch((e) => (e as Error).message)
      return [label, failed]
    })
    await using _worker = await startWorker(hf, [order, ship, fail])
    expect(await order.run(undefined, { id: 'o' })).toEqual(['label for 2', 'step "fail" failed: broken'])
  })

  it('see the same time, random numbers and ids on replay', async () => {
    await using opened = await open()
    const { hf } = opened
    const seen: unknown[] = []
    const derived = hf.saga('derived', async (s) => {
      const first = [s.now(), s.random(), s.id()]
      await s.step('x', () => {})
      const all = [...first, s.now(), s.random(), s.id()]
      seen.push(all)
      await s.receive('go')
      return all
    })
    await using _worker = await startWorker(hf, [derived])
    const handle = await derived.start(hf, undefined)
    await untilParked(handle)
    await handle.signal('go')
    expect(await handle.result()).toEqual(seen[0])
    expect(seen[1]).toEqual(seen[0])
  })

  it('become stuck and report the error if a compensation runs out of attempts', async () => {
    await using opened = await open()
    const { hf } = opened
    const bad = hf.saga('bad', async (s) => {
      await s.step('a', () => {}, {
        compensate: () => {
          throw new Error('the bank is closed')
        },
        compensateRetry: { maxAttempts: 2, ...quick },
      })
      throw new Error('back')
    })
    await using _worker = await startWorker(hf, [bad])
    const handle = await bad.start(hf, undefined, { id: 's' })
    await expect(handle.result()).rejects.toMatchObject({
      code: 'WORK_STUCK',
      message: expect.stringContaining('compensation of step "a" failed: the bank is closed'),
    })
    expect(await handle.state()).toBe('stuck')
  })
})
