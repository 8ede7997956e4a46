/** Tests failures that the code catches, the identity of sagas and calls, and waiting sagas. */

import { createServer } from 'node:http'
import { type SagaContext, sql } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { inThisRun } from '#support/stores'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { listen } from '../../participant/listen.ts'
import { operate, purge } from '../operator/operate.ts'
import {
  effectsOf,
  type Hf,
  journalOf,
  quick,
  startWorker,
  storedSaga,
  stores,
  untilParked,
} from '../stores.ts'

const refused = (message: string) =>
  Object.assign(new Error(message), { final: true, outcome: 'not-applied' })
const lost = { retry: { maxAttempts: 1 } }

describe.each(inThisRun(stores))('caught failures on $name', ({ open }) => {
  it('a caught failure is compensated before the code continues, unless compensateLater is set', async () => {
    await using opened = await open()
    const { hf } = opened
    const log: string[] = []
    const refund = deferred<void>()
    const pay = hf.saga('pay', async (s, compensateLater: boolean) => {
      const charge = (card: string, fails: boolean) =>
        s.step(
          card,
          () => {
            log.push(`charge ${card}`)
            if (fails) throw new Error('no reply')
          },
          {
            ...lost,
            compensateLater,
            compensate: async () => {
              if (compensateLater) await refund.promise
              log.push(`refund ${card}`)
            },
          },
        )
      await charge('A', true).catch(() => charge('B', false))
    })
    await using _worker = await startWorker(hf, [pay])
    await pay.run(false)
    expect(log.splice(0)).toEqual(['charge A', 'refund A', 'charge B'])
    const handle = await pay.start(hf, true)
    await until(() => log.length === 2)
    expect(await handle.state()).toBe('running')
    refund.resolve()
    await handle.result()
    expect(log).toEqual(['charge A', 'charge B', 'refund A'])
  })

  it('completed branches keep their effect if the code catches the failure of `all`', async () => {
    await using opened = await open()
    const { hf } = opened
    const undone: string[] = []
    const trip = hf.saga('trip', async (s, goesOn: boolean) => {
      const booked = deferred<void>()
      try {
        await s.all('book', {
          flight: async (b) => {
            await b.step('reserve', () => 1, { compensate: () => void undone.push('flight') })
            booked.resolve()
          },
          hotel: (b) => b.step('reserve', () => booked.promise.then(() => Promise.reject(refused('full')))),
        })
      } catch (error) {
        if (!goesOn) throw error
      }
      // The sleep parks the saga, so its code is replayed afterwards.
      await s.sleep('a while', 50)
    })
    await using _worker = await startWorker(hf, [trip])
    await trip.run(true)
    expect(undone).toEqual([])
    await expect(trip.run(false)).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(undone).toEqual(['flight'])
  })

  it('a signal can be received again if the branch that received it loses in s.race', async () => {
    await using opened = await open()
    const { hf } = opened
    const order = hf.saga('order', async (s) => {
      const first = await s.race('first', {
        a: (b) => b.receive('a').then(() => 'a'),
        b: (b) => b.receive('b').then(() => 'b'),
      })
      await s.sleep('a while', 30)
      return s.receive(first === 'a' ? 'b' : 'a')
    })
    await using _worker = await startWorker(hf, [order])
    const handle = await order.start(hf, undefined)
    await untilParked(handle)
    await hf.transaction(async (tx) => {
      for (const name of ['a', 'b']) await handle.signal(tx, name, 'got it')
    })
    expect(await handle.result()).toBe('got it')
  })

  it('an error has the same cause on replay', async () => {
    await using opened = await open()
    const { hf } = opened
    const causes: unknown[] = []
    const pay = hf.saga('pay', async (s) => {
      await s
        .step('card', () => Promise.reject(Object.assign(refused('no cover'), { code: 'DECLINED' })))
        .catch((error: Error) => causes.push((error.cause as { code: string }).code))
      await s.receive('go')
    })
    await using _worker = await startWorker(hf, [pay])
    const handle = await pay.start(hf, undefined)
    await untilParked(handle)
    await handle.signal('go')
    await handle.result()
    expect(causes).toEqual(['DECLINED', 'DECLINED'])
  })
})

describe.each(inThisRun(stores))('ids and names on $name', ({ open }) => {
  const charge = (other: Hf) => (s: SagaContext, cents: number) =>
    s.transaction(
      'charge',
      async (tx, { saga: id }) => {
        await tx.execute(sql`insert into effects (saga, what) values (${id}, ${`${cents}`})`)
        return cents
      },
      { on: other },
    )

  it('a new saga that reuses the id of a purged saga runs its steps again', async () => {
    await using opened = await open()
    const { hf } = opened
    const { hf: bank } = await opened.second()
    const bill = hf.saga('bill', charge(bank))
    await using _worker = await startWorker(hf, [bill])
    expect(await bill.run(5, { id: 'x' })).toBe(5)
    await until(async () => (await purge(hf, { all: true })) === 1)
    expect(await bill.run(7, { id: 'x' })).toBe(7)
    expect(await effectsOf(bank, 'x')).toEqual(['5', '7'])
  })

  it("a parent fails if an unrelated saga already has its child's id, instead of using that saga's output", async () => {
    await using opened = await open()
    const { hf } = opened
    const other = hf.saga('other', async () => 'noted')
    const child = hf.saga('child', async () => 'paid')
    const parent = hf.saga('parent', (s) => s.child('c', child, undefined))
    await using _worker = await startWorker(hf, [other, child, parent])
    await other.run(undefined, { id: 'p/c' })
    await expect(parent.run(undefined, { id: 'p' })).rejects.toThrow('already uses the id of this child saga')
  })

  it('nested calls and step names with a reserved suffix are rejected', async () => {
    await using opened = await open()
    const { hf } = opened
    const ids: string[] = []
    const nested = hf.saga('nested', async (s) => {
      await s.step('draw', () => void ids.push(s.id()))
      ids.push(s.id())
      await s.step('next', () => {}) // a replay follows, which skips the s.id() inside the step
      for (const name of ['a#2', 'a:compensate'])
        await expect(s.step(name, () => 1)).rejects.toThrow('must not end')
      await s.step('outer', async () => {
        await new Promise((resolve) => setTimeout(resolve, 5))
        await s.step('inner', () => 1)
      })
    })
    await using _worker = await startWorker(hf, [nested], { alwaysReplay: true })
    await expect(nested.run(undefined)).rejects.toThrow('inside the callback of a step')
    expect(ids.length).toBeGreaterThan(2)
    expect(new Set(ids.slice(1)).size).toBe(1)
  })

  it('a retry of a refused saga runs the compensated steps again, and only once', async () => {
    await using opened = await open()
    const { hf } = opened
    const log: string[] = []
    let courier = false
    const order = hf.saga('order', async (s) => {
      await s.step('note', () => void log.push('note'))
      await s.step('charge', () => void log.push('charge'), { compensate: () => void log.push('refund') })
      await s.step('ship', () => {
        if (!courier) throw refused('no courier')
      })
    })
    await using _worker = await startWorker(hf, [order])
    await expect(order.run(undefined, { id: 'a' })).rejects.toMatchObject({ code: 'WORK_FAILED' })
    courier = true
    await operate(hf, { action: 'work.retry', filter: { ids: ['a'] }, from: 'ship' })
    await order.get('a').result()
    expect(log).toEqual(['note', 'charge', 'refund', 'charge'])
    expect(await journalOf(hf, 'a')).toEqual(['note done', 'charge done', 'ship done'])
  })
})

describe.each(inThisRun(stores))('sagas that wait, on $name', ({ open }) => {
  it('a signal does not start a delayed saga early, and a cancellation ends it', async () => {
    await using opened = await open()
    const { hf } = opened
    const began = new Set<string>()
    const remind = hf.saga('remind', async (s) => {
      began.add(s.sagaId)
      return s.receive('note')
    })
    await using _worker = await startWorker(hf, [remind])
    const handle = await remind.start(hf, undefined, { delayMs: 600_000 })
    await handle.signal('note')
    // Run a second delayed saga to completion, which proves that the runner has polled since the signal.
    const sooner = await remind.start(hf, undefined, { delayMs: 50 })
    await sooner.signal('note')
    await sooner.result()
    expect([...began]).toEqual([sooner.id])
    await handle.cancel()
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(began.size).toBe(1)
  })

  it('sleeping and stuck sagas do not count towards a concurrency limit', async () => {
    await using opened = await open()
    const { hf } = opened
    const job = hf.saga(
      'job',
      async (s, how: string) => {
        if (how === 'sleeps') await s.receive('never')
        const after = await s.pivot('accept', () => 1)
        await after.step('send', () => {
          if (how === 'stuck') throw refused('no address')
        })
      },
      { concurrency: 1 },
    )
    await using _worker = await startWorker(hf, [job])
    await job.start(hf, 'sleeps')
    await expect(job.run('stuck')).rejects.toMatchObject({ code: 'WORK_STUCK' })
    await Promise.all(Array.from({ length: 5 }, () => job.run('fine')))
  })

  it('two services share a store, and each runs its own sagas', async () => {
    await using opened = await open()
    const { hf } = opened
    const [checkout, invoice] = [hf.saga('checkout', async () => 1), hf.saga('invoice', async () => 2)]
    await using _a = await startWorker(hf, [checkout])
    await using _b = await startWorker(hf, [invoice])
    const ends = await Promise.all([1, 2, 3].flatMap(() => [checkout.run(undefined), invoice.run(undefined)]))
    expect(ends).toEqual([1, 2, 1, 2, 1, 2])
  })

  it('an unavailable participant does not use up attempts, and a 404 without an error code is retried', async () => {
    await using opened = await open()
    const { hf } = opened
    const answers = [503, 503, 503, 404, 200]
    const server = createServer((request, response) => {
      const status = answers.shift() ?? 200
      request
        .resume()
        .on('end', () => response.writeHead(status).end(status === 200 ? '{"result":"paid"}' : '<html>'))
    })
    await using service = await listen(server)
    const pay = hf.saga('pay', (s, url: string) =>
      s.http('pay', { url, compensate: false, retry: { maxAttempts: 2, ...quick } }),
    )
    await using _worker = await startWorker(hf, [pay])
    expect(await pay.run(service.url)).toBe('paid')
    const closed = await listen(createServer())
    await closed[Symbol.asyncDispose]()
    const away = await pay.start(hf, `${closed.url}/pay?key=secret`, { id: 'away' })
    const last = async () => (await storedSaga(hf, 'away')).entries[0]
    await until(async () => ((await last())?.attempts ?? 0) > 3)
    expect((await last())?.error).toMatch(/no response from http:\/\/[\w.:]+\/pay: .*ECONNREFUSED/)
    await away.cancel()
    await expect(away.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
  })
})
