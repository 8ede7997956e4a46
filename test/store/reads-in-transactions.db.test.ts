import { holdfast, silentLog } from 'holdfast'
import { createReplica } from 'holdfast/replica'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'

it('serves every read without tx while transactions hold the whole pool', async () => {
  await using fresh = await freshHoldfast('postgres')
  const hf = holdfast(fresh.url, { log: silentLog })
  await using _ = { [Symbol.asyncDispose]: () => hf.close() }
  const job = hf.job('receipt', () => 'sent')
  const started = await job.start(hf)
  await hf.worker([job]).drain()
  const collections = { dish: { merge: 'last-writer-wins' } } as const
  const replica = createReplica(hf, { id: 'shop', members: ['shop', 'office'], collections })
  const { context } = await replica.put(hf, 'dish', 'soup', 1)
  const reads = [
    () => started.state(),
    () => job.get(started.id).result(),
    () => replica.get('dish', 'soup', { atLeast: context }),
    () => replica.list('dish'),
    () => replica.staleness(),
    () => replica.status(),
    () => replica.conflicts(),
  ]
  for (const read of reads) {
    const requests = Array.from({ length: 12 }, () =>
      hf.transaction(async () => read(), { timeoutMs: 20_000 }),
    )
    expect(await Promise.all(requests)).toHaveLength(12)
  }
})

it.each(inThisRun(storeKinds))('state(tx) sees the start in its own transaction on %s', async (kind) => {
  await using fresh = await freshHoldfast(kind)
  const { hf } = fresh
  const job = hf.job('receipt', () => 'sent')
  const state = await hf.transaction(async (tx) => {
    const started = await job.start(tx)
    await expect(started.state()).rejects.toMatchObject({ code: 'WORK_NOT_FOUND' })
    return { inside: await started.state(tx), started }
  })
  expect(state.inside).toBe(await state.started.state())
})
