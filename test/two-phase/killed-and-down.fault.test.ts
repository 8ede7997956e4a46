/**
 * Combines two faults: the coordinator is killed or paused, and a participant or the log is unreachable.
 * @module-tag slow
 */

import { afterEach, describe, expect, it } from 'vitest'
import { startFixture } from '#support/process'
import { failpoints } from '../../src/api/testing/index.ts'
import { behindProxy } from './behind-proxy.ts'
import { DECIDED, POINTS } from './points.ts'
import { coordinatorOf, move, openStores, type Place, type Victim } from './stores.ts'
import { openWorld, recoverAll, type World } from './world.ts'

afterEach(() => failpoints.reset())

const PROCESS = new URL('./campaign-process.ts', import.meta.url)
const DOWN_AT = ['two-phase.worked', 'two-phase.prepared', 'two-phase.deciding', 'two-phase.decided']

/** Pairs each failpoint for the outage with each later failpoint for the coordinator's crash. */
const PAIRS = DOWN_AT.flatMap((down) =>
  POINTS.slice(POINTS.indexOf(down) + 1).map((stay) => [down, stay] as const),
)

const COMBINATIONS: readonly (readonly [Place, Victim])[] = [
  ['apart', 'orders'],
  ['apart', 'payments'],
  ['apart', 'log'],
  ['orders', 'orders'],
  ['orders', 'payments'],
]

describe('the coordinator is killed after a database has become unreachable', () => {
  it.each(COMBINATIONS)(
    'recovery keeps the transaction atomic (decision log: %s, unreachable: %s)',
    async (place, victim) => {
      await using world = await openWorld(place)
      await crashAndVerify(world, victim, PAIRS)
    },
  )

  // SQLite allows only one writer at a time, so each pair needs a separate process.
  it('recovery keeps the transaction atomic if SQLite holds the decision log and the other database is unreachable', async () => {
    await using world = await openWorld('sqlite')
    for (const pair of [
      ['two-phase.worked', 'store.prepare.before'],
      ['two-phase.prepared', 'store.commit.before'],
      ['two-phase.prepared', 'two-phase.decided'],
      ['two-phase.decided', 'two-phase.committing'],
    ] as const)
      await crashAndVerify(world, 'payments', [pair])
  })
})

async function crashAndVerify(
  world: World,
  victim: Victim,
  pairs: readonly (readonly [string, string])[],
): Promise<void> {
  const child = startFixture<{ ends: Record<string, string> }>(PROCESS, {
    args: [JSON.stringify({ at: world.at, victim, pairs })],
  })
  const { ends } = await child.line((line) => line.ends !== undefined)
  expect(await child.exited).toMatchObject({ signal: 'SIGKILL' })
  await recoverAll(world)
  const { orders, payments } = await world.audit()
  expect(payments).toEqual(orders)
  // A coordinator that cannot reach the decision log tries to insert the decision "abort". That insert passes
  // the same failpoints as the decision "commit". Reaching those failpoints therefore proves a commit only if
  // the log stayed reachable.
  const hasLog = victim !== 'log' && !(world.at.place === 'orders' && victim === 'orders')
  expect(Object.keys(ends)).toHaveLength(pairs.length)
  expect(Object.values(ends)).toContain('stayed')
  for (const [down, stay] of pairs) {
    const id = `${down} ${stay}`
    const end = ends[id]
    if (end === 'applied' || (end === 'stayed' && hasLog && DECIDED.has(stay)))
      expect(orders, id).toContain(id)
    if (end === 'not-applied') expect(orders, id).not.toContain(id)
  }
}

describe('the coordinator is paused at every failpoint while recovery runs', () => {
  it.each(COMBINATIONS)(
    'the transaction stays atomic, and its reported outcome is true (decision log: %s, unreachable: %s)',
    async (place, victim) => {
      await using world = await openWorld(place)
      const { at, proxy } = await behindProxy(world.at, victim)
      const [mine, theirs] = [openStores(at), openStores(at)]
      try {
        const twoPhase = coordinatorOf(mine)
        const recoverer = coordinatorOf(theirs)
        await twoPhase.check()
        for (const point of POINTS) {
          const armed = failpoints.arm(point, 'pause', { times: 1 })
          const moving = move(twoPhase, mine, point).then(
            () => 'applied',
            (error: { outcome?: string }) => error.outcome ?? 'not-applied',
          )
          await armed.reached
          proxy.refuse()
          proxy.cut()
          // Recovery ends the reachable branches, or fails if the log is unreachable.
          await recoverer.recover({ inDoubtTimeoutMs: 0, timeoutMs: 300 }).catch(() => {})
          proxy.heal()
          armed.disarm()
          const end = await moving
          await recoverAll(world)
          const { orders, payments } = await world.audit()
          expect(payments, point).toEqual(orders)
          if (end === 'applied') expect(orders, point).toContain(point)
          if (end === 'not-applied') expect(orders, point).not.toContain(point)
          if (DECIDED.has(point)) expect(orders, point).toContain(point)
        }
      } finally {
        await mine.close()
        await theirs.close()
        await proxy.close()
      }
    },
  )
})
