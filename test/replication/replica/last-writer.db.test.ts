/** Under `last-writer-wins`, the last write wins, and every loser is logged. */
import { describe, expect, it } from 'vitest'
import { keepState } from '#support/go-back'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { holdfast as command } from '../../cli/run.ts'
import { openMember } from './http-member.ts'

async function open(kind: StoreKind, id: string) {
  const collections = { newest: { merge: 'last-writer-wins' }, other: { merge: 'last-writer-wins' } } as const
  const member = await openMember(kind, { id, members: ['office', 'shop'], collections })
  return {
    ...member,
    read: async (key: string) => (await member.replica.get('newest', key)).value,
    loggedValues: async () =>
      (await member.replica.conflicts()).flatMap(({ sides }) => sides.map(({ value }) => value)),
  }
}

describe.each(inThisRun(storeKinds))('last-writer-wins on %s', (kind) => {
  const openBoth = async () => ({ office: await open(kind, 'office'), shop: await open(kind, 'shop') })

  it('lets a deletion win against an earlier write that has not arrived yet', async () => {
    const { office, shop } = await openBoth()
    // The second time, the office has the tombstone of the first token.
    for (const token of ['first', 'second']) {
      await shop.put('newest', 'token', token)
      const writtenAtMs = Date.now()
      await until(() => Date.now() > writtenAtMs, { intervalMs: 1 })
      expect(await office.replica.delete(office.hf, 'newest', 'token')).toBeUndefined()
      await shop.pull(office)
      expect([await office.read('token'), await shop.read('token')]).toEqual([undefined, undefined])
      expect(await shop.loggedValues()).toContain(token)
    }
    await shop.put('newest', 'token', 'later')
    await shop.pull(office)
    expect(await office.read('token')).toBe('later')
  })

  it.each(['shop', 'office'])('logs a write that was lost in a restore, if the %s calls', async (caller) => {
    const { office, shop } = await openBoth()
    await shop.put('newest', 'bill', 'soup')
    const goBack = await keepState(shop.url)
    await shop.put('newest', 'bill', 'wine')
    await shop.pull(office)
    await goBack()
    for (const dish of ['cake', 'tea']) await shop.put('newest', 'bill', dish)
    await (caller === 'shop' ? shop.pull(office) : office.pull(shop))
    expect([await office.read('bill'), await shop.read('bill')]).toEqual(['tea', 'tea'])
    expect(await office.replica.conflicts()).toMatchObject([
      { sides: [{ value: 'wine' }, { value: 'tea' }], decision: { kind: 'value', value: 'tea' } },
    ])
  })

  it('purges the conflicts of one record', async () => {
    const { office, shop } = await openBoth()
    for (const site of [office, shop])
      for (const key of ['ada', 'bob', 'cyd']) await site.put('newest', key, `${key} at ${site.id}`)
    await shop.pull(office)
    expect(await shop.replica.purgeConflicts(shop.hf, 'other', 'ada')).toBe(0)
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
