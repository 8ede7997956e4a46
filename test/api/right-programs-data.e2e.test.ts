/** Correct programs that resemble a member which is refused with REPLICA_TOO_OLD. */
import { describe, expect, it } from 'vitest'
import { DAY_MS, NAMES, openOfficeAndShop, pruneDeletions } from '../replication/replica/restores/fleet.ts'

describe('after the others have pruned deletions', () => {
  async function openPruned() {
    const { fleet, office, shop } = await openOfficeAndShop('sqlite')
    const restoreEmpty = await shop.backUp()
    for (const value of ['old', undefined]) for (const name of NAMES) await shop.write(name, 'order', value)
    await pruneDeletions(fleet, office, shop)
    return { fleet, office, shop, restoreEmpty }
  }

  it.each([
    'was offline for a month',
    'has lost its database',
    'is new, and has worked for a month before its first exchange',
  ])('a member that %s delivers its writes, even to the key of a deleted record', async (story) => {
    const { fleet, office, shop, restoreEmpty } = await openPruned()
    if (story.startsWith('has lost')) await restoreEmpty()
    const member = story.startsWith('is new') ? await fleet.join('kiosk') : shop
    for (const name of NAMES) await member.write(name, 'order', 'new')
    for (const value of ['later', undefined]) await office.write('newest', 'other', value)
    fleet.passTime(30 * DAY_MS)
    await office.cleanUp()
    await member.pull(office)
    for (const name of NAMES) expect(await office.content(name)).toEqual({ order: 'new' })
    expect(await office.loggedValues()).toEqual([])
  })
})
