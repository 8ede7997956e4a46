/**
 * Upgrades a service under load, with one rollback of its workers. Which worker gets an item is chance while both
 * run, so each release also works alone for a while on what the other has started.
 */
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { Customers } from './customers.ts'
import { expectGrowing, idsByKey, tokensIn } from './expectations.ts'
import type { Release } from './previous-release.ts'
import { type Service, startService } from './processes.ts'
import { DATABASES, type Effect, oldStore } from './stores.ts'

const BACKGROUND_WORK = ['event', 'job', 'saga begun', 'saga finished'] as const

it.each(DATABASES)('loses and doubles nothing in a rolling upgrade on %s', async (database) => {
  const store = await oldStore(database)
  const lockFolder = tempFolder('lock')
  onTestFinished(lockFolder.remove)
  const start = (release: Release) => startService(release, { store: store.url })
  async function startWorker(release: Release): Promise<Service> {
    const worker = await start(release)
    await worker.startWorker()
    return worker
  }

  const [oldWeb, oldWorker] = await Promise.all([start('old'), startWorker('old')])
  const customers = new Customers(store, lockFolder.path, [oldWeb])
  onTestFinished(() => customers.stop())

  const paid = new Set<string>()
  /** Signals up to `count` of the sagas that a worker of `beganOn` has begun, through the web processes in turn. */
  async function pay(beganOn: Release, count: number): Promise<void> {
    const waiting = (await store.effects()).filter(
      ({ kind, id, actor }) => kind === 'saga begun' && actor === beganOn && !paid.has(id),
    )
    for (const [i, { id }] of waiting.slice(0, count).entries()) {
      paid.add(id)
      await customers.webs[i % customers.webs.length]?.pay(id)
    }
  }
  /** Waits until, from now on, `actor` has done each of these kinds of work for `origin`. */
  async function expectWork(actor: Release, kinds: readonly Effect['kind'][], origin?: Release) {
    const seen = (await store.effects()).length
    if (origin !== undefined && kinds.includes('saga finished')) await pay(origin, 5)
    const isWanted = (effect: Effect) => effect.actor === actor && (origin ?? effect.origin) === effect.origin
    await customers.during(
      store.waitFor(`the ${actor} release to do ${kinds} for ${origin ?? 'any'}`, (effects) =>
        kinds.every((kind) => effects.slice(seen).some((effect) => effect.kind === kind && isWanted(effect))),
      ),
    )
  }

  // The old release serves before, during and after the migration.
  await expectWork('old', ['event', 'job', 'saga begun', 'tick'])
  const beforeMigration = [...customers.orders]
  await customers.during(store.upgrade())
  expect(customers.orders.length).toBeGreaterThan(beforeMigration.length)
  await expectWork('old', BACKGROUND_WORK, 'old')

  // Both releases take requests, and both have a worker.
  const newWeb = await start('new')
  customers.webs = [oldWeb, newWeb]
  for (const { id, key } of beforeMigration) expect(await newWeb.order(id, key)).toBe('old')
  const newWorker = await startWorker('new')
  for (const actor of ['new', 'old'] as const) await expectWork(actor, ['event', 'job', 'saga begun'])

  // The new worker continues alone.
  await oldWorker.stop()
  await expectWork('new', BACKGROUND_WORK, 'old')
  await expectWork('new', ['tick'])

  // A rollback: an old worker starts on the migrated store, and continues alone.
  const rolledBack = await startWorker('old')
  await newWorker.stop()
  await expectWork('old', BACKGROUND_WORK, 'new')
  await expectWork('old', ['tick'])

  // The old processes stop, and the new ones finish everything.
  const lastWorker = await startWorker('new')
  customers.webs = [newWeb]
  await customers.keepOrdering()
  await Promise.all([oldWeb.stop(), rolledBack.stop()])
  await customers.keepOrdering()
  await customers.stop()
  const { orders } = customers
  for (const { id } of orders) if (!paid.has(id)) await newWeb.pay(id)
  const idsOf = (effects: Effect[], kind: string) =>
    effects.filter((e) => e.kind === kind).map(({ id }) => id)
  await store.waitFor('all work to finish', (effects) =>
    BACKGROUND_WORK.every((kind) => new Set(idsOf(effects, kind)).size >= orders.length),
  )
  await lastWorker.stop()

  const effects = await store.effects()
  for (const kind of ['request', ...BACKGROUND_WORK])
    expect(idsOf(effects, kind).sort(), kind).toEqual(orders.map(({ id }) => id).sort())
  expect(idsByKey(effects.filter(({ kind }) => kind === 'event'))).toEqual(idsByKey(orders))
  expectGrowing(idsOf(effects, 'tick').map(Date.parse))
  expect(new Set(orders.map(({ origin }) => origin))).toEqual(new Set(['old', 'new']))
  expect(new Set(orders.map(({ generatedId }) => generatedId)).size).toBe(orders.length)
  expect(await newWeb.sold()).toBe(orders.length)
  expect(tokensIn(lockFolder.path)).toHaveLength(orders.length)
  expectGrowing(tokensIn(lockFolder.path))
})
