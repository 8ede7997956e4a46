import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { SEED } from '#support/random/cases'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { seededRandom } from '../../../src/api/testing/index.ts'
import type { LockEngine, LockRequest } from '../../../src/concurrency/lock/engine.ts'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import type { Store } from '../../../src/store/store.ts'
import { type ModelEntry, ModelLock } from './model-lock.ts'
import { AHEAD, lockAhead, passTime, request, storedHolders, TTL_MS } from './stored-lock.ts'

describe.each(inThisRun(storeKinds))('a lock on %s', (kind) => {
  let opened: Awaited<ReturnType<typeof freshStore>>
  let store: Store
  /** Two engines simulate two processes. */
  let a: LockEngine
  let b: LockEngine
  let name: string
  beforeAll(async () => {
    opened = await freshStore(kind)
    store = opened.store
  })
  afterAll(() => opened[Symbol.asyncDispose]())
  beforeEach(async () => {
    a = storeLocks(store)
    b = storeLocks(store)
    name = await lockAhead(store)
  })
  const join = { wait: true }
  const grant = async (engine: LockEngine, asked: LockRequest): Promise<bigint> => {
    const answer = await engine.enqueue(asked, join)
    if (answer.kind !== 'held') throw new Error(answer.kind)
    return answer.token
  }

  it('needs one statement to acquire a free lock and one to release it', async () => {
    using queries = vi.spyOn(store, 'autocommit')
    using updates = vi.spyOn(store, 'autocommitExecute')
    const mine = request(name)
    await grant(a, mine)
    expect(await a.release(mine)).toBe(true)
    for (const spy of [queries, updates]) expect(spy).toHaveBeenCalledTimes(1)
    expect(await storedHolders(store, name)).toEqual([])
  })

  it("renews only the caller's entry, and preserves the age of every entry", async () => {
    const [one, two] = [request(name), request(name)]
    const times = async () => {
      const { holders = [], waiters = [] } = (await a.show(name)) ?? {}
      return [...holders, ...waiters].map(({ ageMs, leftMs }) =>
        [ageMs, leftMs].map((ms) => Math.round(Number(ms) / 10_000)),
      )
    }
    await grant(a, one)
    await passTime(store, 30_000)
    await b.enqueue(two, join)
    await passTime(store, 10_000)
    expect(await times()).toEqual([
      [4, 2],
      [1, 5],
    ])
    await a.renew(one)
    expect(await times()).toEqual([
      [4, 6],
      [1, 5],
    ])
  })

  it('does not count expired locks against the limit of a list', async () => {
    await grant(a, request('!expired'))
    await passTime(store, TTL_MS + 1)
    await grant(a, request(name))
    expect(await a.list({ limit: 1 })).toMatchObject([{ name }])
  })

  const seeds = kind === 'sqlite' ? 60 : 25
  it(`matches the reference model in ${seeds} random sequences of operations`, async () => {
    for (let seed = SEED; seed < SEED + seeds; seed++) await sequence(seed)
  })

  async function sequence(seed: number): Promise<void> {
    const random = seededRandom(seed)
    const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T
    const own = await lockAhead(store)
    const model = new ModelLock()
    // The model numbers its tokens 1, 2, 3 and so on, but the real tokens differ. Each new real token must be
    // higher than all earlier tokens.
    const tokens = [AHEAD]
    const rank = (token: bigint): bigint => {
      if (token > (tokens.at(-1) as bigint)) tokens.push(token)
      return BigInt(tokens.indexOf(token))
    }
    const kinds = [
      { mode: 'exclusive', limit: 1 },
      { mode: 'shared', limit: 1_000_000_000 },
      { mode: 'semaphore', limit: 2 },
    ] as const
    const holders = ['h1', 'h2', 'h3', 'h4'].map((holder) => ({
      ...request(own, { holder }),
      ...pick(kinds),
    }))
    const done: string[] = []
    for (let step = 0; step < 25; step++) {
      const mine = pick(holders)
      const engine = pick([a, b])
      const wait = random() < 0.6
      const what = pick([
        'enqueue',
        'enqueue',
        'enqueue',
        'release',
        'release',
        'renew',
        'forceRelease',
        'time',
      ] as const)
      done.push(`${what} ${mine.holder} ${mine.mode} ${wait}`)
      const context = `seed ${seed}: ${done.join(', ')}`
      if (what === 'enqueue') {
        const { kind: answered, ...rest } = await engine.enqueue(mine, { wait })
        const token = 'token' in rest ? rank(rest.token) : undefined
        expect({ answered, token }, context).toEqual(model.enqueue(mine, wait))
      }
      if (what === 'release') expect(await engine.release(mine), context).toBe(model.release(mine))
      if (what === 'renew') expect((await engine.renew(mine)) !== undefined, context).toBe(model.renew(mine))
      if (what === 'forceRelease') {
        const info = await engine.forceRelease(own)
        expect(info?.holders.map(({ holder }) => holder) ?? [], context).toEqual(model.forceRelease())
      }
      if (what === 'time') {
        const ms = pick([25_000, 40_000])
        await passTime(store, ms)
        model.passTime(ms)
      }
      const info = await engine.show(own)
      const shown = [...(info?.holders ?? []), ...(info?.waiters ?? [])].map((entry) => ({
        ...entry,
        token: rank(entry.token),
      }))
      const brief = ({ holder, mode, token }: Pick<ModelEntry, 'holder' | 'mode' | 'token'>) =>
        `${holder} ${mode} ${token}`
      expect(shown.map(brief).sort(), context).toEqual(model.running().map(brief).sort())
    }
  }
})
