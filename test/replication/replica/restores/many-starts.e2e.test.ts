/** A `last-writer-wins` record that many processes write, one after another. */
import { expect, it } from 'vitest'
import { openOfficeAndShop, type Site } from './fleet.ts'

it('logs a lost write even if a third member has replaced the write that followed the restore', async () => {
  const { fleet, office, shop } = await openOfficeAndShop('sqlite')
  const kiosk = await fleet.join('kiosk')
  const restore = await shop.backUp()
  await shop.write('newest', 'bill', 'wine')
  await shop.pull(office)
  await restore()
  for (let start = 0; start < 12; start++) {
    await shop.write('newest', 'bill', 'cake')
    await shop.pull(kiosk)
    await shop.restart()
  }
  await kiosk.write('newest', 'bill', 'tea')
  await kiosk.pull(office)
  expect(await office.loggedValues()).toEqual(['tea', 'wine'])
})

it.for(['online', 'offline'])(
  'does not grow a record with each start of a process that is %s',
  async (state) => {
    const { fleet, office, shop } = await openOfficeAndShop('sqlite')
    const sizeAt = ({ hf }: Site) =>
      hf.transaction((tx) =>
        tx.query('select length(vector) + length(siblings) as size from holdfast_replica_record'),
      )
    async function startAndWrite(times: number) {
      for (let start = 0; start < times; start++) {
        await shop.restart()
        await shop.write('newest', 'till', 'open')
        fleet.passTime(1_000)
        if (state === 'online') await shop.pull(office)
      }
      return sizeAt(shop)
    }
    await shop.write('newest', 'till', 'open')
    await shop.pull(office)
    const early = await startAndWrite(8)
    expect(await startAndWrite(12)).toEqual(early)
    await shop.pull(office)
    expect([await office.loggedValues(), await shop.loggedValues()]).toEqual([[], []])
  },
)
