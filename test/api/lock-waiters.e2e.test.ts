import pg from 'pg'
import { describe, expect, it, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { createLocks } from '../../src/api/entries/lock.ts'

const WAITERS = 300
const patient = { waitTimeoutMs: 100_000 }

it.each([
  ['an exclusive lock', undefined, 3],
  ['a semaphore', 3, 4],
] as const)(
  `serves ${WAITERS} waiters for %s in order, with few statements`,
  async (_, permits, perGrant) => {
    await using db = await freshHoldfast('postgres')
    using queries = vi.spyOn(pg.Client.prototype, 'query')
    const served: number[] = []
    await Promise.all(
      Array.from({ length: WAITERS }, async (_, i) => {
        const locks = createLocks(db.hf) // as a request handler might
        await using _lock = await (permits === undefined
          ? locks.acquire('sku:1', patient)
          : locks.acquirePermit('sku:1', { ...patient, permits }))
        served.push(i)
        await new Promise((resolve) => setTimeout(resolve, 2))
      }),
    )
    expect(served).toEqual([...Array(WAITERS).keys()])
    expect(queries.mock.calls.length).toBeLessThanOrEqual(perGrant * WAITERS)
  },
)

describe.each(inThisRun(storeKinds))('a caller that waits behind others of its process, on %s', (kind) => {
  it('can time out or be aborted, and does not block later callers', async () => {
    await using db = await freshHoldfast(kind)
    await using locks = createLocks(db.hf)
    const held = await locks.acquire('a')
    const abort = new AbortController()
    const first = locks.withLock('a', () => 'first', patient)
    const aborted = locks.acquire('a', { signal: abort.signal })
    const late = locks.acquire('a', { waitTimeoutMs: 20 })
    const last = locks.withLock('a', () => 'last', patient)
    abort.abort('enough')
    await expect(aborted).rejects.toBe('enough')
    await expect(late).rejects.toMatchObject({ code: 'LOCK_NOT_ACQUIRED' })
    await held.release()
    expect([await first, await last]).toEqual(['first', 'last'])
  })

  it('gets the lock after a forced release', async () => {
    await using db = await freshHoldfast(kind)
    await using locks = createLocks(db.hf)
    await locks.acquire('a', { ttlMs: 3_600_000 })
    const next = locks.withLock('a', () => 'next', patient)
    await locks.forceRelease('a')
    expect(await next).toBe('next')
  })
})
