/** A shop takes the names of its steps from its products, and its payments from a provider that repeats webhooks. */
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'

describe.each(inThisRun(storeKinds))('on %s', (kind) => {
  it('answers a repeated signal like the first, but only if the saga has received it', async () => {
    await using db = await freshHoldfast(kind)
    const checkout = db.hf.saga('checkout', (s) => s.receive('paid', { timeoutMs: 900_000 }))
    const worker = db.hf.worker([checkout])
    const [paid, expired] = [await checkout.start(db.hf), await checkout.start(db.hf)]
    await worker.drain()
    expect(await paid.signal('ignored', true, { id: 'note' })).toBe(true)
    expect(await paid.signal('paid', true, { id: 'first' })).toBe(true)
    await advance(worker, 900_000)

    expect(await paid.state()).toBe('completed')
    expect(await paid.signal('paid', true, { id: 'first' })).toBe(true)
    expect(await paid.signal('paid', true, { id: 'second' })).toBe(false)
    expect(await paid.signal('ignored', true, { id: 'note' })).toBe(false)
    expect(await expired.signal('paid', true, { id: 'first' })).toBe(false)
  })

  it.each([
    [90, 'completed', ['charge', 'reserve']],
    [91, 'failed', ['charge', 'refund']],
  ])(
    'runs a step whose name is cut after an emoji, but not one that is cut inside it (%i)',
    async (length, state, expected) => {
      await using db = await freshHoldfast(kind)
      const effects: string[] = []
      const checkout = db.hf.saga('checkout', async (s, title: string) => {
        await s.step('charge', () => void effects.push('charge'), {
          compensate: () => void effects.push('refund'),
        })
        await s.step(`reserve ${title}`.slice(0, 100), () => void effects.push('reserve'))
        await s.sleep('pack', 3_600_000)
      })
      const order = await checkout.start(db.hf, `${'x'.repeat(length)}🎁 for two`)
      await advance(db.hf.worker([checkout]), 3_600_000)
      expect([await order.state(), effects]).toEqual([state, expected])
    },
  )
})
