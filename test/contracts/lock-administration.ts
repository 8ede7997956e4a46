import type { Locks } from '../../src/concurrency/lock/locks.ts'
import type { TestKit } from './test-kit.ts'

/** The fixture of one test: two clients of the same server, and a unique lock name. */
export interface AdministeredLocks {
  readonly a: Locks
  readonly b: Locks
  readonly lockName: string
  readonly options: { readonly ttlMs: number; readonly waitTimeoutMs: number }
  /** For a holder that must notice a loss, which it does at its next renewal. */
  readonly shortLived: { readonly ttlMs: number }
  /** Resolves when the lock has `count` waiters. */
  waiting(count: number): Promise<void>
  until(what: string, condition: () => Promise<boolean>): Promise<void>
}

/** Registers the tests of the operator functions: `list`, `show` and `forceRelease`. */
export function describeLockAdministration({ it, expect }: TestKit, opened: () => AdministeredLocks): void {
  it('shows holders and waiters in arrival order, with token, mode, age and remaining time', async () => {
    const { a, b, lockName, options, waiting } = opened()
    const lock = await a.acquire(lockName, options)
    const next = b.acquire(lockName, options)
    await waiting(1)
    const reader = a.acquireShared(lockName, options)
    await waiting(2)
    const info = await b.show(lockName)
    expect(info?.name).toBe(lockName)
    expect(info?.holders).toMatchObject([{ holder: lock.holder, token: lock.token, mode: 'exclusive' }])
    expect(info?.waiters.map(({ mode }) => mode)).toEqual(['exclusive', 'shared'])
    const entries = [...(info?.holders ?? []), ...(info?.waiters ?? [])]
    const tokens = entries.map(({ token }) => token)
    expect(tokens).toEqual([...tokens].sort((x, y) => (x < y ? -1 : 1)))
    for (const { ageMs, leftMs } of entries) {
      expect(ageMs === null || (ageMs >= 0 && ageMs <= options.waitTimeoutMs)).toBe(true)
      expect(leftMs === null || (leftMs > 0 && leftMs <= options.ttlMs)).toBe(true)
    }
    await lock.release()
    expect((await b.show(lockName))?.holders.map(({ holder }) => holder)).toEqual([(await next).holder])
    await (await next).release()
    await (await reader).release()
  })

  it('lists locks sorted by name, up to the limit', async () => {
    const { a, b, lockName, options } = opened()
    const names = ['c', 'a', 'b'].map((end) => `${lockName} ${end}`)
    const locks = await Promise.all(names.map((one) => a.acquire(one, options)))
    const listed = (await b.list()).map(({ name }) => name)
    expect(listed.filter((name) => names.includes(name))).toEqual([...names].sort())
    expect((await b.list({ limit: 2 })).length).toBe(2)
    for (const lock of locks) await lock.release()
    expect((await b.list()).filter(({ name }) => names.includes(name))).toEqual([])
  })

  it('forceRelease aborts the holder and grants the lock to the next waiter', async () => {
    const { a, b, lockName, options, shortLived, waiting, until } = opened()
    const lock = await a.acquire(lockName, shortLived)
    const next = b.acquire(lockName, options)
    await waiting(1)
    expect((await b.forceRelease(lockName))?.holders[0]?.holder).toBe(lock.holder)
    await until('the lock to be lost', async () => lock.signal.aborted || !lock.isHeld())
    expect(lock.signal.reason.code).toBe('LOCK_LOST')
    expect(await lock.release()).toBe(false)
    expect((await next).token > lock.token).toBe(true)
    await (await next).release()
  })

  it('forceRelease removes all holders of a shared lock', async () => {
    const { a, b, lockName, options, waiting } = opened()
    const readers = [await a.acquireShared(lockName, options), await b.acquireShared(lockName, options)]
    const writer = a.acquire(lockName, options)
    await waiting(1)
    const released = await b.forceRelease(lockName)
    expect(released?.holders.map(({ holder }) => holder)).toEqual(readers.map(({ holder }) => holder))
    expect((await writer).isHeld()).toBe(true)
    expect((await b.show(lockName))?.holders.length).toBe(1)
    expect(await Promise.all(readers.map((reader) => reader.release()))).toEqual([false, false])
    await (await writer).release()
  })

  it('releases only the named holder by force', async () => {
    const { a, b, lockName, options, waiting } = opened()
    const first = await a.acquireShared(lockName, options)
    const second = await a.acquireShared(lockName, options)
    const writer = a.acquire(lockName, options)
    await waiting(1)
    const released = await b.forceRelease(lockName, { holder: second.holder })
    expect(released?.holders.map(({ holder }) => holder)).toEqual([second.holder])
    expect(await b.show(lockName)).toMatchObject({ holders: [{ holder: first.holder }], waiters: [{}] })
    await b.forceRelease(lockName, { holder: first.holder })
    expect(await (await writer).release()).toBe(true)
    expect([await first.release(), await second.release()]).toEqual([false, false])
  })

  it('releases nothing by force if the named holder has left or still waits', async () => {
    const { a, b, lockName, options, waiting } = opened()
    const former = await a.acquire(lockName, options)
    await former.release()
    const lock = await a.acquire(lockName, options)
    const next = b.acquire(lockName, options)
    await waiting(1)
    const waiter = (await b.show(lockName))?.waiters[0]?.holder as string
    for (const holder of [former.holder, waiter])
      expect(await b.forceRelease(lockName, { holder })).toBeUndefined()
    expect(await b.show(lockName)).toMatchObject({ waiters: [{ holder: waiter }] })
    expect(await lock.release()).toBe(true)
    expect(await (await next).release()).toBe(true)
  })

  it('show and forceRelease return undefined for a free lock', async () => {
    const { a, b, lockName, options } = opened()
    expect(await b.show(lockName)).toBeUndefined()
    expect(await b.forceRelease(lockName)).toBeUndefined()
    await (await a.acquire(lockName, options)).release()
    expect(await b.show(lockName)).toBeUndefined()
    expect(await b.forceRelease(lockName)).toBeUndefined()
  })
}
