import { describe, expect, it } from 'vitest'
import { keepState } from '#support/go-back'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { openMember } from '../http-member.ts'

const DAY_MS = 86_400_000
const members = ['office', 'shop']
const collections = { guest: { merge: 'multi-value' } } as const

async function openBoth(kind: StoreKind) {
  const office = await openMember(kind, { id: 'office', members, collections })
  const shop = await openMember(kind, { id: 'shop', members, collections })
  type Member = typeof shop
  async function letDaysPass(days: number, at: readonly Member[] = [office, shop]) {
    for (const { query, url } of at) {
      const prefix = `${url.startsWith('sqlite') ? '' : 'holdfast.'}holdfast_replica`
      await query(`update ${prefix}_record set changed_at_ms = changed_at_ms - ${days * DAY_MS}`)
      const columns = ['pulled_at_ms', 'has_ours_at_ms', 'has_all_at_ms']
      await query(`update ${prefix}_member set ${columns.map((at) => `${at} = ${at} - ${days * DAY_MS}`)}`)
    }
  }
  async function sync() {
    await shop.pull(office)
    await office.pull(shop)
  }
  async function deleteAndPrune(keys: readonly string[]) {
    for (const key of keys) {
      const { context } = await office.replica.get('guest', key)
      await office.replica.delete(office.hf, 'guest', key, { context })
    }
    await sync()
    await letDaysPass(2)
    await sync()
    await office.hf.worker([]).drain()
    expect(await office.replica.status()).toMatchObject({ tombstones: 0 })
  }
  const contentOf = async ({ replica }: Member) =>
    Object.fromEntries(
      (await replica.list('guest')).records.map((found) => [found.key, found.values?.join()]),
    )
  return { office, shop, letDaysPass, sync, deleteAndPrune, contentOf }
}

describe.each(inThisRun(storeKinds))('a replica on %s', (kind) => {
  it.each(['shop', 'office'])(
    'brings no deleted record back from an old backup, if the %s calls',
    async (caller) => {
      const { office, shop, letDaysPass, sync, deleteAndPrune, contentOf } = await openBoth(kind)
      for (const key of ['kept', 'deleted']) await office.put('guest', key, 'old')
      await sync()
      for (const key of ['unsent at the backup', 'created again']) await shop.put('guest', key, 'old')
      const goBack = await keepState(shop.url)
      await sync()
      await deleteAndPrune(['deleted', 'unsent at the backup', 'created again'])
      await office.put('guest', 'created again', 'new')
      await goBack()
      await letDaysPass(2, [shop])
      await shop.put('guest', 'after the restore', 'new')

      const expected = { kept: 'old', 'created again': 'new', 'after the restore': 'new' }
      const exchange = () => (caller === 'shop' ? shop.pull(office) : office.pull(shop))
      await exchange()
      expect(await contentOf(office)).toEqual(expected)
      expect((await shop.replica.staleness()).staleMs).toBeGreaterThan(DAY_MS)
      await exchange()
      await exchange()
      expect([await contentOf(office), await contentOf(shop)]).toEqual([expected, expected])
      expect((await shop.replica.staleness()).staleMs).toBeLessThan(DAY_MS)
      expect(await office.replica.conflicts({ key: 'deleted' })).toMatchObject([
        { sides: [{ value: 'old' }], decision: { kind: 'deleted' } },
      ])
    },
  )

  it('delivers the old writes of a member that was only offline', async () => {
    const { office, shop, letDaysPass, sync, deleteAndPrune, contentOf } = await openBoth(kind)
    await shop.put('guest', 'deleted', 'old')
    await sync()
    await deleteAndPrune(['deleted'])
    await letDaysPass(1)
    await shop.put('guest', 'offline', 'old')
    await letDaysPass(5)
    await sync()
    expect(await contentOf(office)).toEqual({ offline: 'old' })
  })

  it('gives a restored member the records that it has lost', async () => {
    const { office, shop, letDaysPass, sync, deleteAndPrune, contentOf } = await openBoth(kind)
    await shop.put('guest', 'deleted', 'old')
    await sync()
    await deleteAndPrune(['deleted'])
    const goBack = await keepState(office.url)
    await shop.put('guest', 'lost', 'old')
    await sync()
    await goBack()
    await letDaysPass(5)
    await sync()
    expect([await contentOf(office), await contentOf(shop)]).toEqual([{ lost: 'old' }, { lost: 'old' }])
  })
})
