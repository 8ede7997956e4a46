import { expect, it } from 'vitest'
import { type Service, startService } from './processes.ts'
import { oldStore } from './stores.ts'

it.each([
  ['SQLite', 'PostgreSQL'],
  ['PostgreSQL', 'SQLite'],
] as const)(
  'merges the writes of a shop on %s and an office on %s, whichever release each runs',
  async (ofShop, ofOffice) => {
    const stores = await Promise.all([oldStore(ofShop), oldStore(ofOffice)])
    const shop = { store: stores[0].url, member: 'shop' } as const
    const office = { store: stores[1].url, member: 'office' } as const
    let sold = 0

    /** Both members write concurrently. Their writes replace the previous conflict, and make a new one. */
    async function writeAndMerge(...members: [shop: Service, office: Service]): Promise<void> {
      const dishes: string[] = []
      for (const member of members) {
        await member.countSale()
        sold += 1
        dishes.push(`dish ${sold}`)
        await member.setMenu(`dish ${sold}`)
      }
      await members[0].exchangeWithOffice(await members[1].listen())
      for (const member of members) {
        expect(await member.sold()).toBe(sold)
        expect(await member.menu()).toEqual(dishes.sort())
      }
    }

    const [oldShop, oldOffice] = await Promise.all([startService('old', shop), startService('old', office)])
    await writeAndMerge(oldShop, oldOffice)
    await stores[0].upgrade()
    const newShop = await startService('new', shop)
    await writeAndMerge(newShop, oldOffice)
    await stores[1].upgrade()
    const newOffice = await startService('new', office)
    await writeAndMerge(oldShop, newOffice)
    await Promise.all([oldShop.stop(), oldOffice.stop()])
    await writeAndMerge(newShop, newOffice)
  },
)
