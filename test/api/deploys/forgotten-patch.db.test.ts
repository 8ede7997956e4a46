/** A deploy has changed a saga without `s.patched`. Orders from before, during and after it are waiting. */
import { type SagaContext, silentLog } from 'holdfast'
import { checkUpgrade } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'

/** Returns the names of the steps that a version of the code runs before the charge. */
type Version = (s: SagaContext) => string[]

const CHANGES: Record<string, { before: string[]; during: string[]; fixed: Version }> = {
  'an added step': {
    before: [],
    during: ['fraud'],
    fixed: (s) => (s.patched('fraud', { adds: 'fraud' }) ? ['fraud'] : []),
  },
  'a removed step': {
    before: ['mail'],
    during: [],
    fixed: (s) => (s.patched('mail', { removes: 'mail' }) ? [] : ['mail']),
  },
  'a renamed step': {
    before: ['mail'],
    during: ['notify'],
    fixed: (s) => [s.patched('v2', { adds: 'notify' }) ? 'notify' : 'mail'],
  },
  'a step whose name is repeated': {
    before: [],
    during: ['log'],
    fixed: (s) => (s.patched('v2', { adds: 'log' }) ? ['log'] : []),
  },
}

describe.each(inThisRun(storeKinds))('on %s', (kind) => {
  describe.each(['the saga', 'a branch'])('in %s', (place) => {
    it.each(Object.entries(CHANGES))(
      'one version fits both sides of %s',
      async (_, { before, during, fixed }) => {
        await using db = await freshHoldfast(kind, { log: silentLog })
        const { hf } = db
        const effects: Record<string, string[]> = { before: [], during: [], after: [] }
        const define = (version: Version) =>
          hf.saga('checkout', async (root, order: string) => {
            async function steps(s: SagaContext): Promise<void> {
              await s.step('log', () => {})
              for (const name of [...version(s), 'charge'])
                await s.step(name, () => effects[order]?.push(name))
              await s.receive('paid')
            }
            await (place === 'a branch' ? root.all('order', { steps }) : steps(root))
          })
        const checkout = define(fixed)
        const deploys = { before: define(() => before), during: define(() => during), after: checkout }
        for (const [id, saga] of Object.entries(deploys)) {
          await saga.start(hf, id, { id })
          await hf.worker([saga]).drain()
        }
        expect(await checkUpgrade(hf, [checkout])).toEqual({ checked: 3, problems: [] })
        const orders = Object.keys(deploys).map((id) => checkout.get(id))
        for (const order of orders) await order.signal('paid')
        await hf.worker([checkout], { alwaysReplay: true }).drain()

        expect(await Promise.all(orders.map((order) => order.state()))).toEqual(Array(3).fill('completed'))
        const isNew = [...during, 'charge']
        expect(effects).toEqual({ before: [...before, 'charge'], during: isNew, after: isNew })
      },
    )
  })

  it('rejects an option that it does not know', async () => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    const checkout = db.hf.saga('checkout', async (s) => s.patched('v2', { add: 'fraud' } as never))
    const saga = await checkout.start(db.hf)
    await db.hf.worker([checkout]).drain()
    await expect(saga.result()).rejects.toThrow('unknown option "add"')
  })
})
