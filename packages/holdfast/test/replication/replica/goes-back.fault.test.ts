import { describe, expect, it } from 'vitest'
import { keepStore } from '#support/go-back'
import { startReplication } from '#support/on-store'
import { freshStore, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { memoryBroker } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { put, read } from './site-actions.ts'
import { MEMBERS, openSite, siteOf } from './world.ts'

describe.each(storeKinds)('a replica after %s is restored from a backup', (kind) => {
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
