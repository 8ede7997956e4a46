import type { SagaContext } from 'holdfast'
import { afterEach, describe, expect, it } from 'vitest'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { previewRecovery } from '../../src/admin/queries/two-phase.ts'
import { failpoints } from '../../src/api/testing/index.ts'
import { acquireLock, readWork, signalSaga } from '../../src/primitives/thrift/idl.ts'
import type { Store } from '../../src/store/store.ts'
import { holdfast } from '../cli/run.ts'
import { clientOf, serve } from '../integrations/thrift-server/served.ts'
import { listen, readUrl, send } from '../studio/http.ts'
import { move, openWorld } from '../two-phase/world.ts'
import { startWorker } from '../work/stores.ts'
import { studio } from './on-store.ts'
import { fill, fillDeadLetters } from './scene.ts'

async function ship(s: SagaContext): Promise<void> {
  if (s.sagaId === 'waiting') await s.receive('paid')
  const fail = () => Promise.reject(new Error('the gate is closed'))
  const once = { retry: { maxAttempts: 1 } }
  if (s.sagaId === 'failed') await s.step('ship', fail, once)
  if (s.sagaId === 'stuck') await (await s.pivot('pay', () => 7)).step('ship', fail, once)
}

async function frontEnds({ store, at }: { store: Store; at: string }, participants?: Record<string, Store>) {
  const page = await listen(studio(store, { authorize: () => 'ann', participants }))
  const cli = (line: string) =>
    holdfast(line.split(' '), { HOLDFAST_STORE: at.startsWith('postgres') ? at : `sqlite:${at}` })
  return {
    ...page,
    cli,
    json: async (line: string) => (await cli(`${line} --json`)).json(),
    api: async (read: string, input?: unknown) => (await send(readUrl(page.url, read, input))).json(),
  }
}

const idsOf = (items: { id: string }[]) => items.map(({ id }) => id)

afterEach(() => failpoints.reset())

describe.each(inThisRun(storeKinds))('the command line, the studio and the Thrift server on %s', (kind) => {
  it('agree on the state of each saga, and on why it is in that state', async () => {
    await using db = await freshStore(kind)
    using ends = await frontEnds(db)
    const order = db.hf.saga('order', ship)
    await using server = await serve(db.store, { work: [order] })
    const client = await clientOf(server)
    await using _worker = await startWorker(db.hf, [order], { parkDelayMs: 1 })
    for (const id of ['waiting', 'stuck', 'failed', 'completed']) {
      await order.start(db.hf, undefined, { id })
      await expect
        .poll(() => ends.json(`sagas show ${id}`))
        .toMatchObject({
          state: id,
          ...(id === 'waiting' && { waitsFor: 'signal', why: expect.stringContaining('paid') }),
        })
      const { nowMs: _, ...view } = await ends.api('workItem', id)
      expect(await ends.json(`sagas show ${id}`)).toEqual({ ...view, nowMs: expect.any(Number) })
      const { name, state, why } = view
      const same = { id, name, state, why }
      expect((await ends.json(`sagas list --state ${id}`)).sagas).toMatchObject([same])
      expect((await ends.api('work', { filter: { state } })).items).toMatchObject([same])
      expect((await ends.cli(`sagas show ${id}`)).out).toContain(why)
      const { success } = await client.call(readWork, { id })
      expect(success).toMatchObject({ id, name, state })
      if (id === 'stuck' || id === 'failed') {
        expect(success?.message).toBe(view.error.headline)
        for (const text of [why, success?.message]) expect(text).toContain('the gate is closed')
      }
    }
  })

  it('all reject a signal whose name imitates the reply to a step', async () => {
    await using db = await freshStore(kind)
    using ends = await frontEnds(db)
    const order = db.hf.saga('order', ship)
    await using server = await serve(db.store, { work: [order] })
    await order.start(db.hf, undefined, { id: 'a' })
    const name = 'reply:ship'
    expect(await (await clientOf(server)).call(signalSaga, { id: 'a', name })).toHaveProperty('invalid')
    const request = { action: 'sagas.signal', filter: { ids: ['a'] }, name }
    expect((await send(`${ends.url}?do=plan`, {}, request)).status).toBe(400)
    expect((await ends.cli(`sagas signal a ${name}`)).code).toBe(64)
    expect((await ends.api('workItem', 'a')).signals).toEqual([])
  })

  it('agree on the holder of a lock', async () => {
    await using db = await freshStore(kind)
    using ends = await frontEnds(db)
    await using server = await serve(db.store)
    const { success } = await (await clientOf(server)).call(acquireLock, {
      name: 'a',
      ttlMs: 600_000,
      waitTimeoutMs: 0,
    })
    const locks = [{ name: 'a', holders: [{ token: String(success?.token) }] }]
    expect(await ends.json('locks list')).toMatchObject({ locks })
    expect(await ends.api('locks')).toMatchObject({ locks })
  })

  it('agree on dead letters, even if one is dated in the future', async () => {
    await using db = await freshStore(kind)
    using ends = await frontEnds(db)
    await fillDeadLetters(db.store, 9)
    await db.store.execute("update holdfast_dead_letter set failed_at_ms = 9000000000000 where id = 'd1'")
    for (const [options, filter, count] of [
      ['', {}, 9],
      [' --source inbox/g0', { source: 'inbox/g0' }, 4],
      [' --older-than 1s', { olderThanMs: 1_000 }, 8],
    ] as const) {
      const { letters: deadLetters, total } = await ends.json(`dead-letters list --limit 3${options}`)
      const page = await ends.api('deadLetters', { filter })
      expect([total, page.total.value]).toEqual([count, count])
      expect(idsOf(deadLetters)).toEqual(idsOf(page.items).reverse().slice(0, 3))
    }
    expect(await ends.api('deadLetter', 'd1')).toEqual(await ends.json('dead-letters show d1'))
  })

  it('list replication conflicts in the same order', async () => {
    await using db = await freshStore(kind)
    using ends = await frontEnds(db)
    await fill(
      db.store,
      4,
      'replica_conflict (id, collection, record_key, policy, sides, decision, at_ms)',
      `'c' || i, 'cart', 'k' || (i % 2), 'multi-value', '[]', '{"kind":"deleted"}', 1`,
    )
    expect(idsOf((await ends.api('conflicts', { filter: { key: 'k1' } })).items)).toEqual(['c3', 'c1'])
    expect(idsOf((await ends.json('replicas conflicts list --key k1')).conflicts)).toEqual(['c3', 'c1'])
  })
})

it('the command line, the studio and recovery agree on a transaction in doubt', async () => {
  await using world = await openWorld('apart')
  const twoPhase = world.coordinator()
  const participants = { orders: world.orders, payments: world.payments }
  using ends = await frontEnds({ store: world.log, at: world.at.log }, participants)
  const armed = failpoints.arm('two-phase.prepared', 'pause')
  const moving = move(twoPhase, world, 'a')
  await armed.reached
  try {
    const { prepared } = await ends.json(
      `two-phase list orders=${world.at.orders} payments=${world.at.payments}`,
    )
    const same = { id: prepared[0].id, decision: null }
    expect(prepared).toMatchObject([same, same])
    expect((await ends.api('twoPhase')).transactions).toMatchObject([
      { ...same, preparedAt: ['orders', 'payments'] },
    ])

    // Recovery rolls back all branches of a transaction as soon as one branch is old enough.
    const branches = (await twoPhase.prepared()).branches.map((branch, i) => ({
      ...branch,
      ageMs: i * 2_000,
    }))
    const aged = { ...twoPhase, prepared: async () => ({ branches, unreachable: [] }) }
    const { would } = await previewRecovery(aged, branches[0]?.log, 1_000)
    expect(would.map(({ action }) => action)).toEqual(['roll back', 'roll back'])
  } finally {
    armed.resume()
    await moving
  }
})
