/** The first program that comes to mind must give the right result, or be refused before it commits. */
import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { freshShop, record } from '../messages/shop.ts'

describe.each(storeKinds)('on %s', (kind) => {
  it.each(['job', 'step'])('a %s cannot skip a write by passing its key to once twice', async (form) => {
    const { hf, effects } = await freshShop(kind)
    async function work({ idempotencyKey }: { idempotencyKey: string }) {
      await hf.once({ idempotencyKey }, () => Promise.reject(new Error('busy'))).catch(() => {})
      await hf.once({ idempotencyKey }, (tx) => record(tx, 'first'))
      await hf.once({ idempotencyKey, scope: 'other' }, (tx) => record(tx, 'other'))
      await hf.once({ idempotencyKey }, (tx) => record(tx, 'second'))
    }
    const definition =
      form === 'job' ? hf.job('a', (_, context) => work(context)) : hf.saga('a', (s) => s.step('a', work))
    await hf.worker([definition]).start()
    await expect(definition.run()).rejects.toThrow('has already used its idempotencyKey')
    expect(await effects()).toEqual(['first', 'other'])
  })
})
