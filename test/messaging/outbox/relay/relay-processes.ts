/** Tests with relays in child processes, which are killed, suspended and resumed. */

import { describe, expect, it } from 'vitest'
import { endLeases } from '#support/leases'
import { createOutbox } from '#support/message-engines'
import { type Fixture, startFixture } from '#support/process'
import { isStopped } from '#support/process-killer'
import type { StoreKind } from '#support/stores'
import { until } from '#support/wait'
import { listLeases } from '../../../../src/primitives/lease/list.ts'
import { sql } from '../../../../src/store/sql/sql.ts'
import type { Store } from '../../../../src/store/store.ts'
import { countRows, useStore } from '../stores.ts'

/**
 * A suspended relay must see on its own clock that its leases have expired, so they have to be short.
 * `endLeases` would expire them only in the database.
 */
const SHORT_LEASES = { TTL_MS: '2000' }

const IDLE_TIMEOUT = { PGOPTIONS: '-c idle_in_transaction_session_timeout=2s' }

/** Terminates any session in which the suspended process was renewing its leases. */
const endFrozenKeeper = sql`select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'zombie' and datname = current_database()
  and pid in (select pid from pg_locks where relation = to_regclass('holdfast_lease') and mode in ('RowShareLock', 'RowExclusiveLock'))`

const endAllButParking = sql`select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'zombie' and datname = current_database()
  and pid not in (select pid from pg_locks where relation = to_regclass('holdfast_outbox_parked') and mode = 'RowExclusiveLock')`

/** A relay has up to four batches in flight, and the fixture's batch size is 20. */
const IN_FLIGHT_MAX = 80

interface Scenario {
  readonly start: (
    failpoints?: string,
    env?: Readonly<Record<string, string>>,
  ) => Fixture<{ event: string; owner: string }>
  readonly publish: (count: number) => Promise<void>
  readonly holders: () => Promise<Set<string>>
  readonly drained: () => Promise<unknown>
  readonly audit: () => Promise<{ copies: number }>
  readonly store: () => Store
}

/** Creates a database for each test, and returns functions that work on it. */
function prepare(kind: StoreKind): Scenario {
  let store: Store
  let at: string
  useStore(kind, async (opened) => {
    ;({ store, at } = opened)
    const number =
      kind === 'postgres'
        ? 'bigint generated always as identity primary key'
        : 'integer primary key autoincrement'
    published = 0
    await store.execute(`create table sink (number ${number}, id text, key text, n integer, relay text)`)
  })

  const start: Scenario['start'] = (failpoints = '', env = {}): Fixture<{ event: string; owner: string }> =>
    startFixture(new URL('../fixtures/relay-process.ts', import.meta.url), {
      args: [kind, at],
      env: { HOLDFAST_FAILPOINTS: failpoints, ...env },
    })

  let published = 0
  async function publish(count: number): Promise<void> {
    const outbox = createOutbox(store)
    while (count > 0) {
      const batch = Math.min(25, count)
      await store.transaction(async (tx) => {
        for (let i = 0; i < batch; i++) {
          const n = published++
          await outbox.publish(tx, { topic: 't', key: `k${n % 40}`, payload: { n } })
        }
      })
      count -= batch
    }
  }
  const holders = async (): Promise<Set<string>> => {
    const leases = await listLeases(store, { scope: 'outbox/default' })
    const running = leases.filter((lease) => lease.running)
    return running.length === 16 ? new Set(running.map((lease) => lease.owner)) : new Set()
  }
  const drained = (): Promise<unknown> =>
    until(async () => (await countRows(store, 'outbox')) === 0, {
      what: 'the outbox to be empty',
    })

  /**
   * Asserts that every message has arrived and that first deliveries are in key order. Returns the number of
   * duplicates.
   */
  async function audit(): Promise<{ copies: number }> {
    const rows = await store.query<{ key: string; n: number }>(sql`select key, n from sink order by number`)
    const first = new Map<string, Set<number>>()
    for (const { key, n } of rows) first.set(key, (first.get(key) ?? new Set()).add(Number(n)))
    const arrived = [...first.values()].reduce((sum, numbers) => sum + numbers.size, 0)
    expect(arrived).toBe(published)
    for (const numbers of first.values()) expect([...numbers]).toEqual([...numbers].sort((a, b) => a - b))
    return { copies: rows.length - arrived }
  }
  return { start, publish, holders, drained, audit, store: () => store }
}

export function describeRelaySharing(kind: StoreKind): void {
  describe(`relay processes on ${kind}`, () => {
    const { start, publish, holders, drained, audit, store } = prepare(kind)

    it.each([2, 4])(
      '%i processes share the partitions without duplicating or reordering messages',
      async (count) => {
        const relays = Array.from({ length: count }, () => start())
        await until(async () => (await holders()).size === count, {
          what: 'each relay to hold a partition',
        })
        await publish(1_000)
        await drained()
        expect(await audit()).toEqual({ copies: 0 })
        const [row] = await store().query<{ n: unknown }>('select count(distinct relay) as n from sink')
        expect(Number(row?.n)).toBe(count)
        for (const relay of relays) await relay.kill()
      },
    )
  })
}

export function describeRelayCrashes(kind: StoreKind): void {
  describe(`crashes of relay processes on ${kind}`, () => {
    const { start, publish, holders, drained, audit, store } = prepare(kind)

    it('another process takes over after SIGKILL and keeps the order', async () => {
      const first = start()
      await until(async () => (await holders()).size === 1)
      const publishing = publish(2_000)
      await first.line((line) => line.event === 'stored')
      await first.kill()
      await publishing
      await endLeases(store())
      start()
      await drained()
      await audit()
    })

    const places = [
      'outbox.relay.read',
      'outbox.relay.published',
      'outbox.relay.deleting',
      'outbox.relay.deleted',
    ]
    it.each(places)('a crash at %s loses nothing', async (place) => {
      await publish(300)
      const { exited } = start(`${place}=kill@2`)
      expect((await exited).signal).toBe('SIGKILL')
      await endLeases(store())
      start()
      await drained()
      const { copies } = await audit()
      if (place === 'outbox.relay.published') expect(copies).toBeGreaterThan(0)
      if (place === 'outbox.relay.read') expect(copies).toBeLessThanOrEqual(IN_FLIGHT_MAX)
    })
  })
}

export function describeRelayZombies(kind: StoreKind): void {
  describe(`frozen relay processes on ${kind}`, () => {
    const { start, publish, holders, drained, audit, store } = prepare(kind)

    // On SQLite, a process that is suspended in a transaction keeps the file locked until it is killed.
    if (kind === 'postgres')
      it.each(['outbox.relay.failures.removed', 'outbox.relay.failures.recorded'])(
        'a relay that freezes at %s while parking a message neither blocks the next relay nor leaves a message unsent',
        async (place) => {
          const emptied = () =>
            until(async () => (await createOutbox(store()).stats()).backlog === 0, {
              what: 'an empty backlog',
            })
          await publish(400)
          // IDLE_TIMEOUT is not set, because the parking transaction must set its own timeout. The test
          // terminates the process's other sessions.
          const zombie = start(`${place}=stop@1`, { REFUSE: '1', PGAPPNAME: 'zombie' })
          await until(() => isStopped(zombie.pid), { what: 'the process to freeze' })
          await store().query(endAllButParking)
          await endLeases(store())
          const successor = start()
          await publish(100)
          await emptied()
          await audit()
          zombie.thaw()
          await until(async () => (await holders()).size === 2, { what: 'the thawed process to rejoin' })
          await successor.kill()
          await endLeases(store(), { owner: `relay-${successor.pid}:` })
          await publish(100)
          await emptied()
          expect((await audit()).copies).toBeLessThanOrEqual(IN_FLIGHT_MAX)
          expect(await countRows(store(), 'outbox_key_queue')).toBe(0)
        },
      )

    const freezes =
      kind === 'postgres'
        ? ['outbox.relay.read', 'outbox.relay.published', 'outbox.relay.deleting']
        : // At the other failpoints, the suspended process might keep the SQLite file locked.
          ['outbox.relay.read']
    it.each(freezes)(
      'a process that is suspended at %s until its lease expires repeats only its in-flight messages',
      async (place) => {
        // The process may be suspended during a lease renewal and keep the lease rows locked. IDLE_TIMEOUT
        // normally ends such transactions. At the failpoint `deleting`, however, the message rows must stay
        // locked. In that case, the test terminates only the session that renews the leases.
        const locksStay = place === 'outbox.relay.deleting'
        const zombie = start(`${place}=stop@1`, {
          ...SHORT_LEASES,
          ...(locksStay ? { PGAPPNAME: 'zombie' } : IDLE_TIMEOUT),
        })
        // The first, empty read already reaches `outbox.relay.read`, so the leases may have expired by now.
        await until(async () => (await holders()).size === 1 || isStopped(zombie.pid), {
          what: 'a holder',
          intervalMs: 50,
        })
        const publishing = publish(400)
        await until(() => isStopped(zombie.pid), { what: 'the process to freeze' })
        await publishing
        start()
        await until(
          async () => {
            if (locksStay) await store().query(endFrozenKeeper)
            return (await countRows(store(), 'outbox')) <= IN_FLIGHT_MAX
          },
          { what: 'the successor' },
        )
        await publish(100)
        zombie.thaw()
        await publish(100)
        await drained()
        const { copies } = await audit()
        expect(copies).toBeLessThanOrEqual(IN_FLIGHT_MAX)
      },
    )
  })
}
