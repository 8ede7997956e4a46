/** A deleted record stays deleted after its tombstone is gone. */
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { NAMES, openOfficeAndShop, pruneDeletions, type Site } from './fleet.ts'

async function write(site: Site, key: string, value?: string): Promise<void> {
  for (const name of NAMES) await site.write(name, key, value)
}

async function expectContent(sites: readonly Site[], content: object): Promise<void> {
  for (const site of sites) for (const name of NAMES) expect(await site.content(name)).toEqual(content)
}

describe.each(inThisRun(storeKinds))('a pruned deletion on %s', (kind) => {
  describe.each(['the old member', 'its peer'])('if %s calls', (caller) => {
    const exchange = (old: Site, peer: Site) => (caller === 'its peer' ? peer.pull(old) : old.pull(peer))

    async function expectDeleted(old: Site, peer: Site, content: object): Promise<void> {
      await exchange(old, peer)
      await expectContent([peer], content)
      await exchange(old, peer)
      await expectContent([old, peer], content)
    }

    it('is not undone by a backup from before the first exchange', async () => {
      const { fleet, office, shop } = await openOfficeAndShop(kind)
      for (const key of ['kept', 'deleted']) await write(shop, key, 'old')
      const restore = await shop.backUp()
      await shop.pull(office)
      await write(office, 'deleted')
      await pruneDeletions(fleet, office, shop)
      await restore()
      await write(shop, 'added', 'new')
      await expectDeleted(shop, office, { kept: 'old', added: 'new' })
    })

    it('is not undone through a member that has joined after it', async () => {
      const { fleet, office, shop } = await openOfficeAndShop(kind)
      for (const key of ['kept', 'deleted']) await write(office, key, 'old')
      await shop.pull(office)
      const restore = await shop.backUp()
      await write(office, 'deleted')
      await pruneDeletions(fleet, office, shop)
      const kiosk = await fleet.join('kiosk')
      await exchange(kiosk, office)
      await restore()
      await expectDeleted(shop, kiosk, { kept: 'old' })
    })

    it('is not undone by a member that was removed, whose unsent writes need a decision', async () => {
      const { fleet, office, shop } = await openOfficeAndShop(kind, 'stall')
      const stall = await fleet.join('stall')
      for (const key of ['edited', 'deleted']) await write(office, key, 'old')
      await stall.pull(office)
      await write(stall, 'edited', 'unsent')
      for (const key of ['revoked', 'order']) await stall.write('newest', key, 'unsent')
      await stall.write('all', 'order', 'unsent')
      await fleet.setMembers(['office', 'shop'])
      for (const key of ['deleted', 'revoked']) await write(office, key)
      await pruneDeletions(fleet, office, shop)
      await fleet.setMembers(['office', 'shop', 'stall'])

      for (const _attempt of [1, 2]) {
        const error = await exchange(stall, office).catch((thrown) => thrown)
        expect(error).toMatchObject({ code: 'REPLICA_TOO_OLD', details: { replica: 'stall' } })
        expect(error.details.records.map(Object.values).sort()).toEqual([
          ['newest', 'order'],
          ['newest', 'revoked'],
        ])
        expect(await office.content('newest')).toEqual({ edited: 'unsent' })
      }
      await stall.replica.update(stall.hf, 'newest', 'order', (value) => value as string)
      await stall.replica.delete(stall.hf, 'newest', 'revoked')
      await expectDeleted(stall, office, { edited: 'unsent', order: 'unsent' })
    })
  })
})

it('confirming a write of a restored member does not bring its deleted sibling back', async () => {
  const { fleet, office, shop } = await openOfficeAndShop('sqlite')
  await shop.write('all', 'cart', 'deleted')
  await shop.pull(office)
  const restore = await shop.backUp()
  await office.write('all', 'cart')
  await pruneDeletions(fleet, office, shop)
  await restore()
  const change = await shop.replica.put(shop.hf, 'all', 'cart', 'sibling', { context: '' })
  const answered = Promise.withResolvers<void>()
  const ask = (question: unknown) => office.answer(question).finally(answered.resolve)
  shop.replica.replication({ peers: { office: { ask } } })
  const confirmed = shop.replica.confirmed(change, { writtenBy: 2, timeoutMs: LONG_WAIT_MS })
  await answered.promise
  expect(await office.content('all')).toEqual({})
  await shop.pull(office)
  expect(await confirmed).toEqual(['office', 'shop'])
  expect(await office.content('all')).toEqual({ cart: 'sibling' })
})
