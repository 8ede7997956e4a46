import { describe, expect, it } from 'vitest'
import { keepStore } from '#support/go-back'
import { fence, locksOn } from '#support/on-store'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import type { FencedLock } from '../../../src/primitives/fence/fence.ts'
import type { Store } from '../../../src/store/store.ts'

const present = (store: Store, lock: FencedLock) => store.transaction((tx) => fence(tx, lock))
const LONG = { ttlMs: 600_000 }

describe.each(inThisRun(storeKinds))('locks after %s is restored from a backup', (kind) => {
  it.each(['new', 'used'])(
    'fences accept the next holder of a %s lock name and reject the former holder',
    async (name) => {
      await using opened = await freshStore(kind)
      await using elsewhere = await freshStore('sqlite')
      await using locks = locksOn(opened.store)
      await (await locks.acquire('used', LONG)).release()
      const goBack = await keepStore(opened)
      await (await locks.acquire(name, LONG)).release()
      const former = await locks.acquire(name, LONG)
      for (const { store } of [opened, elsewhere]) await present(store, former)
      await goBack()

      const next = await locks.acquire(name, LONG)
      for (const { store } of [opened, elsewhere]) {
        await present(store, next)
        await expect(present(store, former)).rejects.toMatchObject({ code: 'STALE_FENCE' })
      }
      expect(await former.release()).toBe(false)
      expect(await next.release()).toBe(true)
    },
  )
})
