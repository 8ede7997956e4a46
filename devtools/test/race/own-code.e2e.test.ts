/**
 * Runs the explorer on Holdfast's own code. Each guarantee must hold in every schedule. Each test then
 * removes the safeguard from the SQL, and the explorer must find and classify the resulting race.
 * @module-tag slow
 */

import { holdfast } from 'holdfast/pg'
import * as v from 'valibot'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { type Alteration, AlteredPool } from '#support/altered-pool'
import { fence, locksOn, readVersioned, updateVersioned } from '#support/on-store'
import { type FreshPool, freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { testMessage } from '../../../src/api/testing/index.ts'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { holdfast as onPg } from '../../../src/integrations/libraries/pg.ts'
import { handleMessage } from '../../../src/messaging/inbox/handle.ts'
import { moveDue } from '../../../src/messaging/outbox/relay/due-work.ts'
import { park, storeRetry } from '../../../src/messaging/outbox/relay/parking.ts'
import type { ReadyRow } from '../../../src/messaging/outbox/relay/relay-statements.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { acquireAll, acquireLease } from '../../../src/primitives/lease/acquire.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { type Sql, sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { AHEAD } from '../../../test/concurrency/lock/stored-lock.ts'
import {
  defineRace,
  explore,
  type RaceAnomaly,
  type RaceDefinition,
  renderReport,
} from '../../src/race/index.ts'

let db: FreshPool
let altered: AlteredPool
beforeAll(async () => {
  db = await freshPool()
  altered = new AlteredPool(db.pool)
  await migrate(postgres(db.pool), migrations)
  await db.pool.query(`
    create table account (id text primary key, balance int not null, version bigint not null);
    create table keyless (like holdfast_idempotency_record);
    create table payment (id serial primary key, message text not null);
    create table resource (id int primary key, token bigint not null)`)
})
afterAll(() => db.drop())

/** The lease and the lock start as released rows, so that the tasks compete for an existing row. */
const SETUP = `delete from account; delete from payment; delete from keyless; delete from resource; delete from holdfast_lease;
  delete from holdfast_idempotency_record; delete from holdfast_fence; delete from holdfast_lock; delete from holdfast_outbox;
  delete from holdfast_outbox_later; delete from holdfast_outbox_parked; delete from holdfast_outbox_key_queue;
  insert into account values ('a', 100, 1); insert into resource values (1, 0);
  insert into holdfast_lease (scope, name, owner, epoch, until_ms) values ('s', 'job', 'before', 1, 0), ('s', 'other', 'before', 1, 0);
  insert into holdfast_lock (name, token, entries, changed_ms) values ('job', ${AHEAD}, '[]', 9000000000000),
    ('held', ${AHEAD}, '[{"holder": "cam", "mode": "exclusive", "limit": 1, "leftMs": 60000, "ageMs": 0, "behind": 0}]', 9000000000000);
  insert into holdfast_outbox (name, partition_no, sequence, published_at_ms, message_id, topic, message_key, payload)
    overriding system value values ('o', 0, 1, 0, 'm1', 'paid', 'k', '{}');
  insert into holdfast_outbox_parked values ('o', 0, 0, 'key/k', 1, 0, 'm0', 'paid', 'k', '{}', null, null);
  insert into holdfast_outbox_key_queue values ('key/k', 'o', 0, 0);
  insert into holdfast_outbox_later (name, partition_no, due_at_ms, message_id, topic, message_key, payload)
    values ('o', 0, 0, 'm2', 'paid', 'k', '{}')`

const AT = { name: 'o', partition: 0 }
const READY = {
  sequence: 1,
  partition_no: 0,
  published_at_ms: 0,
  message_id: 'm1',
  message_key: 'k',
} as ReadyRow
const PARKED = { ...READY, sequence: 0, message_id: 'm0', key_queue: 'key/k', attempts: 1 }

beforeAll(async () => {
  const store = postgres(db.pool)
  const [run] = await store.read(sql`select ${store.dialect.serverRun} as server_run`)
  for (const row of [READY, PARKED]) Object.assign(row, run)
})

interface Guarantee {
  readonly tasks: (store: Store) => RaceDefinition['tasks']
  readonly invariant?: RaceDefinition['invariant']
  /** The change to the SQL that removes the safeguard. */
  readonly without: Alteration
  readonly breaks: RaceAnomaly
  readonly stopsClock?: boolean
}

/** Returns a pool whose statements always read the time that `SETUP` stores in `changed_ms`. */
function withStoppedClock(pool: FreshPool['pool']): FreshPool['pool'] {
  const stopped = new AlteredPool(pool)
  stopped.use({ find: /clock_timestamp\(\)/g, put: 'to_timestamp(9000000000)' })
  return stopped.pool
}

/** Returns an invariant that holds if the query returns exactly one row. */
const hasOneRow = (text: string) => async (on: { query(text: string): Promise<{ rows: unknown[] }> }) =>
  (await on.query(text)).rows.length === 1

/** Skips the cleanup of expired heartbeats. These leases have none, so that statement would only add schedules. */
const skipHeartbeats = (store: Store) => vi.spyOn(store, 'autocommit').mockResolvedValue([])

const FOR_UPDATE = { find: / for (?:no key )?update( skip locked)?( \/\* replan \*\/)?$/, put: '' }

const guarantees: Record<string, Guarantee> = {
  'a row lock holds a row until COMMIT': {
    tasks: (store) => {
      const add = (by: number) => () =>
        store.transaction(async (tx) => {
          const [row] = await tx.lockRows('account', { id: 'a' })
          await tx.execute(sql`update account set balance = ${Number(row?.balance) + by} where id = ${'a'}`)
        })
      return { alice: add(10), bob: add(20) }
    },
    without: FOR_UPDATE,
    breaks: 'lost update',
  },
  'a versioned update loses nothing': {
    tasks: (store) => {
      const add = (by: number) => async () => {
        const read = await store.transaction((tx) => readVersioned(tx, 'account', { id: 'a' }))
        if (read === undefined) throw new Error('no account')
        const balance = Number(read.row.balance) + by
        await store.transaction((tx) =>
          updateVersioned(tx, 'account', { id: 'a' }, read.version, { balance }),
        )
      }
      return { alice: add(10), bob: add(20) }
    },
    // Keep the parameter in the statement. Otherwise PostgreSQL could not determine its type.
    without: { find: /(update "account"\s.*) and "version" = (\$\d+::text::numeric)/s, put: '$1 and $2 > 0' },
    breaks: 'lost update',
  },
  'a message that is delivered twice is handled once': {
    tasks: (store) => {
      const message = testMessage({ id: 'm1', topic: 'paid', payload: {} })
      const pay = sql`insert into payment (message) values (${'m1'})`
      const handle = async () => {
        await store.transaction((tx) =>
          handleMessage(tx, message, () => tx.execute(pay), {
            group: 'ledger',
            maxPayloadBytes: 100,
            retentionMs: 60_000,
          }),
        )
      }
      return { first: handle, second: handle }
    },
    // Replaces the unique key with a check before the insert.
    without: {
      find: /^insert into "holdfast_idempotency_record" (.*) on conflict \(.*\) do nothing$/s,
      put: 'insert into keyless $1 and not exists (select from keyless where id = $$2)',
    },
    breaks: 'check-then-insert',
  },
  'a fence rejects a lower token after it has accepted a higher token': {
    tasks: (store) => {
      const write = (token: bigint, holder: string) => () =>
        store.transaction(async (tx) => {
          await fence(tx, { resource: 'r', token, holder })
          await tx.execute(sql`update resource set token = ${token} where id = 1`)
        })
      return { stale: write(1n, 'a'), current: write(2n, 'b') }
    },
    invariant: hasOneRow('select from resource where token = 2'),
    without: { find: /(insert into "holdfast_fence" [\s\S]*)\s+where [\s\S]*$/, put: '$1' },
    breaks: 'invariant violated',
  },
  'only one of two owners acquires an expired lease': {
    tasks: (store) => {
      skipHeartbeats(store)
      const ask = (owner: string) => async () =>
        (await acquireLease(store, { scope: 's', name: 'job', owner, ttlMs: 60_000 })) !== undefined
      return { ann: ask('ann'), ben: ask('ben') }
    },
    without: FOR_UPDATE,
    breaks: 'lost update',
  },
  'a partition of the outbox goes to one relay': {
    tasks: (store) => {
      skipHeartbeats(store)
      const claim = (owner: string) => async () => {
        const ask = { scope: 's', names: ['job', 'other'], owner, ttlMs: 60_000, timeoutMs: 60_000 }
        return (await acquireAll(store, { ...ask, skipLocked: true })).map(({ name }) => name)
      }
      return { ann: claim('ann'), ben: claim('ben') }
    },
    without: FOR_UPDATE,
    breaks: 'lost update',
  },
  'a delayed message is made ready once': {
    tasks: (store) => {
      const move = async () => void (await moveDue(store, AT))
      return { ann: move, ben: move }
    },
    without: FOR_UPDATE,
    breaks: 'check-then-delete',
  },
  'a refusal by the broker is counted once': {
    tasks: (store) => {
      const failure = {
        row: PARKED,
        error: new Error('refused'),
        fate: 'wait',
        attempts: 2,
        delayMs: 10,
      } as const
      const record = async () =>
        (await storeRetry(store, AT, { keyQueues: ['key/k'], stored: [], failures: [failure] })).length
      return { before: record, successor: record }
    },
    without: FOR_UPDATE,
    breaks: 'lost update',
  },
  'a newly parked message keeps its key queue row although a concurrent retry empties the key queue': {
    tasks: (store) => ({
      park: () => park(store, AT, { failures: [], behind: [READY] }),
      retry: () => storeRetry(store, AT, { keyQueues: ['key/k'], stored: [PARKED], failures: [] }),
    }),
    invariant: hasOneRow(
      'select from holdfast_outbox_parked join holdfast_outbox_key_queue using (key_queue)',
    ),
    without: FOR_UPDATE,
    breaks: 'write skew',
  },
  'only one of two owners acquires a lock': {
    // Stop the clock, because `token`, `behind` and `leftMs` depend on the time between the two requests. That time is
    // often equal in two runs, so the explorer cannot reliably learn that these values vary.
    stopsClock: true,
    tasks: (store) => {
      // Create a new `locksOn` instance in each run. An instance numbers its lock holders and stores that number in
      // the row, so a reused instance would write different rows in each run.
      const ask = (owner: string) => async () =>
        (await locksOn(store, { owner }).tryAcquire('job', { ttlMs: 60_000 })) !== undefined
      return { ann: ask('ann'), ben: ask('ben') }
    },
    invariant: hasOneRow(`select from holdfast_lock where name = 'job' and jsonb_array_length(entries) = 1
      and token - (entries -> 0 ->> 'behind')::bigint = ${AHEAD + 1n}`),
    without: {
      find: /(insert into "holdfast_lock"[\s\S]*where) not exists [\s\S]*?(\s+on conflict[\s\S]*)where l\.entries = '\[\]'/,
      put: '$1 true$2',
    },
    breaks: 'invariant violated',
  },
  'releasing a lock does not remove a waiter that joins concurrently': {
    tasks: (store) => ({
      cam: () => storeLocks(store).release({ name: 'held', holder: 'cam' }),
      dan: async () =>
        (
          await storeLocks(store).enqueue(
            { name: 'held', holder: 'dan', mode: 'exclusive', limit: 1, ttlMs: 60_000 },
            { wait: true },
          )
        ).kind,
    }),
    invariant: hasOneRow(
      `select from holdfast_lock where name = 'held' and entries @> '[{"holder": "dan"}]'`,
    ),
    without: { find: /(update "holdfast_lock"\s[\s\S]*) and entries -> 1 is null/, put: '$1' },
    breaks: 'invariant violated',
  },
}

describe.each(Object.entries(guarantees))('%s', (name, { tasks, invariant, without, breaks, stopsClock }) => {
  const runSearch = (pool: FreshPool['pool']) =>
    explore(
      defineRace(name, {
        store: db.pool,
        setup: (on) => on.query(SETUP),
        tasks: tasks(postgres(stopsClock ? withStoppedClock(pool) : pool)),
        ...(invariant && { invariant }),
      }),
      // On a busy machine, the default timeout could end the search before it is exhaustive.
      { schedules: 1_000, seconds: 200, remedies: false },
    )

  it('holds in every schedule', async () => {
    const report = await runSearch(db.pool)
    expect(report.finding && renderReport(report)).toBeUndefined()
    expect(report.coverage.exhaustive, renderReport(report)).toBe(true)
  })

  it('breaks without its safeguard, and the explorer finds the race', async () => {
    altered.use(without)
    const { finding } = await runSearch(altered.pool)
    expect(altered.count, `statements that match ${without.find}`).toBeGreaterThan(0)
    expect(finding?.anomaly).toBe(breaks)
  })
})

it('finds no race if an insert that is sent together with its BEGIN fails on a duplicate key', async () => {
  const store = postgres(db.pool)
  const open = () =>
    store.transaction(async (tx) => void (await tx.execute(sql`insert into account values (${'b'}, 0, 1)`)))
  const report = await explore(
    defineRace('open', { store: db.pool, setup: (on) => on.query(SETUP), tasks: { ann: open, ben: open } }),
  )
  expect(report.finding?.explanation).toBeUndefined()
  expect(report.coverage.exhaustive).toBe(true)
})

it('finds no race if a task commits without awaiting `publish`, so that the COMMIT has to wait for it', async () => {
  const topic = onPg(db.pool, { schema: 'public' }).topic('t', { events: { e: v.number() }, key: () => 'k' })
  async function publish(): Promise<void> {
    const client = await db.pool.connect()
    await client.query('begin')
    void topic.publish(client, 'e', 1, { id: 'm' })
    await client.query('commit').finally(() => client.release())
  }
  const invariant = hasOneRow("select from holdfast_outbox where topic = 't' having count(*) = 2")
  const tasks = { ann: publish, ben: publish }
  const report = await explore(
    defineRace('publish', { store: db.pool, setup: (on) => on.query(SETUP), tasks, invariant }),
    { remedies: false },
  )
  expect(report.finding && renderReport(report)).toBeUndefined()
  expect(report.coverage.exhaustive).toBe(true)
})

it('restores the tables in the schema holdfast between schedules', async () => {
  await using own = await freshPool()
  const hf = holdfast(own.pool)
  await hf.migrate()
  const paid = hf.topic('paid', { events: { paid: v.string() }, key: (id) => id })
  // If the idempotency key survived the first schedule, the callback would never run again.
  let runs = 0
  const pay = () =>
    hf.once({ scope: 'ann', idempotencyKey: 'k' }, async (tx) => {
      runs += 1
      await paid.publish(tx, 'paid', 'a')
    })
  const invariant = hasOneRow('select from holdfast.holdfast_outbox')
  const definition = defineRace('once', {
    store: own.pool,
    tasks: { ann: pay, ben: pay },
    invariant,
  })
  const report = await explore(definition, { remedies: false })
  expect(report.finding && renderReport(report)).toBeUndefined()
  expect([report.coverage.exhaustive, runs > 1]).toEqual([true, true])
  await hf.close()
})

it.each([1, 2])(
  'can search tasks that send `urgent` statements while their transactions fill a pool of size %i',
  async (max) => {
    const small = await freshPool({ max })
    onTestFinished(() => small.drop())
    await small.pool.query('create table counter (id int primary key, n int)')
    const store = postgres(small.pool)
    const urgently = (statement: Sql) => store.autocommit<{ n: number }>(statement, { urgent: true })
    function runSearch(add: () => Promise<unknown>) {
      const task = () => store.transaction(async () => void (await add()))
      const definition = defineRace('urgent', {
        store: small.pool,
        setup: (on) => on.query('delete from counter; insert into counter values (1, 0)'),
        tasks: { ann: task, ben: task },
        invariant: hasOneRow('select from counter where n = 2'),
      })
      return explore(definition, { schedules: 60, remedies: false })
    }
    const atomic = await runSearch(() => urgently(sql`update counter set n = n + 1`))
    expect(atomic.finding && renderReport(atomic)).toBeUndefined()
    const { finding } = await runSearch(async () => {
      const [row] = await urgently(sql`select n from counter`)
      await urgently(sql`update counter set n = ${Number(row?.n) + 1}`)
    })
    // With a single connection, the transactions run one after the other, so they cannot race.
    expect(finding?.anomaly).toBe(max === 1 ? undefined : 'lost update')
  },
)
