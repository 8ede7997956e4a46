import { describe, expect, it } from 'vitest'
import { keepStore } from '#support/go-back'
import { startReplication } from '#support/on-store'
import { freshStore, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { memoryBroker } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { MEMBERS, openSite, type Site, siteOf } from './world.ts'

const put = ({ store, replica }: Site, key: string, value: string) =>
  store.transaction(async (tx) => {
    const { context } = await replica.get(tx, 'cart', key)
    return replica.put(tx, 'cart', key, [value], { context })
  })
const read = async ({ replica }: Site, key: string) =>
  (await replica.get('cart', key)).values.toSorted().join(' and ')
const rename = ({ store, replica }: Site, name: string) =>
  store.transaction((tx) => replica.put(tx, 'customer', 'k', { name }))
const nameAt = async ({ replica }: Site) => (await replica.get('customer', 'k')).value?.name

async function pull(to: Site, from: Site): Promise<void> {
  await using running = startReplication(to.replica, { peers: { [from.id]: from.link } })
  await running.pull(from.id)
}

describe.each(storeKinds)('a replica after %s is restored from a backup', (kind) => {
  it.each([1, 3])('keeps a new write after %i lost writes of the record', async (lost) => {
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
  })

  it('keeps its own lost write as a sibling of a new write', async () => {
    const opened = await freshStore(kind)
    await using berlin = siteOf('berlin', opened, MEMBERS, silentLog)
    await using paris = await openSite('paris')
    const write = async (value: string) => {
      await berlin.store.transaction((tx) => berlin.replica.update(tx, 'cart', 'updated', () => [value]))
      await berlin.store.transaction((tx) => berlin.replica.put(tx, 'note', 'k', value))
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

  it('converges if only one member knows which version a lost write replaced', async () => {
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

  it('does not count a later pull as confirmation of a lost write', async () => {
    const opened = await freshStore(kind)
    await using berlin = siteOf('berlin', opened, MEMBERS, silentLog)
    await using paris = await openSite('paris')
    const goBack = await keepStore(opened)
    const change = await put(berlin, 'k', 'lost')
    await goBack()
    await using _pulling = startReplication(paris.replica, {
      peers: { berlin: berlin.link },
      pullIntervalMs: 50,
    })
    await expect(berlin.replica.confirmed(change, { writtenBy: 2, timeoutMs: 1_500 })).rejects.toMatchObject({
      code: 'REPLICA_NOT_CONFIRMED',
    })
  })

  it('keeps sending without a restart, and pulls its lost writes', async () => {
    const opened = await freshStore(kind)
    await using berlin = siteOf('berlin', opened, MEMBERS, silentLog)
    await using paris = await openSite('paris')
    await using broker = memoryBroker()
    await using _berlin = startReplication(berlin.replica, {
      broker,
      peers: { paris: paris.link },
      pullIntervalMs: 200,
    })
    await using _paris = startReplication(paris.replica, { broker })
    const everywhere = (key: string, value: string) =>
      until(async () => (await read(berlin, key)) === value && (await read(paris, key)) === value)
    const goBack = await keepStore(opened)
    for (const site of [berlin, paris]) await put(site, site.id, 'before')
    await put(berlin, 'k', 'before')
    for (const key of ['berlin', 'paris', 'k']) await everywhere(key, 'before')
    await goBack()
    await put(berlin, 'k', 'after')
    await everywhere('k', 'after and before')
    for (const key of ['berlin', 'paris']) await everywhere(key, 'before')
  })
})
