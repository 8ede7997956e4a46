/** If the store's clock is set back, a lock must not expire before its holder's deadline. */

import { describe, expect, it } from 'vitest'
import { inThisRun } from '#support/stores'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { stores } from '../../messaging/inbox/stores.ts'

const HOUR_MS = 3_600_000

describe.each(inThisRun(stores))('the clock of $name is set back by an hour', ({ open }) => {
  it('a lock that is acquired and renewed afterwards stays held', async () => {
    await using opened = await open()
    const { store } = opened
    const engine = storeLocks(store)
    const request = (holder: string) =>
      ({ name: 'a', holder, mode: 'exclusive', limit: 1, ttlMs: 10_000 }) as const
    await engine.enqueue(request('before'), { wait: true })
    await engine.release(request('before'))
    // After the clock is set back, the row's last change lies in the future.
    await store.execute(sql`update ${store.table('lock')} set changed_ms = changed_ms + ${HOUR_MS}`)

    expect((await engine.enqueue(request('holder'), { wait: true })).kind).toBe('held')
    expect(await engine.renew(request('holder'))).toBeDefined()
    expect((await engine.enqueue(request('other'), { wait: false })).kind).toBe('refused')
    expect(await engine.renew(request('holder'))).toBeDefined()
    expect(await engine.release(request('holder'))).toBe(true)
    await engine.close()
  })
})
