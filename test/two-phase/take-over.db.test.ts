/** `takeOver` immediately recovers earlier attempts with the same `attemptOf`, and no other transactions. */

import { afterEach, describe, expect, it } from 'vitest'
import { LONG_WAIT_MS } from '#support/time/limits'
import { failpoints } from '../../src/api/testing/index.ts'
import { moved, NOTHING, places, useWorld, type World } from './world.ts'

afterEach(() => failpoints.reset())

describe.each(places)('taking over an unfinished two-phase commit (decision log: %s)', (place) => {
  let world: World
  useWorld(place, (opened) => {
    world = opened
  })

  const insert = (attemptOf: string) =>
    world.coordinator().run(
      [world.orders, world.payments],
      async ([o, p]) => {
        await o.execute(`insert into moved (id) values ('${attemptOf}')`)
        await p.execute(`insert into moved (id) values ('${attemptOf}')`)
      },
      { attemptOf, retry: { maxAttempts: 1, initialDelayMs: 1, maxDelayMs: 1 } },
    )
  const takeOver = (attemptOf: string) =>
    world
      .coordinator()
      .takeOver({ stores: [world.orders, world.payments], attemptOf, timeoutMs: LONG_WAIT_MS })

  it('commits a decided attempt regardless of its age', async () => {
    failpoints.arm('two-phase.committing', 'throw', { times: 2 })
    await insert('a')
    expect((await world.audit()).prepared).not.toEqual([])
    expect(await takeOver('b')).toMatchObject({ committed: 0, rolledBack: 0, pending: [] })
    expect((await world.audit()).prepared).not.toEqual([])
    expect(await takeOver('a')).toMatchObject({ rolledBack: 0, waiting: 0, pending: [] })
    expect(await world.audit()).toEqual(moved('a'))
    expect(await takeOver('a')).toMatchObject({ committed: 0, rolledBack: 0, pending: [] })
  })

  // A paused coordinator holds the lock of an SQLite log, so `takeOver` could not insert an abort.
  if (place === 'sqlite') return
  it('aborts a paused, undecided attempt, which then cannot commit', async () => {
    const armed = failpoints.arm('two-phase.prepared', 'pause', { times: 1 })
    const paused = insert('a').then(
      () => 'committed',
      (error: unknown) => error,
    )
    await armed.reached
    expect(await takeOver('b')).toMatchObject({ committed: 0, rolledBack: 0, pending: [] })
    expect(await takeOver('a')).toMatchObject({ committed: 0, waiting: 0, pending: [] })
    armed.resume()
    expect(await paused).toMatchObject({ code: 'TWO_PHASE_ABORTED', details: { reason: 'recovery' } })
    expect(await world.audit()).toEqual(NOTHING)
    await insert('a')
    expect(await world.audit()).toEqual(moved('a'))
  })
})
