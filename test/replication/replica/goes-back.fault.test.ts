import { describe, expect, it } from 'vitest'
import { keepStore } from '#support/go-back'
import { startReplication } from '#support/on-store'
import { freshStore, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { memoryBroker } from '../../../src/api/testing/index.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import type { PeerLink } from '../../../src/replication/replica/peer-link.ts'
import { put, read } from './site-actions.ts'
import { MEMBERS, openSite, siteOf } from './world.ts'

/** Runs `work` while a pull is blocked on the link, so that no remote change is merged meanwhile. */
type WhileHeld = (work: () => Promise<void>) => Promise<void>

function holdable(open: PeerLink): { link: PeerLink; whileHeld: WhileHeld } {
  let hold: (() => Promise<void>) | undefined
  return {
    link: {
      async ask(...given) {
        await hold?.()
        return open.ask(...given)
      },
    },
    async whileHeld(work) {
      const [reached, ended] = [deferred<void>(), deferred<void>()]
      hold = () => {
        reached.resolve()
        return ended.promise
      }
      await reached.promise
      await work().finally(() => ended.resolve())
    },
  }
}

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
    const { link, whileHeld } = holdable(paris.link)
    await using _berlin = startReplication(berlin.replica, {
      broker,
      peers: { paris: link },
      pullIntervalMs: 200,
    })
    await using _paris = startReplication(paris.replica, { broker })
    const everywhere = (key: string, value: string) =>
      until(async () => (await read(berlin, key)) === value && (await read(paris, key)) === value)
    const goBack = await keepStore(opened)
    for (const site of [berlin, paris]) await put(site, site.id, 'before')
    await put(berlin, 'k', 'before')
    for (const key of ['berlin', 'paris', 'k']) await everywhere(key, 'before')
    // If a pull brought the lost write back first, the new write would rightly replace it.
    await whileHeld(async () => {
      await goBack()
      await put(berlin, 'k', 'after')
      await until(async () => (await read(paris, 'k')) === 'after and before')
    })
    await everywhere('k', 'after and before')
    for (const key of ['berlin', 'paris']) await everywhere(key, 'before')
  })
})
