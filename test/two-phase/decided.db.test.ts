/** Tests failures of the coordinator or a participant during and after the commit of the decision. */
import { HoldfastError } from 'holdfast'
import { afterEach, expect, it, onTestFinished, vi } from 'vitest'
import { tcpProxy } from '#support/tcp-proxy'
import { failpoints } from '../../src/api/testing/index.ts'
import { coordinatorOf, openStores } from './stores.ts'
import { move, moved, useWorld, type World } from './world.ts'

let world: World
useWorld('orders', (opened) => {
  world = opened
})
afterEach(() => failpoints.reset())

it('commits everywhere if the reply to the commit of the decision is lost', async () => {
  const url = new URL(world.at.orders)
  let reply: 'not due' | 'due' | 'lost' = 'not due'
  await using proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk(chunk, direction) {
      if (reply !== 'due' || direction !== 'down' || !chunk.includes('COMMIT')) return undefined
      reply = 'lost'
      return 'cut'
    },
  })
  url.port = String(proxy.port)
  const stores = openStores({ ...world.at, orders: url.href })
  onTestFinished(() => stores.close())
  await using twoPhase = coordinatorOf(stores)
  failpoints.arm('two-phase.deciding', () => {
    reply = 'due'
  })
  const result = await move(twoPhase, stores, 'a').catch((error: unknown) => error)
  expect(reply).toBe('lost')
  expect(await world.audit()).toEqual(moved('a'))
  expect(result).toBe('a')
})

it('reports a committed transaction whose branch a participant has lost', async () => {
  await using twoPhase = world.coordinator()
  failpoints.arm('two-phase.committing', 'throw', { times: 1 })
  await move(twoPhase, world, 'a')
  const [gid = ''] = (await world.audit()).prepared
  await world.payments.prepared?.rollback(gid, {})
  expect((await twoPhase.recover()).lost).toMatchObject([{ lostIn: ['payments'] }])
})

it('rolls back everywhere if the commit of the decision never reaches the log', async () => {
  const url = new URL(world.at.orders)
  let commit: 'not due' | 'due' | 'lost' = 'not due'
  await using proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk(chunk, direction) {
      if (commit !== 'due' || direction !== 'up' || !/commit\0/i.test(String(chunk))) return undefined
      commit = 'lost'
      return 'cut'
    },
  })
  url.port = String(proxy.port)
  const stores = openStores({ ...world.at, orders: url.href })
  onTestFinished(() => stores.close())
  await using twoPhase = coordinatorOf(stores)
  failpoints.arm('two-phase.deciding', () => {
    commit = 'due'
  })
  const result = await move(twoPhase, stores, 'a').catch((error: unknown) => error)
  expect(commit).toBe('lost')
  expect(await world.audit()).toEqual(moved())
  expect(result).toMatchObject({ code: 'TWO_PHASE_ABORTED' })
})

it('commits everywhere if a hook fails after the commit of the decision', async () => {
  await using twoPhase = world.coordinator()
  const run = twoPhase.run([world.orders, world.payments], async ([orders, payments]) => {
    for (const tx of [orders, payments]) await tx.execute("insert into moved values ('a')")
    orders.afterCommit(() => Promise.reject(new Error('the cache is down')))
  })
  await expect(run).rejects.toMatchObject({ code: 'AFTER_COMMIT_FAILED' })
  expect(await world.audit()).toEqual(moved('a'))
})

it("reports an unknown outcome if only the decision log's database was written to, and the reply to its COMMIT is lost", async () => {
  const url = new URL(world.at.orders)
  let isDue = false
  await using proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk(chunk, direction) {
      if (!isDue || direction !== 'down' || !chunk.includes('COMMIT')) return undefined
      isDue = false
      return 'cut'
    },
  })
  url.port = String(proxy.port)
  const stores = openStores({ ...world.at, orders: url.href })
  onTestFinished(() => stores.close())
  await using twoPhase = coordinatorOf(stores)
  const run = twoPhase.run([stores.orders, stores.payments], async ([orders]) => {
    await orders.execute("insert into moved values ('a')")
    isDue = true
  })
  await expect(run).rejects.toMatchObject({ outcome: 'unknown' })
  expect((await world.audit()).orders).toEqual(['a'])
})

it('keeps the commit decision unfinished if a prepared branch disappears just before its commit, so that recovery reports the loss', async () => {
  const twoPhase = world.coordinator()
  failpoints.arm('two-phase.committing', async () => {
    const [gid = ''] = (await world.audit()).prepared
    await world.payments.prepared?.rollback(gid, {})
  })
  await move(twoPhase, world, 'a')
  await twoPhase.close()
  await using other = world.coordinator()
  expect(await other.decisions()).toMatchObject([{ decision: 'commit' }])
  expect((await other.recover()).lost).toMatchObject([{ lostIn: ['payments'] }])
})

it('does not retry after a serialization failure whose outcome is unknown', async () => {
  await using twoPhase = world.coordinator()
  const conflict = new HoldfastError('SERIALIZATION_FAILURE', undefined, { outcome: 'unknown' })
  const work = vi.fn(() => Promise.reject(conflict))
  await expect(twoPhase.run([world.orders, world.payments], work)).rejects.toBe(conflict)
  expect(work).toHaveBeenCalledOnce()
})
