/**
 * A zombie is a runner that was paused (SIGSTOP) until its lease expired. Another runner completes or
 * compensates its saga. When the zombie resumes (SIGCONT), it must not change anything.
 */

import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { isStopped } from '#support/process-killer'
import { storeOnPool } from '#support/store-at'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import type { Store } from '../../../src/store/store.ts'
import { prepareAccounts, readAccount, serveAccounts } from '../../participant/account-step.ts'
import type { Service } from '../../participant/listen.ts'
import { freshTrips } from './trip-world.ts'

let database: FreshPool
let accounts: Store
let service: Service
beforeAll(async () => {
  database = await freshPool()
  accounts = storeOnPool(database.pool)
  await prepareAccounts(accounts)
  service = await serveAccounts('fastify', accounts)
})
afterAll(async () => {
  await service[Symbol.asyncDispose]()
  await database.drop()
})

/** The failpoints at which the zombie is paused, each with a description. */
const PAUSE_POINTS = [
  ['work.journal.before@3', 'before the last journal write'],
  ['work.journal.after@2', 'before it sees the reply to a journal write'],
  ['participant.begun', 'at the start of a participant transaction'],
  ['participant.worked', 'before the commit of a participant transaction'],
  ['work.step.after', 'after the first step has committed'],
  ['trip.send', 'before an HTTP request'],
] as const

describe.each(storeKinds)('a runner that resumes after losing its lease, on %s', (name) => {
  const holdsTheFile = (pausePoint: string) => name === 'sqlite' && /participant/.test(pausePoint)

  // A paused SQLite writer keeps the file locked, so no other runner could take over.
  it.for(PAUSE_POINTS.filter(([pausePoint]) => !holdsTheFile(pausePoint)))(
    'changes nothing once another runner has its saga, if it was paused at %s (%s)',
    async ([pausePoint]) => {
      await Promise.all([runZombie(pausePoint, 'finished'), runZombie(pausePoint, 'undid')])
    },
  )

  async function runZombie(pausePoint: string, how: 'finished' | 'undid'): Promise<void> {
    await using world = await freshTrips(name, { url: `${service.url}/step` })
    const { hf, trip, admin } = world
    const id = `${name} ${pausePoint} ${how}`
    await trip.start(hf, {}, { id })
    const [point, hit] = pausePoint.split('@')
    const zombie = world.launch({ failpoint: `${point}=stop@${hit ?? 1}`, ttlMs: 2_000 })
    await until(() => isStopped(zombie.pid), { intervalMs: 20, what: 'the zombie to stop' })
    const handle = trip.get(id)
    if (how === 'undid') await handle.cancel()
    await world.startWorker(trip)
    const ended = await handle.result().catch((error: { code: string }) => error.code)
    expect(ended).toBe(how === 'undid' ? 'WORK_CANCELLED' : 'arrived')
    const snapshot = async () => {
      const [own, other] = await world.effectsOf(id)
      const saga = { ...(await admin.workItem(id)), nowMs: 0 }
      return { own, other, account: await readAccount(accounts, id), saga }
    }
    const before = await snapshot()
    if (how === 'undid') {
      expect(before.account).toMatchObject({ balance: 0 })
      for (const [effects, at] of [
        [before.own, 'own'],
        [before.other, 'other'],
      ] as const)
        expect([[], [at, `compensate ${at}`].sort()]).toContainEqual([...effects].sort())
    } else {
      expect([before.own, before.other, before.account]).toEqual([
        ['own'],
        ['other'],
        { balance: 1, held: 0, applied: 1 },
      ])
    }
    zombie.thaw()
    // The zombie prints this line when it notices that it has lost the saga.
    await zombie.line((line) => line.lost === id)
    zombie.send('stop')
    expect(await zombie.exited).toMatchObject({ code: 0 })
    expect(await snapshot()).toEqual(before)
  }
})
