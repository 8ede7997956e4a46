/**
 * Tests locks after the server's clock was wrong and has been corrected. The tests simulate this by changing
 * the stored timestamps.
 */

import { randomUUID } from 'node:crypto'
import { redisLocks } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { describe, expect, it } from 'vitest'
import { keepStore } from '#support/go-back'
import { campaign, locksOn } from '#support/on-store'
import { describeWith, redisServer } from '#support/servers'
import { freshStore, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import type { LockEngine } from '../../../src/concurrency/lock/engine.ts'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { aborted } from '../../../src/core/time/abort.ts'
import { acquireLease } from '../../../src/primitives/lease/acquire.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { keepLeases } from '../../contracts/base/keepers.ts'
import { passTime, request } from './stored-lock.ts'

const HOUR_MS = 3_600_000
const NAME = 'election/job'
const ttlMs = 500
const SOON = { deadlineMs: 15_000 }

interface ClockFixture extends AsyncDisposable {
  readonly engine: LockEngine
  /** Changes the stored lock as if it had been written while the clock was an hour ahead. */
  wasAhead(): Promise<unknown>
  /** Makes the last token look as if it had been issued while the clock showed 1970. */
  wasBehind(): Promise<unknown>
  /** Takes a snapshot and returns a function that restores it. */
  keep(): Promise<() => Promise<unknown>>
}

function itRecovers(open: () => Promise<ClockFixture>): void {
  it.each([
    ['tryAcquire', 1],
    ['tryAcquire', 3],
    ['tryAcquireShared', 1],
    ['tryAcquireShared', 3],
  ] as const)(
    '%s succeeds only after the lock requests of %i killed callers have expired',
    async (method, killed) => {
      await using fixture = await open()
      await using locks = locksOn(fixture.engine)
      const beganMs = performance.now()
      for (let i = 0; i < killed; i++) await fixture.engine.enqueue(request(NAME, { ttlMs }), { wait: true })
      await fixture.wasAhead()
      await until(async () => locks[method](NAME), SOON)
      expect(performance.now() - beganMs).toBeGreaterThanOrEqual(ttlMs - 2)
    },
  )

  it('an election replaces a killed leader', async () => {
    await using fixture = await open()
    await using locks = locksOn(fixture.engine)
    await fixture.engine.enqueue(request(NAME, { ttlMs }), { wait: true })
    await fixture.wasAhead()
    await using candidate = campaign(locks, 'job', (term) => aborted(term.signal))
    await until(() => candidate.term, SOON)
  })

  it('a running holder keeps its lock', async () => {
    await using fixture = await open()
    const holder = request(NAME)
    await fixture.engine.enqueue(holder, { wait: true })
    await fixture.wasAhead()
    for (let round = 0; round < 2; round++) {
      expect(await fixture.engine.enqueue(request(NAME), { wait: false })).toEqual({ kind: 'refused' })
      expect(await fixture.engine.renew(holder)).toBeDefined()
    }
  })

  it.each(['free', 'expired'])(
    'correcting a clock that was behind does not push the token into the future (%s)',
    async (state) => {
      await using fixture = await open()
      const first = await nextToken(fixture.engine)
      if (state === 'expired') await fixture.engine.enqueue(request(NAME, { ttlMs: 50 }), { wait: true })
      const drawnAtMs = Date.now()
      await fixture.wasBehind()
      await until(() => Date.now() > drawnAtMs + 2)
      expect((await nextToken(fixture.engine)) - first).toBeLessThan(60_000_000n)
    },
  )

  it('fencing tokens keep increasing, even if the server then loses writes', async () => {
    await using fixture = await open()
    const first = await nextToken(fixture.engine)
    await fixture.wasAhead()
    let last = await nextToken(fixture.engine)
    expect(last).toBeGreaterThan(first + BigInt(HOUR_MS * 1_000))
    const goBack = await fixture.keep()
    for (let i = 0; i < 20; i++) last = await nextToken(fixture.engine)
    const lostAtMs = Date.now()
    await goBack()
    await until(() => Date.now() > lostAtMs + 2)
    expect(await nextToken(fixture.engine)).toBeGreaterThan(last)
  })
}

describe.each(storeKinds)('after the clock of %s was wrong', (kind) => {
  itRecovers(() => storeFixture(kind))

  it('fencing tokens follow the clock again once it has passed the tokens that were issued too high', async () => {
    await using fixture = await storeFixture(kind)
    const first = await nextToken(fixture.engine)
    // Simulate a token that was issued three hours ago, while the clock was an hour ahead.
    await fixture.store.execute(sql`update holdfast_lock set token = token - ${2 * HOUR_MS * 1_000}`)
    await passTime(fixture.store, 3 * HOUR_MS)
    expect((await nextToken(fixture.engine)) - first).toBeLessThan(60_000_000n)
  })

  it('acquireLease takes over from a killed holder, but does not shorten a longer lease', async () => {
    await using fixture = await storeFixture(kind)
    const acquire = (name: string, owner: string, ttlMs: number) =>
      acquireLease(fixture.store, { scope: 's', name, owner, ttlMs })
    await acquire('short', 'killed', ttlMs)
    await acquire('long', 'running', 600_000)
    await fixture.wasAhead()
    expect(await acquire('long', 'next', 400)).toBeUndefined()
    expect(await until(() => acquire('short', 'next', 60_000), SOON)).toMatchObject({ epoch: 2n })
    expect(await acquire('long', 'next', 400)).toBeUndefined()
  })

  it('keepLeases acquires the leases of a killed member, and no longer reserves any for it', async () => {
    await using fixture = await storeFixture(kind)
    const { store } = fixture
    await acquireLease(store, { scope: 's', name: 'a', owner: 'killed', ttlMs })
    await acquireLease(store, { scope: 's/members', name: 'killed', owner: 'killed', ttlMs })
    await fixture.wasAhead()
    await using keeper = keepLeases(store, {
      scope: 's',
      names: ['a', 'b'],
      pollIntervalMs: 50,
      onGained() {},
    })
    await until(() => keeper.held.length === 2, SOON)
  })
})

describeWith(await redisServer(), 'after the clock of Redis was wrong', (url) => {
  itRecovers(async () => {
    const client = new Redis(url)
    const prefix = `${randomUUID()}:`
    const counter = `${prefix}token`
    return {
      engine: redisLocks(client, { prefix }),
      wasAhead: () => client.eval(MOVE_AHEAD, 2, `${prefix}lock:${NAME}`, counter),
      wasBehind: async () => client.set(counter, String(await client.get(counter)).replace(/ \d+$/, ' 0')),
      async keep() {
        const kept = String(await client.get(counter))
        return () => client.set(counter, kept)
      },
      [Symbol.asyncDispose]: async () => client.disconnect(),
    }
  })
})

const MOVE_AHEAD = `
local function add(by) return function(n) return string.format('%.0f', n + by) end end
redis.call('SET', KEYS[2], (string.gsub(redis.call('GET', KEYS[2]), '%d+', add(${HOUR_MS * 1_000}))))
redis.call('PEXPIRE', KEYS[1], redis.call('PTTL', KEYS[1]) + ${HOUR_MS})
if redis.call('TYPE', KEYS[1]).ok ~= 'list' then return end
for i, entry in ipairs(redis.call('LRANGE', KEYS[1], 0, -1)) do
  redis.call('LSET', KEYS[1], i - 1, (string.gsub(entry, '^%d+', add(${HOUR_MS}))))
end`

async function storeFixture(kind: StoreKind) {
  const opened = await freshStore(kind)
  const { store } = opened
  return {
    ...opened,
    engine: storeLocks(store),
    keep: () => keepStore(opened),
    wasBehind: () => store.execute('update holdfast_lock set changed_ms = 0'),
    async wasAhead() {
      await passTime(store, -HOUR_MS)
      await store.execute(sql`update holdfast_lock set token = token + ${HOUR_MS * 1_000}`)
      await store.execute(sql`update holdfast_lease set until_ms = until_ms + ${HOUR_MS}`)
    },
  }
}

async function nextToken(engine: LockEngine): Promise<bigint> {
  await using lock = await locksOn(engine).acquire(NAME)
  return lock.token
}
