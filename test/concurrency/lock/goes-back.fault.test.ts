import { describe, expect, it } from 'vitest'
import { keepStore } from '#support/go-back'
import { campaign, fence, locksOn } from '#support/on-store'
import { freshStore, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import type { Term } from '../../../src/concurrency/lock/election.ts'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { aborted } from '../../../src/core/time/abort.ts'
import type { FencedLock } from '../../../src/primitives/fence/fence.ts'
import type { Store } from '../../../src/store/store.ts'
import { request } from './stored-lock.ts'

const present = (store: Store, lock: FencedLock) => store.transaction((tx) => fence(tx, lock))
const LONG = { ttlMs: 600_000 }

describe.each(storeKinds)('locks after %s is restored from a backup', (kind) => {
  it('a waiter whose queue entry was lost joins again with a higher token', async () => {
    await using opened = await freshStore(kind)
    const engine = storeLocks(opened.store)
    const waiter = request('a', LONG)
    const join = async (): Promise<bigint> => {
      await engine.enqueue(waiter, { wait: true })
      return (await engine.show('a'))?.waiters[0]?.token as bigint
    }
    await engine.enqueue(request('a', LONG), { wait: true })
    const goBack = await keepStore(opened)
    const lost = await join()
    await goBack()
    expect(await join()).toBeGreaterThan(lost)
  })

  it('a leader whose lock was lost ends its term and is elected again', async () => {
    await using opened = await freshStore(kind)
    await using elsewhere = await freshStore('sqlite')
    await using locks = locksOn(opened.store, { log: silentLog })
    const goBack = await keepStore(opened)
    const terms: Term[] = []
    await using _candidate = campaign(
      locks,
      'cron',
      async (term) => {
        terms.push(term)
        await aborted(term.signal)
      },
      { ttlMs: 3_000, campaignDelayMs: 0 },
    )
    const former = await until(() => terms[0])
    await present(elsewhere.store, former)
    await goBack()

    await present(elsewhere.store, await until(() => terms[1]))
    expect(former.signal.aborted).toBe(true)
  })
})
