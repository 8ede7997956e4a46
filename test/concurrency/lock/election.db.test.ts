import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { campaign, fence, hfOn, locksOn, startPart } from '#support/on-store'
import { inThisRun } from '#support/stores'
import { until } from '#support/wait'
import { defineLeader } from '../../../src/api/locks.ts'
import type { Candidate, Term } from '../../../src/concurrency/lock/election.ts'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import type { Store } from '../../../src/store/store.ts'
import { keepLeases } from '../../contracts/base/keepers.ts'
import { stores } from '../../messaging/inbox/stores.ts'

describe.each(inThisRun(stores))('leader election on $name', ({ open }) => {
  let opened: Awaited<ReturnType<typeof open>>
  let store: Store
  beforeEach(async () => {
    opened = await open()
    store = opened.store
  })
  afterEach(() => opened[Symbol.asyncDispose]())

  const untilAborted = (term: Term) =>
    new Promise<void>((resolve) => term.signal.addEventListener('abort', () => resolve(), { once: true }))

  it('throws immediately if the work is not a function', () => {
    expect(() => campaign(locksOn(store), 'reports', undefined as never)).toThrow(
      'defineLeader: the work must be a function',
    )
  })

  it('logs no error if the work is aborted because its term has ended', async () => {
    const write = vi.fn()
    const locks = locksOn(store, { log: { warn: write, error: write } })
    const candidate = campaign(locks, 'reports', ({ signal }) => sleep(600_000, undefined, { signal }))
    await until(() => candidate.term)
    await candidate.stop()
    expect(write).not.toHaveBeenCalled()
  })

  it('a follower reports an outage in its health and logs it once', async () => {
    await using leader = campaign(locksOn(store), 'reports', untilAborted)
    await until(() => leader.term)
    const write = vi.fn()
    const log = { warn: write, error: write }
    const engine = storeLocks(store)
    await using follower = campaign(locksOn(engine, { log }), 'reports', untilAborted)
    await follower.ready
    const enqueue = vi.spyOn(engine, 'enqueue').mockRejectedValue(new Error('down'))
    await until(() => enqueue.mock.calls.length > 3)
    expect(follower.health()).toMatchObject({ state: 'waiting', lastError: 'Error: down' })
    expect(write).toHaveBeenCalledOnce()
    enqueue.mockRestore()
    await until(() => follower.health().state === 'working')
  })

  it("a lease keeper gets a unique owner name even if its label equals another owner's name", async () => {
    const options = { scope: 's', names: ['0'], onGained: () => {}, autostart: false }
    await using first = keepLeases(store, options)
    await using second = keepLeases(store, { ...options, owner: first.owner })
    expect(second.owner).not.toBe(first.owner)
  })

  it('elects one leader at a time, and each new leader has a higher token', async () => {
    const locks = locksOn(store)
    const terms: string[] = []
    const define = (who: string) =>
      defineLeader(
        hfOn(store),
        'reports',
        async (term) => {
          terms.push(`${who} ${term.token}`)
          await untilAborted(term)
          terms.push(`${who} ends`)
        },
        { locks, pollIntervalMs: 20, campaignDelayMs: 60_000 },
      )
    const vote = define('a')
    await using a = startPart<Candidate>(vote)
    await until(() => a.term)
    await using b = startPart<Candidate>(define('b'))
    await using c = startPart<Candidate>(define('c'))
    await until(async () => (await locks.show('election/reports'))?.waiters.length === 2)
    const [first, second] = [a.term as Term, b.term]
    expect(second).toBeUndefined()
    expect((await vote.leader())?.token).toBe(first.token)

    const abort = new AbortController()
    const seen: (bigint | undefined)[] = []
    const observing = (async () => {
      for await (const leader of vote.observe({ signal: abort.signal })) seen.push(leader?.token)
    })()
    await until(() => seen.length === 1)
    const next = await vote.handOver()
    expect(next?.token).toBeGreaterThan(first.token)
    await until(() => b.term ?? c.term)
    expect(first.signal.aborted).toBe(true)
    await store.transaction((tx) => fence(tx, (b.term ?? c.term) as Term))
    await expect(store.transaction((tx) => fence(tx, first))).rejects.toMatchObject({ code: 'STALE_FENCE' })
    const leading = b.term === undefined ? c : b
    await until(() => seen.includes(next?.token))
    await leading.stop()
    await until(() => (leading === b ? c : b).term)
    abort.abort()
    await observing
    const tokens = terms.filter((line) => !line.includes('ends')).map((line) => Number(line.split(' ')[1]))
    expect(new Set(tokens).size).toBe(3)
    expect(tokens).toEqual([Number(first.token), Number(next?.token), Math.max(...tokens)])
    // Each term started after the previous term had ended.
    expect(terms.map((line) => line.includes('ends'))).toEqual([false, true, false, true, false])
  })

  it('ends a term if the lock is released by force or the work throws', async () => {
    const locks = locksOn(store)
    await using a = campaign(locks, 'e', untilAborted, { ttlMs: 3_000, campaignDelayMs: 1 })
    const first = await until(() => a.term)
    await locks.forceRelease('election/e')
    await until(() => first.signal.aborted)
    await until(() => a.term !== undefined && a.term.token > first.token)
    await a.stop()
    let runs = 0
    await using b = campaign(
      locks,
      'e',
      async () => {
        runs += 1
        throw new Error('work failed')
      },
      { ttlMs: 3_000, campaignDelayMs: 1 },
    )
    await until(() => runs >= 2)
    await b.stop()
    expect(await defineLeader(hfOn(store), 'e', untilAborted).leader()).toBeUndefined()
  })
})
