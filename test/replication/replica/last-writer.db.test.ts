/** Under `last-writer-wins`, the last write wins, and every loser is logged. */
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { holdfast as command } from '../../cli/run.ts'
import { openOfficeAndShop } from './fleet.ts'
import { openMember } from './http-member.ts'

describe.each(inThisRun(storeKinds))('last-writer-wins on %s', (kind) => {
  it('lets a deletion win against an earlier write that has not arrived yet', async () => {
    const { fleet, office, shop } = await openOfficeAndShop(kind)
    // The second time, the office has the tombstone of the first token.
    for (const token of ['first', 'second']) {
      await shop.write('newest', 'token', token)
      fleet.passTime(1_000)
      expect(await office.replica.delete(office.hf, 'newest', 'token')).toBeUndefined()
      await shop.pull(office)
      expect([await office.content('newest'), await shop.content('newest')]).toEqual([{}, {}])
      expect(await shop.loggedValues()).toContain(token)
    }
    await shop.write('newest', 'token', 'later')
    await shop.pull(office)
    expect(await office.content('newest')).toEqual({ token: 'later' })
  })

  it.each(['shop', 'office'])('logs a write that was lost in a restore, if the %s calls', async (caller) => {
    const { office, shop } = await openOfficeAndShop(kind)
    await shop.write('newest', 'bill', 'soup')
    const restore = await shop.backUp()
    await shop.write('newest', 'bill', 'wine')
    await shop.pull(office)
    await restore()
    for (const dish of ['cake', 'tea']) await shop.write('newest', 'bill', dish)
    await (caller === 'shop' ? shop.pull(office) : office.pull(shop))
    expect([await office.content('newest'), await shop.content('newest')]).toEqual(
      Array(2).fill({ bill: 'tea' }),
    )
    expect(await office.replica.conflicts()).toMatchObject([
      { sides: [{ value: 'wine' }, { value: 'tea' }], decision: { kind: 'value', value: 'tea' } },
    ])
  })

  it('purges the conflicts of one record', async () => {
    const { office, shop } = await openOfficeAndShop(kind)
    for (const site of [office, shop])
      for (const key of ['ada', 'bob', 'cyd']) await site.write('newest', key, `${key} at ${site.id}`)
    await shop.pull(office)
    expect(await shop.replica.purgeConflicts(shop.hf, 'all', 'ada')).toBe(0)
    expect(await shop.replica.purgeConflicts(shop.hf, 'newest', 'ada')).toBe(1)
    const purge = ['replicas', 'conflicts', 'purge', '--store', shop.url, '--collection', 'newest']
    expect((await command(purge)).err).toContain('pass both --collection and --key')
    expect(await command([...purge, '--key', 'bob'])).toMatchObject({ code: 0, out: 'purged 1 conflict\n' })
    await shop.pull(office)
    expect(await shop.loggedValues()).toEqual(['cyd at office', 'cyd at shop'])
  })
})

it('publishes no event for the deletion of a record that is not there', async () => {
  const collections = { token: { merge: 'last-writer-wins', changes: true } } as const
  const { hf, replica } = await openMember('sqlite', { id: 'east', members: ['east', 'west'], collections })
  const changed: string[] = []
  const log = replica.changes('token').consumer('log', { changed: (_tx, { key }) => void changed.push(key) })
  await replica.put(hf, 'token', 'present', 1)
  await replica.delete(hf, 'token', 'absent')
  await hf.worker([log]).drain()
  expect(changed).toEqual(['present'])
})
