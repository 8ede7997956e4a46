import { describe, expect, it } from 'vitest'
import { keepStore } from '#support/go-back'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { writeIdempotencyRecord } from '../../../src/primitives/idempotency/record.ts'
import { acquireLease } from '../../../src/primitives/lease/acquire.ts'
import type { HeldLease } from '../../../src/primitives/lease/held-lease.ts'
import type { Lease } from '../../../src/primitives/lease/lease.ts'
import { releaseLeases } from '../../../src/primitives/lease/release.ts'
import type { Store } from '../../../src/store/store.ts'
import { keepLeases, renewLeases } from '../../contracts/base/keepers.ts'

const scope = 'jobs'
const ttlMs = 600_000
const acquire = async (store: Store, owner: string) =>
  (await acquireLease(store, { scope, name: 'a', owner, ttlMs })) as Lease

describe.each(inThisRun(storeKinds))('leases after %s is restored from a backup', (kind) => {
  it('rejects the former holder if a new holder gets the same epoch', async () => {
    await using opened = await freshStore(kind)
    const { store } = opened
    const goBack = await keepStore(opened)
    const former = await acquire(store, 'former')
    await goBack()
    const next = await acquire(store, 'next')
    expect(next.epoch).toBe(former.epoch)

    const record = (lease: Lease) =>
      store.transaction((tx) => writeIdempotencyRecord(tx, { scope, id: 'e', lease }))
    await expect(record(former)).rejects.toMatchObject({ code: 'STALE_EPOCH' })
    expect(await record(next)).toEqual({ kind: 'first' })
    await expect(record(former)).rejects.toMatchObject({ code: 'STALE_EPOCH' })
    expect(await renewLeases(store, { scope, owner: 'former', ttlMs })).toEqual([])
    expect(await releaseLeases(store, [former])).toBe(false)
  })

  it.each(['is missing', 'has an earlier epoch'])(
    'keepLeases reacquires a lease with a higher epoch if the restored row %s',
    async (row) => {
      await using opened = await freshStore(kind)
      const { store } = opened
      const gained: HeldLease[] = []
      let goBack = row === 'is missing' ? await keepStore(opened) : undefined
      await using _keeper = keepLeases(store, {
        scope,
        names: ['a'],
        ttlMs,
        pollIntervalMs: 50,
        log: silentLog,
        onGained: (held) => void gained.push(held),
      })
      const first = await until(() => gained[0])
      goBack ??= await keepStore(opened)
      await releaseLeases(store, [first])
      const second = await until(() => gained[1])
      await goBack()

      const third = await until(() => gained[2])
      expect(second.signal.reason).toMatchObject({ code: 'LEASE_LOST' })
      expect(third.epoch).toBeGreaterThan(second.epoch)
      await store.transaction((tx) => writeIdempotencyRecord(tx, { scope, id: 'e', lease: third }))
    },
  )
})
