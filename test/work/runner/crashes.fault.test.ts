/** Kills workers and checks that their sagas in flight are recovered. Uses only the public API. */

import { describe, expect, it } from 'vitest'
import { endLeases } from '#support/leases'
import { until } from '#support/wait'
import { freshTrips } from './trip-world.ts'

const SETUPS = [
  { name: 'sqlite', kind: 'sqlite', isKysely: false },
  { name: 'postgres', kind: 'postgres', isKysely: false },
  { name: 'postgres through Kysely', kind: 'postgres', isKysely: true },
] as const

/** The failpoints at which the worker is killed, each with a description. */
const KILL_POINTS = [
  ['work.step.after=kill@10', 'after a step has committed'],
  ['participant.worked=kill@10', 'before the commit of a step on another database'],
  ['work.compensated=kill@5', 'after a compensation has committed'],
] as const

describe.each(SETUPS)('a killed worker on $name', ({ kind, isKysely }) => {
  it.each(KILL_POINTS)(
    'is replaced by two workers, which apply each effect once, if it dies at %s (%s)',
    async (failpoint) => {
      await using world = await freshTrips(kind, { isKysely })
      const { hf, trip, admin } = world
      const trips = Array.from({ length: 30 }, (_, i) => ({ id: `trip ${i}`, fails: i % 3 === 0 }))
      await hf.transaction(async (tx) => {
        for (const { id, fails } of trips) await trip.start(tx, { fails }, { id })
      })
      expect(await world.launch({ failpoint }).exited).toMatchObject({ signal: 'SIGKILL' })
      // Check that the kill left work unfinished. After a late failpoint, only compensating trips may be
      // left.
      const states = (await admin.workGroups())?.groups.map(({ state }) => state)
      expect(states).toContainEqual(expect.stringMatching(/^(running|compensating)$/))
      await endLeases(hf)
      await Promise.all([world.startWorker(trip), world.startWorker(trip)])
      for (const { id, fails } of trips) {
        const ended = await trip
          .get(id)
          .result()
          .catch((error: { code: string }) => error.code)
        expect(ended, id).toBe(fails ? 'WORK_FAILED' : 'arrived')
        expect(await world.effectsOf(id), id).toEqual(
          ['own', 'other'].map((step) => (fails ? [`compensate ${step}`, step] : [step])),
        )
        const calls = (await admin.workItem(id))?.timeline.filter(({ step }) => step !== '')
        const done = (step: string) => ({ step, status: 'done' })
        const compensated = fails ? ['other', 'own'] : []
        expect(calls, id).toMatchObject([
          ...['own', 'other', 'last'].map(done),
          ...compensated.map((step) => ({ ...done(step), kind: 'compensate' })),
        ])
      }
    },
  )

  it.each([
    ['in memory', 60_000, 'work.events=kill'],
    ['parked', 0, 'work.claimed=kill@2'],
  ])(
    'does not lose a reply that it has read but not yet delivered (saga %s)',
    async (_, parkDelayMs, failpoint) => {
      await using world = await freshTrips(kind, { isKysely })
      const { hf, ask, admin } = world
      const handle = await ask.start(hf, undefined, { id: 'q' })
      // The process is killed after it reads the reply but before it delivers the reply to the saga.
      const killed = world.launch({ parkDelayMs, failpoint })
      await until(async () => (await admin.workItem('q'))?.timeline.length === 1, {
        what: 'the question to be sent',
      })
      if (parkDelayMs === 0)
        await until(async () => (await admin.workItem('q'))?.waitsFor === 'reply', {
          what: 'the saga to be parked',
        })
      await world.startWorker(world.answers, world.replies)
      expect(await killed.exited).toMatchObject({ signal: 'SIGKILL' })
      expect(await handle.state()).toBe('running')
      await endLeases(hf, { owner: 'child' })
      await world.startWorker(ask)
      expect(await handle.result()).toBe(42)
      expect(await world.effectsOf('q')).toEqual([['asked'], []])
      await hf.worker([]).drain()
      expect(
        (await admin.events({ key: 'key' }))?.items.filter(({ topic }) => topic === 'questions'),
      ).toHaveLength(1)
    },
  )
})

it('a saga that crashes every worker becomes stuck, and the other sagas complete', async () => {
  await using world = await freshTrips('sqlite')
  const { hf, trip, admin } = world
  const poison = await trip.start(hf, { poison: true }, { id: 'poison' })
  const ids = Array.from({ length: 10 }, (_, i) => `trip ${i}`)
  for (const id of ids) await trip.start(hf, {}, { id })
  let deaths = 0
  for (;;) {
    const child = world.launch()
    const stuck = until(async () => (await poison.state()) === 'stuck', { intervalMs: 20 })
    const end = await Promise.race([child.exited, stuck.then(() => undefined)])
    stuck.catch(() => {})
    if (end === undefined) break
    expect(end.signal).toBe('SIGKILL')
    deaths += 1
    expect(deaths).toBeLessThan(10)
    await endLeases(hf)
  }
  expect(deaths).toBe(6)
  expect((await admin.workItem('poison'))?.why).toMatch(/died, or lost its lease, 6 times in a row/)
  for (const id of ids) expect(await trip.get(id).result()).toBe('arrived')
  expect(await world.effectsOf('poison')).toEqual([['own'], []])
})

it('a schedule runs once per tick over two processes', async () => {
  await using world = await freshTrips('postgres')
  for (const child of [world.launch({ ticks: true }), world.launch({ ticks: true })])
    await child.line((line) => line.ready === true)
  const ticks = await until(
    async () => {
      const [found] = await world.effectsOf('tick')
      return found.length >= 2 ? found : undefined
    },
    { what: 'two ticks' },
  )
  expect(new Set(ticks).size).toBe(ticks.length)
})
