import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { endLeases } from '#support/leases'
import { freshPool } from '#support/postgres'
import { startFixture } from '#support/process'
import { openSqlite } from '#support/sqlite'
import { postgres, sqlite } from '#support/store-engines'
import { standingClock } from '#support/time/standing-clock'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { writeIdempotencyRecord } from '../../../src/primitives/idempotency/record.ts'
import type { HeldLease } from '../../../src/primitives/lease/held-lease.ts'
import { listLeases } from '../../../src/primitives/lease/list.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../../src/store/store.ts'
import { type KeepLeasesOptions, keepLeases, type LeaseKeeper } from '../../contracts/base/keepers.ts'

const names = Array.from({ length: 8 }, (_, i) => `${i}`)

/** A time to live that never expires during a test. */
const NEVER_MS = 600_000

const openers = {
  postgres: async () => {
    const database = await freshPool()
    return {
      store: postgres(database.pool, { clock: standingClock() }),
      address: database.url,
      close: () => database.drop(),
    }
  },
  sqlite: async () => {
    const folder = tempFolder('keeper')
    const address = folder.file('db.sqlite')
    const store = sqlite({ open: () => openSqlite(address) as never, clock: standingClock() })
    const close = async () => {
      await store.close()
      folder.remove()
    }
    return { store, address, close }
  },
}

describe.each(Object.keys(openers) as (keyof typeof openers)[])('a lease keeper on %s', (name) => {
  let opened: Awaited<ReturnType<(typeof openers)['sqlite']>>
  let store: Store
  let keepers: LeaseKeeper[]
  beforeEach(async () => {
    keepers = []
    opened = await openers[name]()
    store = opened.store
    await migrate(store, migrations)
  })
  afterEach(async () => {
    await Promise.all(keepers.map((keeper) => keeper.stop()))
    await opened.close()
  })
  const keep = (options: Partial<KeepLeasesOptions> = {}, at = store): LeaseKeeper => {
    const keeper = keepLeases(at, { scope: 'zombies', names, ttlMs: 1_500, onGained: () => {}, ...options })
    keepers.push(keeper)
    return keeper
  }
  const holds = (keeper: LeaseKeeper, n: number) =>
    until(() => keeper.held.length === n, {
      what: `${keeper.owner} to hold ${n}, it holds ${keeper.held.length}`,
    })

  /** Wraps the store, so that a test can make transactions fail (`cut`) or delay their replies (`hold`). */
  function faultyStore(): { through: Store; state: { cut: boolean; hold: Promise<void> | undefined } } {
    const state: { cut: boolean; hold: Promise<void> | undefined } = { cut: false, hold: undefined }
    const faulty =
      <Given extends unknown[], Answer>(send: (...given: Given) => Promise<Answer>) =>
      async (...given: Given) => {
        if (state.cut)
          throw new HoldfastError('STORE_UNAVAILABLE', { reason: 'cut off' }, { outcome: 'not-applied' })
        const { hold } = state
        const answer = await send(...given)
        await hold
        return answer
      }
    return {
      through: {
        ...store,
        transaction: faulty(store.transaction),
        autocommit: faulty(store.autocommit),
      } as Store,
      state,
    }
  }

  it('renews its leases while long transactions fill the pool', async () => {
    const lost: string[] = []
    const keeper = keep({ onLost: (held) => void lost.push(held.name) })
    await holds(keeper, 8)
    let open = (): void => {}
    const gate = new Promise<void>((resolve) => {
      open = resolve
    })
    // On SQLite a long transaction would block all writers, so the test only queues short transactions.
    const wait = name === 'postgres' ? () => gate : async () => {}
    const others = Array.from({ length: 40 }, () =>
      store.transaction(
        async (tx) => {
          await tx.query('select 1')
          await wait()
        },
        { application: true, timeoutMs: NEVER_MS },
      ),
    )
    const [first] = keeper.held
    const usableUntilMs = first?.usableUntilMs ?? 0
    await until(() => lost.length > 0 || (first?.usableUntilMs ?? 0) > usableUntilMs + 1_500, {
      what: 'the leases to be renewed beyond their first deadline',
    })
    open()
    await Promise.all(others)
    expect(lost).toEqual([])
  })

  it('rebalances when members join and leave, and no lease has two holders', async () => {
    const holders = new Map<string, string>()
    const twice: string[] = []
    const watch = (who: string): Partial<KeepLeasesOptions> => ({
      ttlMs: NEVER_MS,
      onGained: (held) => {
        if (holders.has(held.name)) twice.push(`${held.name} by ${holders.get(held.name)} and ${who}`)
        holders.set(held.name, who)
      },
      onLost: (held) => void holders.delete(held.name),
    })
    const a = keep(watch('a'))
    await holds(a, 8)
    const b = keep(watch('b'))
    await Promise.all([holds(a, 4), holds(b, 4)])
    const c = keep(watch('c'))
    await until(
      () =>
        [a, b, c]
          .map((k) => k.held.length)
          .sort()
          .join() === '2,3,3',
    )
    await b.stop()
    await Promise.all([holds(a, 4), holds(c, 4)])
    expect(twice).toEqual([])
    const running = (await listLeases(store, { scope: 'zombies' })).filter((lease) => lease.running)
    expect(new Set(running.map((lease) => lease.owner))).toEqual(new Set([a.owner, c.owner]))
  })

  it('the leases of a killed member are taken over when they expire, with higher epochs', async () => {
    const child = startFixture<{ gained?: string; epoch: number }>(
      new URL('./fixtures/holder.ts', import.meta.url),
      {
        args: [opened.address, String(NEVER_MS), ...names],
      },
    )
    await until(() => child.lines.filter((line) => line.gained !== undefined).length === 8)
    const gained: HeldLease[] = []
    const keeper = keep({ ttlMs: NEVER_MS, onGained: (held) => void gained.push(held) })
    await holds(keeper, 4)
    await child.kill()
    const leases = await listLeases(store, { scope: 'zombies' })
    await endLeases(store, { owner: String(leases.find(({ owner }) => owner !== keeper.owner)?.owner) })
    await holds(keeper, 8)
    for (const held of gained) expect(held.epoch).toBe(2n)
  })

  it('keeps renewing a surplus lease until it is drained, and then releases it', async () => {
    let finish = (): void => {}
    const done = new Promise<void>((resolve) => {
      finish = resolve
    })
    const draining: HeldLease[] = []
    const a = keep({
      drainTimeoutMs: 20_000,
      onDrain: (held) => {
        draining.push(held)
        return done
      },
    })
    await holds(a, 8)
    const b = keep()
    await until(() => draining.length === 4)
    await store.clock.sleep(2_000) // longer than the lease
    for (const held of draining) {
      expect(held.isHeld()).toBe(true)
      const work = store.transaction((tx) =>
        writeIdempotencyRecord(tx, { scope: 'e', id: held.name, lease: held }),
      )
      expect(await work).toEqual({ kind: 'first' })
    }
    expect(b.held).toEqual([])
    finish()
    await holds(b, 4)
    for (const held of draining) {
      expect(held.signal.reason).toMatchObject({ code: 'LEASE_LOST', details: { name: held.name } })
      const late = store.transaction((tx) =>
        writeIdempotencyRecord(tx, { scope: 'e', id: `late${held.name}`, lease: held }),
      )
      await expect(late).rejects.toMatchObject({ code: 'STALE_EPOCH' })
    }
  })

  it('stops waiting for onDrain after drainTimeoutMs', async () => {
    const a = keep({ drainTimeoutMs: 50, onDrain: () => new Promise(() => {}) })
    await holds(a, 8)
    const b = keep()
    await holds(b, 4)
    await a.stop({ drainTimeoutMs: 100 })
    await a.done
  })

  it('fires the signals before the leases expire if the store is unreachable', async () => {
    const { through, state } = faultyStore()
    const lost: HeldLease[] = []
    // The assertion below must run within a tenth of ttlMs, so ttlMs is long enough for a busy machine.
    const a = keep({ onLost: (held) => void lost.push(held), ttlMs: 6_000 }, through)
    await holds(a, 8)
    state.cut = true
    await until(() => lost.length === 8)
    expect((await listLeases(store, { scope: 'zombies' })).every((lease) => lease.running)).toBe(true)
    expect(a.held).toEqual([])
    const firstEpochs = lost.map((held) => held.epoch)
    expect(new Set(firstEpochs)).toEqual(new Set([1n]))
    state.cut = false
    await holds(a, 8)
    expect(new Set(a.held.map((held) => held.epoch))).toEqual(new Set([2n]))
  })

  it('ignores a renewal whose reply arrives after the deadline', async () => {
    const { through, state } = faultyStore()
    let release = (): void => {}
    const lost: HeldLease[] = []
    const a = keep({ onLost: (held) => void lost.push(held) }, through)
    await holds(a, 8)
    state.hold = new Promise<void>((resolve) => {
      release = resolve
    })
    await until(() => lost.length === 8, { what: 'the deadline' })
    state.hold = undefined
    release()
    await holds(a, 8)
    expect(new Set(a.held.map((held) => held.epoch))).toEqual(new Set([2n]))
  })

  it('acquires all leases if `share` is false', async () => {
    const a = keep({ share: false })
    await holds(a, 8)
    const b = keep({ share: false })
    await a.stop()
    await holds(b, 8)
  })

  it('releases its leases when it is stopped', async () => {
    const a = keep({})
    await holds(a, 8)
    void a.stop()
    await a.done
    expect((await listLeases(store)).filter((lease) => lease.running)).toEqual([])
    await a.stop()
  })

  it('holds no leases if it was stopped before the start', async () => {
    const a = keep({ autostart: false })
    void a.stop()
    a.start()
    await a.done
    expect((await listLeases(store)).filter((lease) => lease.running)).toEqual([])
  })

  it('logs errors from callbacks and continues', async () => {
    const errors: string[] = []
    const log = { debug() {}, info() {}, warn() {}, error: (message: string) => void errors.push(message) }
    const a = keep({
      log,
      onGained: () => {
        throw new Error('mine')
      },
      onDrain: () => Promise.reject(new Error('mine')),
    })
    await holds(a, 8)
    await a.stop()
    expect(errors.filter((message) => message === 'onGained threw an error')).toHaveLength(8)
    expect(errors.filter((message) => message === 'onDrain threw an error')).toHaveLength(8)
  })
})

it('starts to hold leases as soon as the tables exist', async () => {
  const { store, close } = await openers.sqlite()
  const [gained, warnings]: [string[], unknown[]] = [[], []]
  const log = { ...silentLog, warn: (_: string, fields?: object) => void warnings.push(fields) }
  const onGained = ({ name }: HeldLease) => void gained.push(name)
  const keeper = keepLeases(store, { scope: 's', names: ['n'], log, onGained })
  await until(() => warnings.length > 0)
  expect(warnings[0]).toMatchObject({ err: { code: 'SCHEMA_VERSION_MISMATCH' } })
  await migrate(store, migrations)
  await until(() => gained.length === 1)
  await keeper.stop()
  await close()
})
