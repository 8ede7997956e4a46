/** The journal's store loses its latest commits while a runner has sagas in memory and keeps its leases. */

import { HoldfastError, type SagaContext, sql } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { countWork } from '../operator/operate.ts'
import { note } from '../program.ts'
import {
  effectsOf,
  gate,
  type Hf,
  keepStateAt,
  type OpenedStore,
  startWorker,
  stores,
  untilParked,
} from '../stores.ts'

const LONG_LEASE = { ttlMs: 120_000 }
const write = (s: SagaContext, what: string, other?: Hf) =>
  s.transaction(what, (tx) => note(tx, s.sagaId, what), other && { on: other })

/**
 * Defines a saga with two concurrent bookings. `swapCalls` starts it, and restores the store while the flight
 * is being booked. In the next run the hotel comes first, and takes the journal position of the flight.
 */
function swappingTrip(
  { hf, at }: OpenedStore,
  book: (s: SagaContext, what: 'flight' | 'hotel') => Promise<unknown>,
) {
  const [search, secondSearch] = [gate(), gate()]
  const searches = [search, secondSearch]
  const trip = hf.saga('trip', (s) =>
    Promise.all([
      s.step('search', () => searches.shift()?.pass()).then(() => book(s, 'flight')),
      s.receive('dates').then(() => book(s, 'hotel').finally(secondSearch.open)),
    ]),
  )
  async function swapCalls(flightBegun: Promise<void>) {
    const handle = await trip.start(hf, undefined)
    await search.reached
    const goBack = await keepStateAt(at)
    search.open()
    await flightBegun
    await goBack()
    await until(() => handle.signal('dates', 1, { id: 'dates' }).then(() => true))
    await secondSearch.reached
    return handle
  }
  return { trip, swapCalls }
}

describe.each(stores)('a store that is restored from a backup, on $name', ({ open }) => {
  it.each(['in memory', 'parked'])(
    'repeats the transactions that the restore has undone, for a saga that was %s during the backup',
    async (where) => {
      await using opened = await open()
      const { hf, at } = opened
      const { hf: bank } = await opened.second()
      const [before, after] = [gate(), gate()]
      const order = hf.saga('order', async (s) => {
        await (where === 'parked' ? s.receive('go') : s.step('before', before.pass))
        await write(s, 'reserve')
        await write(s, 'charge', bank)
        await s.step('after', after.pass)
        await write(s, 'ship')
      })
      await using _worker = await startWorker(hf, [order], LONG_LEASE)
      const handle = await order.start(hf, undefined, { id: 'a' })
      await (where === 'parked' ? untilParked(handle) : before.reached)
      const goBack = await keepStateAt(at)
      before.open()
      await until(() => handle.signal('go', 1, { id: 'go' }))
      await after.reached
      await goBack()
      await until(() => handle.signal('go', 1, { id: 'go' }))
      after.open()
      await handle.result()
      expect(await handle.state()).toBe('completed')
      expect(await effectsOf(hf, 'a')).toEqual(['reserve', 'ship'])
      expect(await effectsOf(bank, 'a')).toEqual(['charge'])
    },
  )

  it('does not use the result of a lost call for another call at the same position', async () => {
    await using opened = await open()
    const slow = gate()
    const booked: string[] = []
    const { trip, swapCalls } = swappingTrip(opened, (s, what) =>
      s.step(what, async () => {
        if (what === 'flight') await slow.pass()
        booked.push(what)
        return what
      }),
    )
    await using _worker = await startWorker(opened.hf, [trip], LONG_LEASE)
    const handle = await swapCalls(slow.reached)
    slow.open()
    expect(await handle.result()).toEqual(['flight', 'hotel'])
    expect(booked.sort()).toEqual(['flight', 'hotel'])
  })

  it('compensates a late attempt of a lost call, and not the call that has taken its position', async () => {
    await using opened = await open()
    const slow = gate()
    const attempts = [slow.pass]
    const cancelled: string[] = []
    const { trip, swapCalls } = swappingTrip(opened, async (s, what) => {
      await s.step(what, () => (what === 'flight' ? attempts.shift()?.() : undefined), {
        // Keep this short, because the worker waits for the lost attempt to time out before it begins
        // another.
        timeoutMs: 2000,
        compensate: () => void cancelled.push(what),
      })
      if (what === 'flight') throw new HoldfastError('STEP_REFUSED', { reason: 'too expensive' })
    })
    await using _worker = await startWorker(opened.hf, [trip], { ...LONG_LEASE, abandonTimeoutMs: 20 })
    const handle = await swapCalls(slow.reached)
    await until(async () => (await handle.state()) === 'failed')
    expect(cancelled).toEqual(['flight', 'hotel'])
    slow.open()
    await until(() => cancelled.length > 2)
    expect(cancelled).toEqual(['flight', 'hotel', 'flight'])
  })

  it('runs sagas that start after the restore, and does not recreate a lost saga', async () => {
    await using opened = await open()
    const { hf, store, at } = opened
    const slow = gate()
    const order = hf.saga('order', async (s, when: string) => {
      await s.step('slow', slow.pass)
      await write(s, when)
    })
    await using worker = await startWorker(hf, [order], LONG_LEASE)
    const goBack = await keepStateAt(at)
    for (const id of ['lost', 'again']) await order.start(hf, 'before', { id })
    await goBack()
    await until(() => store.read('select 1'))
    for (const id of ['again', 'new']) await order.start(hf, 'after', { id })
    await hf.transaction((tx) => order.start(tx, 'after', { id: 'joined' }))
    slow.open()
    for (const id of ['again', 'new', 'joined']) {
      await order.get(id).result()
      expect(await effectsOf(hf, id)).toEqual(['after'])
    }
    expect(await worker.drain()).toBe(true)
    expect(await countWork(hf, { ids: ['lost'] })).toBe(0)
    expect(await effectsOf(hf, 'lost')).toEqual([])
  })

  it('delivers a signal that reuses the number of a lost signal', async () => {
    await using opened = await open()
    const { hf, store, at } = opened
    const slow = gate()
    const hasFirst = deferred<void>()
    const order = hf.saga('order', async (s) => {
      await s.step('slow', slow.pass)
      const first = await s.receive('item')
      hasFirst.resolve()
      return [first, await s.receive('item')]
    })
    await using _worker = await startWorker(hf, [order], LONG_LEASE)
    const handle = await order.start(hf, undefined)
    const goBack = await keepStateAt(at)
    await until(() => handle.signal('item', 'lost', { id: 'lost' }))
    await until(
      async () => (await store.read(sql`select 1 from holdfast_work_signal where unread_in is null`)).length,
    )
    await goBack()
    slow.open()
    await hasFirst.promise
    for (const id of ['second', 'third'])
      await until(() => handle.signal('item', id, { id }).then(() => true))
    expect(await handle.result()).toEqual(['second', 'third'])
  })

  it('continues although a participant has seen epochs that the store has lost', async () => {
    await using opened = await open()
    const { hf, store, at } = opened
    const { hf: bank } = await opened.second()
    const epoch = async () => Number((await store.read('select epoch from holdfast_work'))[0]?.epoch)
    let isRestored = false
    // The saga is parked before each retry, so each attempt raises its epoch.
    const failEarly = async () => {
      if (!isRestored && (await epoch()) < 4) throw new Error('too early')
    }
    const order = hf.saga('order', async (s) => {
      await s.step('wait', failEarly, { retry: { maxAttempts: 100, initialDelayMs: 200, maxDelayMs: 200 } })
      await write(s, 'charge', bank)
    })
    const handle = await order.start(hf, undefined, { id: 'a' })
    const goBack = await keepStateAt(at)
    await using _worker = await startWorker(hf, [order])
    await handle.result()
    isRestored = true
    await goBack()
    await until(async () => (await handle.state()) === 'completed')
    expect(await effectsOf(bank, 'a')).toEqual(['charge'])
  })
})
