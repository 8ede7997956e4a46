import { randomUUID } from 'node:crypto'
import { checkLockSpans, type LockSpan } from '#support/history/lock-history'
import { locksOn } from '#support/on-store'
import type { LockEngine, LockRequest } from '../../src/concurrency/lock/engine.ts'
import type { HeldLock } from '../../src/concurrency/lock/held-lock.ts'
import type { Locks } from '../../src/concurrency/lock/locks.ts'
import { asApplicationWork } from '../../src/core/diagnostics/channels.ts'
import { deferred } from '../../src/core/time/deferred.ts'
import { codeOf } from './code-of.ts'
import { describeLockAdministration } from './lock-administration.ts'
import type { TestKit } from './test-kit.ts'

/** The fixture of one test. */
export interface LockSetup {
  /** Opens another engine on the same server, to simulate another process. The suite closes the engine. */
  open(): Promise<LockEngine>
  /** Deletes the entries of a lock with the server's own tools, as an operator might. */
  deleteEntries(name: string): Promise<unknown>
  dispose(): Promise<void>
}

export interface LockContractOptions {
  /** A short `ttlMs` that the lock engine accepts without rounding it. */
  readonly ttlMs: number
  /** The `ttlMs` of the tests that do not wait for a renewal or an expiry. Default `ttlMs`. */
  readonly longTtlMs?: number
  /** A `ttlMs` that the lock engine rejects because it is too short. */
  readonly tooShortMs: number
  /** How many times each of eight contenders acquires the lock. */
  readonly rounds: number
  /** Whether a lock expires without renewals. False if the client's session keeps it alive. Default true. */
  readonly endsUnrenewed?: boolean
}

const WAIT_MS = 20_000

/** Registers the contract tests of a lock engine. Lock names are random, so tests can share a server. */
export function describeLockContract(
  kit: TestKit,
  name: string,
  setUp: () => Promise<LockSetup>,
  options: LockContractOptions,
): void {
  const {
    ttlMs: shortTtlMs,
    longTtlMs: ttlMs = shortTtlMs,
    tooShortMs,
    rounds,
    endsUnrenewed = true,
  } = options
  const { it, expect } = kit
  kit.describe(`lock contract: ${name}`, () => {
    let setup: LockSetup
    let a: Locks
    let b: Locks
    let lockName: string
    kit.beforeEach(async () => {
      setup = await setUp()
      a = locksOn(await setup.open(), { owner: `a-${randomUUID()}` })
      b = locksOn(await setup.open(), { owner: `b-${randomUUID()}` })
      lockName = `lock ${randomUUID()}`
    })
    kit.afterEach(async () => {
      await Promise.all([a.close(), b.close()])
      await setup.dispose()
    })

    const waiting = (count: number): Promise<void> =>
      until(`${count} waiters`, async () => (await a.show(lockName))?.waiters.length === count)
    const options = { ttlMs, waitTimeoutMs: WAIT_MS }
    const shortLived = { ...options, ttlMs: shortTtlMs }

    it('renews the lock of a running callback during close, and releases it when the callback ends', async () => {
      const [entered, finish] = [deferred<HeldLock>(), deferred<void>()]
      const work = (lock: HeldLock) => {
        entered.resolve(lock)
        return finish.promise
      }
      const running = a.withLock(lockName, work, shortLived)
      const lock = await entered.promise
      const closed = a.close()
      const { usableUntilMs } = lock
      await until('a renewal', async () => lock.usableUntilMs > usableUntilMs || !lock.isHeld())
      expect(await b.tryAcquire(lockName, { ttlMs })).toBeUndefined()
      finish.resolve()
      await Promise.all([running, closed])
      expect(await b.show(lockName)).toBeUndefined()
    })

    it('lets the lock of a callback expire if it outlasts close', async () => {
      const lock = await new Promise<HeldLock>((entered) => {
        void a.withLock(lockName, (held) => new Promise(() => entered(held)), shortLived)
      })
      await a.close({ drainTimeoutMs: 0 })
      expect(lock.signal.aborted).toBe(true)
      const next = await b.acquire(lockName, options)
      expect(b.engine.clock.monotonic() >= lock.usableUntilMs).toBe(true)
      await next.release()
    })

    it("still grants a lock to a worker's code after close", async () => {
      const held = await b.acquire(lockName, options)
      await a.tryAcquire(lockName, { ttlMs })
      await a.close()
      const served = asApplicationWork(() => a.withLock(lockName, () => 'served', options))
      await until('a waiter', async () => (await b.show(lockName))?.waiters.length === 1)
      await held.release()
      expect(await served).toBe('served')
    })

    it('grants an exclusive lock to one holder at a time, with increasing tokens', async () => {
      const first = await a.acquire(lockName, options)
      expect(first.isHeld()).toBe(true)
      expect(first.mode).toBe('exclusive')
      expect(first.ttlMs).toBe(ttlMs)
      expect(await b.tryAcquire(lockName, { ttlMs })).toBeUndefined()
      expect(await a.tryAcquire(lockName, { ttlMs })).toBeUndefined()
      expect(await first.release()).toBe(true)
      expect(await first.release()).toBe(true)
      expect(first.signal.aborted).toBe(true)
      expect(first.signal.reason.code).toBe('LOCK_LOST')
      const second = await b.tryAcquire(lockName, { ttlMs })
      expect((second?.token ?? 0n) > first.token).toBe(true)
      await second?.release()
    })

    it('aborts the signal of a holder whose lock entry was deleted, even if the lock already has a new holder', async () => {
      const former = await a.acquire(lockName, shortLived)
      await setup.deleteEntries(lockName)
      await using next = await b.acquire(lockName, options)
      await until('the signal of the former holder', async () => former.signal.aborted)
      expect(former.signal.reason.message).toContain('it has expired at the engine, or was released by force')
      expect(next.token > former.token).toBe(true)
      expect(await former.release()).toBe(false)
      expect((await b.show(lockName))?.holders.map(({ holder }) => holder)).toEqual([next.holder])
    })

    it('releases the lock immediately if the block throws', async () => {
      const work = async (): Promise<void> => {
        await using _lock = await a.acquire(lockName, options)
        throw new Error('work failed')
      }
      await expect(work()).rejects.toThrow('work failed')
      const lock = await b.tryAcquire(lockName, { ttlMs })
      expect(lock).toBeDefined()
      await lock?.release()
    })

    it('stores one waiter per process, serves its callers in order, and lets processes take turns', async () => {
      const first = await a.acquire(lockName, options)
      const served: string[] = []
      const tokens: bigint[] = [first.token]
      const callers = (locks: Locks, label: string) =>
        [1, 2, 3].map(async (i) => {
          await using lock = await locks.acquire(lockName, options)
          served.push(`${label}${i}`)
          tokens.push(lock.token)
          if (served.length < 6) await waiting(served.length < 5 ? 2 : 1)
        })
      const ofB = callers(b, 'b')
      await waiting(1)
      const ofA = callers(a, 'a')
      await waiting(2)
      await first.release()
      await Promise.all([...ofA, ...ofB])
      expect(served).toEqual(['b1', 'a1', 'b2', 'a2', 'b3', 'a3'])
      expect(tokens).toEqual([...tokens].sort((x, y) => (x < y ? -1 : 1)))
    })

    it('removes a waiter from the queue when it times out', async () => {
      const lock = await a.acquire(lockName, options)
      expect(await codeOf(b.acquire(lockName, { ttlMs, waitTimeoutMs: 60 }))).toBe('LOCK_NOT_ACQUIRED')
      expect(await codeOf(b.acquire(lockName, { ttlMs, waitTimeoutMs: 0 }))).toBe('LOCK_NOT_ACQUIRED')
      expect((await a.show(lockName))?.waiters).toEqual([])
      await lock.release()
    })

    it('rejects an aborted wait with the reason of the signal, and removes the waiter', async () => {
      const lock = await a.acquire(lockName, options)
      const abort = new AbortController()
      const reason = new Error('enough')
      const waiter = codeOf(b.acquire(lockName, { ...options, signal: abort.signal }))
      await waiting(1)
      abort.abort(reason)
      expect(await waiter).toBe(reason)
      expect(await codeOf(b.acquire(lockName, { ...options, signal: abort.signal }))).toBe(reason)
      expect((await a.show(lockName))?.waiters).toEqual([])
      await lock.release()
    })

    it('leaves no entry after an abort while the request is in flight', async () => {
      const abort = new AbortController()
      const acquiring = codeOf(a.acquire(lockName, { ...options, signal: abort.signal }))
      abort.abort(new Error('at once'))
      expect(await acquiring).toBe(abort.signal.reason)
      expect(await a.show(lockName)).toBeUndefined()
    })

    it('lets readers share the lock, and serves a waiting writer before later readers', async () => {
      const [one, two] = [await a.acquireShared(lockName, options), await b.acquireShared(lockName, options)]
      expect(await b.tryAcquire(lockName, { ttlMs })).toBeUndefined()
      const order: string[] = []
      const writer = a.acquire(lockName, options).then((lock) => {
        order.push('writer')
        return lock
      })
      await waiting(1)
      const reader = b.acquireShared(lockName, options).then((lock) => {
        order.push('reader')
        return lock
      })
      await waiting(2)
      expect(await b.tryAcquireShared(lockName, { ttlMs })).toBeUndefined()
      await one.release()
      await two.release()
      await (await writer).release()
      await (await reader).release()
      expect(order).toEqual(['writer', 'reader'])
    })

    it('a semaphore has as many holders as permits', async () => {
      const permits = { ...options, permits: 2 }
      const [one, two] = [await a.acquirePermit(lockName, permits), await b.acquirePermit(lockName, permits)]
      expect(await b.tryAcquirePermit(lockName, { ttlMs, permits: 2 })).toBeUndefined()
      const third = a.acquirePermit(lockName, permits)
      await waiting(1)
      await one.release()
      expect((await third).isHeld()).toBe(true)
      await (await third).release()
      await two.release()
    })

    it('acquires several locks without a deadlock', async () => {
      const names = [`${lockName} x`, `${lockName} y`, `${lockName} z`]
      const turn = async (locks: Locks, order: readonly string[]): Promise<void> => {
        for (let i = 0; i < 3; i++) {
          await using set = await locks.acquire(order, options)
          expect(set.isHeld()).toBe(true)
          expect(set.locks.map((lock) => lock.name)).toEqual(names)
        }
      }
      await Promise.all([turn(a, names), turn(b, [...names].reverse())])
      expect(await codeOf(a.acquire([lockName, lockName], options))).toBe('CONFIG_INVALID')
      const held = await b.acquire(names[2] as string, options)
      expect(await codeOf(a.acquire(names, { ttlMs, waitTimeoutMs: 60 }))).toBe('LOCK_NOT_ACQUIRED')
      const free = await b.tryAcquire(names[0] as string, { ttlMs })
      expect(free).toBeDefined()
      await Promise.all([held.release(), free?.release()])
    })

    it('a held lock is renewed beyond its time to live', async () => {
      const lock = await a.acquire(lockName, shortLived)
      const end = performance.now() + shortTtlMs * 1.5
      await until('one and a half leases', async () => {
        expect(await b.tryAcquire(lockName, { ttlMs })).toBeUndefined()
        return performance.now() > end
      })
      expect(lock.isHeld()).toBe(true)
      expect(lock.signal.aborted).toBe(false)
      expect(await lock.release()).toBe(true)
    })

    if (endsUnrenewed) {
      it('grants an expired lock to the next waiter, and rejects a late renewal', async () => {
        const request = requestOf(lockName, shortTtlMs)
        const answer = await a.engine.enqueue(request, { wait: true })
        if (answer.kind !== 'held') throw new Error(answer.kind)
        const next = await b.acquire(lockName, options)
        expect(performance.now()).toBeGreaterThanOrEqual(answer.validUntilMs)
        expect(next.token > answer.token).toBe(true)
        expect(await a.engine.renew(request)).toBeUndefined()
        expect(await a.engine.release(request)).toBe(false)
        expect(next.isHeld()).toBe(true)
        await next.release()
      })
    }

    it('treats a repeated request as one entry, and releases both holders and waiters', async () => {
      const request = requestOf(lockName, ttlMs)
      const first = await a.engine.enqueue(request, { wait: true })
      const again = await a.engine.enqueue(request, { wait: true })
      expect(again.kind).toBe('held')
      expect((again as { token: bigint }).token).toBe((first as { token: bigint }).token)
      const waiter = requestOf(lockName, ttlMs)
      expect((await b.engine.enqueue(waiter, { wait: true })).kind).toBe('waiting')
      expect((await b.engine.enqueue(waiter, { wait: true })).kind).toBe('waiting')
      expect((await a.show(lockName))?.waiters.length).toBe(1)
      expect(await b.engine.release(waiter)).toBe(true)
      expect(await b.engine.release(waiter)).toBe(false)
      expect(await a.engine.release(request)).toBe(true)
      expect(await a.show(lockName)).toBeUndefined()
    })

    describeLockAdministration(kit, () => ({ a, b, lockName, options, shortLived, waiting, until }))

    it('accepts special characters in lock names', async () => {
      const names = ['a\'b"c\\d', 'a/b', 'a', 'a/', '../x', '%2F', 'ключ 🔒', '{x}', '*', 'a\nb', ' ']
      for (const odd of names.map((text) => `${lockName}${text}`)) {
        const lock = await a.acquire(odd, options)
        expect(await b.tryAcquire(odd, { ttlMs })).toBeUndefined()
        expect((await b.show(odd))?.name).toBe(odd)
        await lock.release()
      }
    })

    it('bad options are rejected', async () => {
      for (const bad of [
        { ttlMs: -1 },
        { ttlMs: 0 },
        { ttlMs: Number.NaN },
        { ttlMs: 1e15 },
        { ttlMs: Number.POSITIVE_INFINITY },
        { ttlMs: tooShortMs },
        { waitTimeoutMs: -1 },
        { waitTimeoutMs: 1e15 },
        { unknown: 1 },
      ]) {
        expect(await codeOf(a.acquire(lockName, bad as never))).toBe('CONFIG_INVALID')
      }
      for (const bad of ['', 'a\0b', '\ud800', 'x'.repeat(201), 1, undefined]) {
        expect(await codeOf(a.acquire(bad as never, options))).toBe('CONFIG_INVALID')
      }
      for (const permits of [0, -1, 1.5, 1e9]) {
        expect(await codeOf(a.acquirePermit(lockName, { ...options, permits }))).toBe('CONFIG_INVALID')
      }
      for (const names of [[], [lockName, ''], new Array(1)]) {
        expect(await codeOf(a.acquire(names as string[], options))).toBe('CONFIG_INVALID')
      }
      await expect(a.acquire(new Array(1), options)).rejects.toThrow('each name must be')
      expect(await codeOf(a.acquirePermit(lockName, undefined as never))).toBe('CONFIG_INVALID')
    })

    it('eight contenders exclude each other, in the order of their tokens', async () => {
      const spans: LockSpan[] = []
      const contend = async (locks: Locks): Promise<void> => {
        for (let i = 0; i < rounds; i++) {
          const lock = await locks.acquire(lockName, options)
          const fromMs = performance.now()
          await new Promise((resolve) => setImmediate(resolve))
          if (lock.isHeld())
            spans.push({ holder: lock.holder, token: lock.token, fromMs, toMs: performance.now() })
          await lock.release()
        }
      }
      await Promise.all(Array.from({ length: 8 }, (_, i) => contend(i % 2 ? a : b)))
      expect(spans.length).toBe(8 * rounds)
      expect(checkLockSpans(spans)).toEqual([])
    })
  })
}

function requestOf(name: string, ttlMs: number): LockRequest {
  return { name, holder: randomUUID(), mode: 'exclusive', limit: 1, ttlMs }
}

async function until(what: string, condition: () => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + WAIT_MS
  while (!(await condition())) {
    if (performance.now() > endMs) throw new Error(`timed out waiting for ${what}`)
    await new Promise((resolve) => setTimeout(resolve, 5))
  }
}
