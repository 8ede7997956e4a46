import { describe, expect, it } from 'vitest'
import { keepStore } from '#support/go-back'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { pnCounter } from '../../../src/replication/crdt/index.ts'
import { insertAck } from '../../../src/replication/replica/confirm.ts'
import { nameAt, pull, put, read, rename } from './site-actions.ts'
import { MEMBERS, openSite, type Site, siteOf } from './world.ts'

describe.each(inThisRun(storeKinds))('a replica after %s is restored from a backup', (kind) => {
  it.each([1, 3])(
    'keeps a new write to a record whose last %i writes were lost in the restore',
    async (lost) => {
      const opened = await freshStore(kind)
      await using berlin = siteOf('berlin', opened, MEMBERS, silentLog)
      await using paris = await openSite('paris')
      await rename(berlin, 'kept')
      const goBack = await keepStore(opened)
      for (let i = 0; i < lost; i++) await rename(berlin, 'lost')
      await pull(paris, berlin)
      await goBack()
      await rename(berlin, 'new')
      await pull(berlin, paris)
      await pull(paris, berlin)
      expect([await nameAt(berlin), await nameAt(paris)]).toEqual(['new', 'new'])
    },
  )

  it('keeps its own lost write as a sibling of a new write', async () => {
    const opened = await freshStore(kind)
    await using berlin = siteOf('berlin', opened, MEMBERS, silentLog)
    await using paris = await openSite('paris')
    const write = async (value: string) => {
      await berlin.store.transaction((tx) => berlin.replica.update(tx, 'cart', 'updated', () => [value]))
      await berlin.store.transaction((tx) => berlin.replica.update(tx, 'note', 'k', () => value))
      await put(berlin, 'put', value)
    }
    await write('replaced')
    const goBack = await keepStore(opened)
    await write('lost')
    await pull(paris, berlin)
    await goBack()
    await write('new')
    await pull(berlin, paris)
    for (const site of [berlin, paris]) {
      expect([await read(site, 'updated'), await read(site, 'put')]).toEqual(['lost and new', 'lost and new'])
      expect((await site.replica.get('note', 'k')).value?.split(' then ').sort()).toEqual(['lost', 'new'])
    }
    await put(berlin, 'put', 'merged')
    await pull(paris, berlin)
    expect(await read(paris, 'put')).toBe('merged')
  })

  it('converges even if only a third member knows that a write lost in the restore had replaced an older version', async () => {
    const opened = await freshStore(kind)
    await using berlin = siteOf('berlin', opened, MEMBERS, silentLog)
    await using oslo = await openSite('oslo')
    await using paris = await openSite('paris')
    const versionsAt = async ({ replica }: Site) =>
      (await replica.get('customer', 'k')).versions.map(({ value }) => value?.name)
    const goBack = await keepStore(opened)
    await rename(oslo, 'replaced')
    await pull(berlin, oslo)
    await rename(berlin, 'lost')
    await pull(paris, berlin)
    await goBack()
    await rename(berlin, 'new')
    await pull(berlin, oslo)
    expect(await versionsAt(berlin)).toEqual(['new', 'replaced'])
    await pull(berlin, paris)
    await pull(oslo, berlin)
    for (const site of [berlin, oslo, paris]) expect(await versionsAt(site)).toEqual(['new'])
  })

  it('gets a lost change of a counter back, and adds it to a new change', async () => {
    const opened = await freshStore(kind)
    await using berlin = siteOf('berlin', opened, MEMBERS, silentLog)
    await using paris = await openSite('paris')
    const add = (by: number) =>
      berlin.store.transaction((tx) =>
        berlin.replica.update(tx, 'stock', 's', (state, writer) => pnCounter.add(state, writer, by)),
      )
    const goBack = await keepStore(opened)
    await add(1)
    await pull(paris, berlin)
    await goBack()
    await add(10)
    await pull(berlin, paris)
    expect(pnCounter.total((await berlin.replica.get('stock', 's')).value ?? pnCounter.empty)).toBe(11n)
  })

  it('does not confirm a lost write, even if a member acknowledges it', async () => {
    const opened = await freshStore(kind)
    await using berlin = siteOf('berlin', opened, MEMBERS, silentLog)
    const goBack = await keepStore(opened)
    const change = await put(berlin, 'k', 'lost')
    await goBack()
    await berlin.store.transaction((tx) => insertAck(tx, { change: change.id, replica: 'paris' }))
    await expect(berlin.replica.confirmed(change, { writtenBy: 2, timeoutMs: 1 })).rejects.toMatchObject({
      code: 'REPLICA_NOT_CONFIRMED',
    })
  })
})
