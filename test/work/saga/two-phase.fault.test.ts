/** @module-tag slow */
import { sql } from 'holdfast'
import { failpoints } from 'holdfast/internal/testing'
import { afterAll, afterEach, beforeAll, describe, expect, expectTypeOf, it } from 'vitest'
import { startFixture } from '#support/process'
import { isStopped } from '#support/process-killer'
import { until } from '#support/wait'
import { migrations } from '../../../src/migrations/index.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { POINTS as COORDINATOR } from '../../two-phase/points.ts'
import { openWorld, type World } from '../../two-phase/world.ts'
import { startWorker } from '../stores.ts'
import { audit, EFFECTS, type Moved, moveSaga, openTwoPhase, PLACES } from './two-phase-saga.ts'

afterEach(() => failpoints.reset())

const PROCESS = new URL('./two-phase-process.ts', import.meta.url)

/** Opens the databases. The journal is in `orders`, and `place` selects the location of the decision log. */
async function open(place: (typeof PLACES)[number]) {
  const world = await openWorld(place)
  for (const store of new Set([world.orders, world.log])) await migrate(store, migrations)
  for (const store of [world.orders, world.payments]) {
    for (const table of EFFECTS) await store.execute(table)
  }
  return world
}

const launch = (world: World, mode: 'crash' | 'stop', points: readonly string[]) =>
  startFixture<{ ended?: boolean; stuck?: string[] }>(PROCESS, {
    args: [JSON.stringify({ at: world.at, mode, points })],
  })

const preparedLeft = async (world: World) => (await world.audit()).prepared

describe.each(PLACES)('a two-phase step (decision log: %s)', (place) => {
  let world: World
  beforeAll(async () => {
    world = await open(place)
  })
  afterAll(() => world[Symbol.asyncDispose]())

  it('returns its result and takes effect once in each store, even if replies are lost', async () => {
    const mine = openTwoPhase(world.at)
    const definition = moveSaga(mine)
    const worker = await startWorker(mine.orders, [definition])
    failpoints.arm('work.step.after', 'throw', { times: 2 })
    const handle = await definition.start(mine.orders, { fails: false }, { id: 'given' })
    const result = await handle.result()
    expectTypeOf(result).toEqualTypeOf<Moved>()
    expect(result).toEqual({ from: 'orders', to: 'payments' })
    expect(await audit(world, 'given')).toEqual({ orders: ['do'], payments: ['do'] })
    await worker.stop()
    await mine.close()
  })

  it('is compensated once in both stores, and its compensation receives the result', async () => {
    const mine = openTwoPhase(world.at)
    const definition = moveSaga(mine)
    const worker = await startWorker(mine.orders, [definition])
    const handle = await definition.start(mine.orders, { fails: true }, { id: 'undone' })
    failpoints.arm('work.step.after', 'throw', { skip: 1, times: 2 })
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
    const both = ['compensate payments', 'do']
    expect(await audit(world, 'undone')).toEqual({ orders: both, payments: both })
    await worker.stop()
    await mine.close()
  })

  it('leaves only barrier rows if it is compensated without ever having committed', async () => {
    const mine = openTwoPhase(world.at)
    const definition = moveSaga(mine)
    const worker = await startWorker(mine.orders, [definition])
    failpoints.arm('two-phase.deciding', 'throw', { times: 1_000 })
    failpoints.arm('two-phase.worked', 'throw', { times: 50 })
    const handle = await definition.start(mine.orders, { fails: false }, { id: 'undecided' })
    await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_FAILED' })
    expect(await audit(world, 'undecided')).toEqual({ orders: [], payments: [] })
    const marks = await world.log.read<{ phase: string }>(
      sql`select phase from ${world.log.table('idempotency_record')} where id like 'undecided~%' and phase <> '' order by phase`,
    )
    expect(marks.map((row) => row.phase)).toEqual(['move/compensate', 'move/do'])
    await worker.stop()
    await mine.close()
  })
})

/** The failpoints of the saga step, the coordinator and the barrier. */
const POINTS = [
  'work.step.before',
  ...COORDINATOR.slice(0, 1),
  'participant.begun',
  'participant.recorded',
  'participant.worked',
  ...COORDINATOR.slice(1),
  'work.step.after',
  'work.step.recorded',
]

describe.each(['apart', 'orders'] as const)(
  'a two-phase step whose process fails (decision log: %s)',
  (place) => {
    // Recovery is off. The next attempt must resolve the prepared transactions, or their locks block it
    // forever.
    it('takes effect once in each database, or is compensated, after a kill at any failpoint', async () => {
      await using world = await open(place)
      const { signal } = await launch(world, 'crash', POINTS).exited
      expect(signal).toBe('SIGKILL')
      const mine = openTwoPhase(world.at)
      const definition = moveSaga(mine)
      const worker = await startWorker(mine.orders, [definition])
      for (const point of POINTS) {
        const failed = await definition
          .get(point)
          .result()
          .then(
            () => false,
            () => true,
          )
        const fails = point.length % 2 === 1
        expect(failed, point).toBe(fails)
        const expected = fails ? ['compensate payments', 'do'] : ['do']
        expect(await audit(world, point), point).toEqual({ orders: expected, payments: expected })
      }
      await until(async () => (await preparedLeft(world)).length === 0, {
        what: 'no prepared transaction',
      })
      await worker.stop()
      await mine.close()
    })

    it.each(['two-phase.prepared', 'two-phase.decided'])(
      'takes effect once if the process pauses at %s and resumes after the next runner has finished',
      async (point) => {
        await using world = await open(place)
        const child = launch(world, 'stop', [point])
        await until(() => isStopped(child.pid), { intervalMs: 50 })
        const mine = openTwoPhase(world.at)
        const definition = moveSaga(mine)
        const worker = await startWorker(mine.orders, [definition])
        const handle = definition.get('stopped')
        expect(await handle.result()).toEqual({ from: 'orders', to: 'payments' })
        child.thaw()
        await child.line((line) => line.ended === true)
        await until(async () => (await preparedLeft(world)).length === 0, {
          what: 'no prepared transaction',
        })
        expect(await audit(world, 'stopped')).toEqual({ orders: ['do'], payments: ['do'] })
        await worker.stop()
        await mine.close()
      },
      60_000,
    )
  },
)
