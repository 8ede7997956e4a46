/** A zombie is a process that was paused until its lease expired, and then acts as if it still held it. */

import { describe, expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { fence } from '#support/on-store'
import { freshPool } from '#support/postgres'
import { startFixture } from '#support/process'
import { isStopped } from '#support/process-killer'
import { openSqlite } from '#support/sqlite'
import { postgres, sqlite } from '#support/store-engines'
import { until } from '#support/wait'
import { migrations } from '../../../src/migrations/index.ts'
import { writeIdempotencyRecord } from '../../../src/primitives/idempotency/record.ts'
import { acquireLease } from '../../../src/primitives/lease/acquire.ts'
import type { Lease } from '../../../src/primitives/lease/lease.ts'
import { listLeases } from '../../../src/primitives/lease/list.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'

/** A line of output from fixtures/holder.ts. */
interface Line {
  readonly gained?: string
  readonly lost?: string
  readonly epoch?: number
  readonly looked?: boolean
  readonly isHeld?: boolean
  readonly aborted?: boolean
  readonly wrote?: boolean
  readonly recorded?: string
  readonly refused?: string
  readonly job?: string
  readonly inside?: boolean
  readonly committed?: boolean
}

const TTL_MS = 1_000

const stores: Record<string, () => Promise<{ store: Store; address: string }>> = {
  postgres: async () => {
    const database = await freshPool()
    onTestFinished(() => database.drop())
    return { store: postgres(database.pool), address: database.url }
  },
  sqlite: async () => {
    const folder = tempFolder('zombie')
    const address = folder.file('db.sqlite')
    const store = sqlite({ open: () => openSqlite(address) as never, busyTimeoutMs: 300 })
    onTestFinished(async () => {
      await store.close()
      folder.remove()
    })
    return { store, address }
  },
}

async function open(name: string) {
  const { store, address } = await (stores[name] as (typeof stores)[string])()
  await migrate(store, migrations)
  await store.execute('create table written (epoch bigint not null)')
  const written = async () =>
    (
      await store.transaction(
        (tx) => tx.query<{ epoch: unknown }>('select epoch from written order by epoch'),
        {
          readOnly: true,
        },
      )
    ).map((row) => Number(row.epoch))
  const start = async () => {
    const child = startFixture<Line>(new URL('./fixtures/holder.ts', import.meta.url), {
      args: [address, String(TTL_MS), 'n'],
    })
    await child.line((line) => line.gained === 'n')
    return child
  }
  const stopped = (child: Awaited<ReturnType<typeof start>>) =>
    until(() => isStopped(child.pid), { what: 'the holder to pause' })
  /** Pauses the process immediately, even inside a transaction. */
  const freeze = async (child: Awaited<ReturnType<typeof start>>) => {
    child.freeze()
    await stopped(child)
  }
  /** Pauses the process between transactions, when it holds no database locks. */
  const stop = async (child: Awaited<ReturnType<typeof start>>) => {
    child.send('stop')
    await stopped(child)
  }
  const takeOver = () =>
    until(() => acquireLease(store, { scope: 'zombies', name: 'n', owner: 'successor', ttlMs: 60_000 }), {
      what: 'the takeover',
    })
  const ended = () =>
    until(async () => (await listLeases(store, { scope: 'zombies' })).every((lease) => !lease.running), {
      what: 'the lease to end',
    })
  const present = (lease: Lease) =>
    store.transaction((tx) => fence(tx, { resource: 'account', token: lease.epoch, holder: lease.owner }))
  return { store, written, start, freeze, stop, takeOver, ended, present }
}

describe.each(Object.keys(stores))('a paused process that has lost its lease (a zombie), on %s', (name) => {
  it('a zombie sees that its lease is lost as soon as it resumes', async () => {
    const { start, stop, takeOver } = await open(name)
    const zombie = await start()
    await stop(zombie)
    const successor = await takeOver()
    expect(successor.epoch).toBe(2n)
    zombie.send('look')
    zombie.thaw()
    const answer = await zombie.line((line) => line.looked === true)
    expect(answer).toMatchObject({ isHeld: false, aborted: true })
    await zombie.line((line) => line.lost === 'n' && line.epoch === 1)
  })

  it('a fence accepts a zombie only until the next holder has presented its token', async () => {
    const { start, stop, takeOver, present, written } = await open(name)
    const zombie = await start()
    await stop(zombie)
    const successor = await takeOver()
    // The former holder ignores its abort signal and writes. The fence accepts the write, because it has not
    // seen the new holder's token yet.
    zombie.send('write')
    zombie.thaw()
    await zombie.line((line) => line.wrote === true)
    expect(await written()).toEqual([1])

    await present(successor)
    zombie.send('write')
    await zombie.line((line) => line.refused === 'STALE_FENCE')
    expect(await written()).toEqual([1])
  })

  it('writeIdempotencyRecord rejects a zombie as soon as another process has acquired its lease', async () => {
    const { store, start, stop, takeOver } = await open(name)
    const zombie = await start()
    await stop(zombie)
    const lease = await takeOver()
    zombie.send('effect')
    zombie.thaw()
    await zombie.line((line) => line.refused === 'STALE_EPOCH')
    expect(
      await store.transaction((tx) => writeIdempotencyRecord(tx, { scope: 'e', id: 'x', lease })),
    ).toEqual({
      kind: 'first',
    })
  })
})

it('on PostgreSQL, nobody can acquire the lease of a holder that is paused in a transaction until its session ends', async () => {
  const { store, start, freeze, takeOver, ended, written } = await open('postgres')
  const zombie = await start()
  zombie.send('inside')
  await zombie.line((line) => line.inside === true)
  await freeze(zombie)
  await ended()
  const early = acquireLease(store, {
    scope: 'zombies',
    name: 'n',
    owner: 'b',
    ttlMs: 60_000,
    timeoutMs: 300,
  })
  await expect(early).rejects.toMatchObject({ code: 'TRANSACTION_TIMEOUT', outcome: 'not-applied' })

  // The idle timeout would also end the session, but at a time that the test cannot control. See
  // idle-limit.db.test.ts.
  await store.query(
    "select pg_terminate_backend(pid) from pg_stat_activity where datname = current_database() and state = 'idle in transaction'",
  )
  expect((await takeOver()).epoch).toBe(2n)
  zombie.send('go on')
  zombie.thaw()
  await zombie.line((line) => line.refused !== undefined && line.job === 'inside')
  expect(await written()).toEqual([])
  expect(await store.query(sql`select id from ${store.table('idempotency_record')}`)).toEqual([])
})

it('on PostgreSQL, a paused holder that resumes its transaction commits before the next holder gets the lease', async () => {
  const { store, start, freeze, takeOver, ended, written } = await open('postgres')
  const slow = await start()
  slow.send('inside')
  await slow.line((line) => line.inside === true)
  await freeze(slow)
  await ended()
  const successor = takeOver()
  await until(
    async () =>
      (
        await store.query(
          "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock' and query like '%for update'",
        )
      ).length,
    { what: 'the successor to wait for the lease row' },
  )
  slow.send('go on')
  slow.thaw()
  await slow.line((line) => line.committed === true)
  expect((await successor).epoch).toBe(2n)
  expect(await written()).toEqual([1])
})

it('on SQLite, a holder paused in a transaction blocks all writers until it is killed', async () => {
  const { store, start, freeze, takeOver, written } = await open('sqlite')
  const zombie = await start()
  zombie.send('inside')
  await zombie.line((line) => line.inside === true)
  await freeze(zombie)
  const blocked = store.transaction((tx) => tx.execute('insert into written (epoch) values (7)'), {
    retry: { maxAttempts: 1 },
  })
  await expect(blocked).rejects.toMatchObject({ code: 'STORE_BUSY', outcome: 'not-applied' })
  expect(await written()).toEqual([]) // reads still work
  await zombie.kill()
  expect((await takeOver()).epoch).toBe(2n)
  expect(await written()).toEqual([])
})
