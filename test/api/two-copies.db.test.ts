/** A process can have a copy of Holdfast in each bundle. A mistake must be noticed even if it spans two copies. */
import type * as core from 'holdfast'
import type * as http from 'holdfast/http'
import { callStep, sagaStep } from 'holdfast/http'
import type * as replicas from 'holdfast/replica'
import { createReplica, pnCounter } from 'holdfast/replica'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { storeKinds } from '#support/stores'
import { bundled } from '../integrations/libraries/bundle.ts'
import { freshShop, record } from './messages/shop.ts'

let other: typeof core & Pick<typeof http, 'callStep'> & Pick<typeof replicas, 'createReplica' | 'pnCounter'>

beforeAll(async () => {
  other = await bundled(`export * from 'holdfast'
    export { callStep } from 'holdfast/http'
    export { createReplica, pnCounter } from 'holdfast/replica'`)
})

describe.each(storeKinds)('two copies of the Holdfast package in one process, on %s', (kind) => {
  it('both can increment the same replicated counter in one transaction', async () => {
    const { hf } = await freshShop(kind)
    const member = { id: 'a', members: ['a', 'b'] }
    const ours = createReplica(hf, { ...member, collections: { likes: { merge: pnCounter } } })
    const theirs = other.createReplica(hf, { ...member, collections: { likes: { merge: other.pnCounter } } })
    await hf.transaction((tx) =>
      Promise.all([
        ours.update(tx, 'likes', 'soup', (likes, writer) => pnCounter.add(likes, writer, 1)),
        theirs.update(tx, 'likes', 'soup', (likes, writer) => other.pnCounter.add(likes, writer, 10)),
      ]),
    )
    expect(pnCounter.total((await ours.get('likes', 'soup')).value ?? pnCounter.empty)).toBe(11n)
  })

  it('a job that sends two different calls under one step name fails, even if each goes through a different copy', async () => {
    const [{ hf }, payments] = [await freshShop(kind), await freshShop(kind)]
    const route = sagaStep(payments.hf, { do: (tx, what) => record(tx, String(what)) })
    const send: typeof fetch = (url, init) => route(new Request(url, init))
    const call = { saga: 'order-1', step: 'charge', phase: 'do', epoch: 1n, fetch: send } as const
    const job = hf.job('pay', async () => {
      await callStep('http://payments/charge', { ...call, input: 'first' })
      await other.callStep('http://payments/charge', { ...call, input: 'second' })
    })
    await hf.worker([job]).start()
    await expect(job.run()).rejects.toThrow('has already sent another call')
    expect(await payments.effects()).toEqual(['first'])
  })
})

it("a job cannot skip a write by passing its key twice to the other copy's once", async () => {
  const { hf, url, effects } = await freshShop('postgres')
  const theirs = other.holdfast(url, { log: other.silentLog })
  onTestFinished(() => theirs.close())
  const job = hf.job('write', async (_, { idempotencyKey }) => {
    await theirs.once({ scope: 'test', idempotencyKey }, (tx) => record(tx, 'first'))
    await theirs.once({ scope: 'test', idempotencyKey }, (tx) => record(tx, 'second'))
  })
  await hf.worker([job]).start()
  await expect(job.run()).rejects.toThrow('has already used its idempotencyKey')
  expect(await effects()).toEqual(['first'])
})
