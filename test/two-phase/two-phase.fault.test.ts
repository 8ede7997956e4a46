import pg from 'pg'
import { afterEach, describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { createOutbox } from '#support/message-engines'
import { hfOn, startRecovery, twoPhaseOn } from '#support/on-store'
import { freshDatabase, freshPool } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { postgres, sqlite } from '#support/store-engines'
import { until } from '#support/wait'
import { createCleanup } from '../../src/admin/cleanup.ts'
import { failpoints } from '../../src/api/testing/index.ts'
import { createTwoPhase } from '../../src/api/two-phase.ts'
import { migrations } from '../../src/migrations/index.ts'
import { createParticipant } from '../../src/participant/participant.ts'
import { migrate } from '../../src/store/migrations/migration-runner.ts'
import { sql } from '../../src/store/sql/sql.ts'
import { commitDecision } from '../../src/two-phase/decision-log.ts'
import { move, moved, NOTHING, openWorld, places, useWorld, type World } from './world.ts'

afterEach(() => failpoints.reset())

const BEFORE_THE_DECISION = [
  'two-phase.begun',
  'two-phase.worked',
  'two-phase.preparing',
  'store.prepare.before',
  'two-phase.prepared',
  'two-phase.deciding',
]

describe.each(places)('two-phase commit (decision log: %s)', (place) => {
  let world: World
  useWorld(place, (opened) => {
    world = opened
  })

  it('commits in both databases or in neither', async () => {
    await using twoPhase = world.coordinator()
    expect(await move(twoPhase, world, 'a')).toBe('a')
    expect(await world.audit()).toEqual(moved('a'))

    const failing = twoPhase.run([world.payments, world.orders], async ([p, o]) => {
      await p.execute(sql`insert into moved (id) values ('b')`)
      await o.execute(sql`insert into moved (id) values ('b')`)
      throw new Error('changed my mind')
    })
    await expect(failing).rejects.toThrow('changed my mind')
    await expect(move(twoPhase, world, 'a')).rejects.toMatchObject({ code: 'CONSTRAINT_VIOLATED' })
    expect(await world.audit()).toEqual(moved('a'))
    await twoPhase.close()
    expect(await twoPhase.decisions({ finished: true })).toMatchObject([
      { decision: 'commit', finishedAtMs: expect.any(Number) },
    ])
  })

  it('rolls back all participants if one cannot prepare', async () => {
    await using twoPhase = world.coordinator()
    await world.payments.execute('create table parent (id int primary key)')
    await world.payments.execute(
      'create table child (id int, parent int references parent (id) deferrable initially deferred)',
    )
    const failing = twoPhase.run([world.orders, world.payments], async ([o, p]) => {
      await o.execute(sql`insert into moved (id) values ('a')`)
      await p.execute('insert into child values (1, 7)')
    })
    await expect(failing).rejects.toMatchObject({
      code: 'CONSTRAINT_VIOLATED',
      details: { kind: 'foreign-key' },
    })
    expect(await world.audit()).toEqual(NOTHING)
  })

  it('commits nothing if the work catches the error of a statement', async () => {
    await using twoPhase = world.coordinator()
    await world.payments.execute(sql`insert into moved (id) values ('taken')`)
    const failing = twoPhase.run([world.orders, world.payments], async ([o, p]) => {
      await o.execute(sql`insert into moved (id) values ('a')`)
      await p.execute(sql`insert into moved (id) values ('taken')`).catch(() => {})
    })
    await expect(failing).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED', outcome: 'not-applied' })
    expect(await world.audit()).toEqual({ orders: [], payments: ['taken'], prepared: [] })
  })

  it('leaves no prepared transaction in an unused store', async () => {
    await using twoPhase = world.coordinator()
    await twoPhase.run([world.orders, world.payments], async ([o]) => {
      await o.execute(sql`insert into moved (id) values ('a')`)
    })
    await twoPhase.run([world.orders, world.payments], async () => {})
    expect(await world.audit()).toEqual({ orders: ['a'], payments: [], prepared: [] })
  })

  it('retries after a serialization failure', async () => {
    await using twoPhase = world.coordinator()
    await world.payments.execute('create table counter (n int)')
    await world.payments.execute('insert into counter values (0)')
    let runs = 0
    await twoPhase.run(
      [world.orders, world.payments],
      async ([o, p]) => {
        runs += 1
        await p.query('select n from counter')
        if (runs === 1) await world.payments.execute('update counter set n = n + 10')
        await p.execute('update counter set n = n + 1')
        await o.execute(sql`insert into moved (id) values (${`run ${runs}`})`)
      },
      { isolation: 'repeatable-read' },
    )
    expect(runs).toBe(2)
    expect((await world.audit()).orders).toEqual(['run 2'])
    expect(await world.payments.query('select n from counter')).toEqual([{ n: 11 }])
  })

  it('runs 60 concurrent transactions on pools of 20 connections', async () => {
    await using twoPhase = world.coordinator()
    const ids = Array.from({ length: 60 }, (_, i) => `m${String(i).padStart(2, '0')}`)
    await Promise.all(ids.map((id) => move(twoPhase, world, id)))
    expect(await world.audit()).toEqual(moved(...ids))
  })

  it('saves outbox messages and runs afterCommit hooks only if the transaction commits', async () => {
    await migrate(world.orders, migrations)
    await using twoPhase = world.coordinator()
    const outbox = createOutbox(world.orders)
    let hooks = 0
    const publishing = (fail: boolean) =>
      twoPhase.run([world.orders, world.payments], async ([o, p]) => {
        await outbox.publish(o, { topic: 't', key: 'k', payload: 1 })
        for (const tx of [o, p]) tx.afterCommit(() => void hooks++)
        await p.execute(sql`insert into moved (id) values ('a')`)
        if (fail) throw new Error('no')
      })
    await expect(publishing(true)).rejects.toThrow('no')
    expect(hooks).toBe(0)
    await publishing(false)
    expect(hooks).toBe(2)
    expect(await world.orders.query('select topic from holdfast_outbox')).toEqual([{ topic: 't' }])
  })

  it('an abort before the decision leaves nothing behind', async () => {
    await using twoPhase = world.coordinator()
    const stop = new AbortController()
    const running = twoPhase.run(
      [world.orders, world.payments],
      async ([o, p]) => {
        await o.execute(sql`insert into moved (id) values ('a')`)
        await p.execute(sql`insert into moved (id) values ('a')`)
        stop.abort(new Error('stop'))
      },
      { signal: stop.signal },
    )
    await expect(running).rejects.toThrow('stop')
    expect(await world.audit()).toEqual(NOTHING)
  })

  it('rolls back and releases all connections after a timeout', async () => {
    await using twoPhase = world.coordinator()
    for (let i = 0; i < 12; i++) {
      const running = twoPhase.run(
        [world.orders, world.payments],
        async ([o, p]) => {
          await o.execute(sql`insert into moved (id) values ('a')`)
          await p.execute(sql`insert into moved (id) values ('a')`)
          await new Promise(() => {})
        },
        { timeoutMs: 60 },
      )
      await expect(running).rejects.toMatchObject({ code: 'TRANSACTION_TIMEOUT', outcome: 'not-applied' })
    }
    expect(await world.audit()).toEqual(NOTHING)
    await move(twoPhase, world, 'b')
    expect(await world.audit()).toEqual(moved('b'))
  })

  it('rolls back both databases after an error at any failpoint before the decision', async () => {
    await using twoPhase = world.coordinator()
    for (const point of BEFORE_THE_DECISION) {
      failpoints.arm(point, 'throw', { times: 1 })
      await expect(move(twoPhase, world, 'a'), point).rejects.toThrow()
      expect(await world.audit(), point).toEqual(NOTHING)
    }
    await move(twoPhase, world, 'b')
    expect(await world.audit()).toEqual(moved('b'))
  })

  it('leaves nothing to recover after a successful transaction', async () => {
    await using twoPhase = world.coordinator()
    await move(twoPhase, world, 'a')
    const nothing = { committed: 0, rolledBack: 0, waiting: 0, pending: [], unreachable: [], lost: [] }
    expect(await twoPhase.recover({ inDoubtTimeoutMs: 0 })).toEqual(nothing)
    expect(await world.audit()).toEqual(moved('a'))
  })

  it('commits a remaining branch through background recovery', async () => {
    await using twoPhase = world.coordinator()
    failpoints.arm('two-phase.committing', 'throw', { times: 1 })
    await move(twoPhase, world, 'a')
    expect((await world.audit()).prepared).toHaveLength(1)
    expect(await twoPhase.decisions()).toMatchObject([{ decision: 'commit' }])
    await using recovery = startRecovery(twoPhase, { intervalMs: 20 })
    await until(async () => (await twoPhase.decisions()).length === 0)
    expect(await world.audit()).toEqual(moved('a'))
    await recovery.stop()
    expect((await twoPhase.recover()).pending).toEqual([])
    await recovery.done
  })
})

describe('foreign prepared transactions', () => {
  it('prepared transactions of another log or of the application are never touched', async () => {
    await using world = await openWorld('apart')
    await using twoPhase = world.coordinator()
    failpoints.arm('two-phase.committing', 'throw', { times: 2 })
    await move(twoPhase, world, 'ours')
    failpoints.reset()
    const [gid] = (await world.audit()).prepared
    const other = (gid as string).replace(/^holdfast:[0-9a-f]{16}/, 'holdfast:0123456789abcdef')
    const foreign = [other, 'holdfast:something else', 'app-17']
    const client = new pg.Client({ connectionString: world.at.payments })
    await client.connect()
    for (const name of foreign) {
      await client.query(
        `begin; insert into moved values ('${name.slice(-20)}'); prepare transaction '${name}'`,
      )
    }
    try {
      expect(await twoPhase.recover({ inDoubtTimeoutMs: 0 })).toMatchObject({
        committed: 2,
        rolledBack: 0,
        pending: [],
      })
      const { orders, prepared } = await world.audit()
      expect(orders).toEqual(['ours'])
      expect(prepared.sort()).toEqual([...foreign].sort())
    } finally {
      for (const name of foreign) await client.query(`rollback prepared '${name}'`)
      await client.end()
    }
  })

  it('recovery ignores the transactions of another log in the same database', async () => {
    await using world = await openWorld('orders')
    const one = world.coordinator({ name: 'one' })
    const two = world.coordinator({ name: 'two' })
    failpoints.arm('two-phase.committing', 'throw', { times: 1 })
    await move(one, world, 'a')
    expect(await two.recover({ inDoubtTimeoutMs: 0 })).toMatchObject({ committed: 0, rolledBack: 0 })
    expect((await world.audit()).prepared).toHaveLength(1)
    expect(await one.recover({ inDoubtTimeoutMs: 0 })).toMatchObject({ committed: 1 })
    expect(await world.audit()).toEqual(moved('a'))
  })
})

it('keeps a commit decision for the retentionMs of the coordinator that made it, even if another coordinator prunes', async () => {
  await using world = await openWorld('orders')
  await using patient = world.coordinator({ retentionMs: 86_400_000 })
  await move(patient, world, 'a')
  await expect.poll(() => patient.decisions({ finished: true })).toHaveLength(1)
  for (const [agedMs, left] of [
    [80_000_000, 1],
    [7_000_000, 0],
  ] as const) {
    await world.log.execute(sql`update holdfast_two_phase set begun_at_ms = begun_at_ms - ${agedMs}`)
    for (const store of [world.orders, world.payments])
      await store.execute(sql`update holdfast_two_phase_receipt set begun_at_ms = begun_at_ms - ${agedMs}`)
    await world.coordinator().recover()
    expect(await patient.decisions({ finished: true })).toHaveLength(left)
  }
})

it('prunes an abort decision only after a week', async () => {
  await using world = await openWorld('orders')
  const armed = failpoints.arm('two-phase.prepared', 'pause', { times: 1 })
  const moving = move(world.coordinator(), world, 'a').catch((error: { code: string }) => error.code)
  await armed.reached
  await world.coordinator().recover({ inDoubtTimeoutMs: 0 })
  armed.resume()
  expect(await moving).toBe('TWO_PHASE_ABORTED')
  const left = async (agedMs: number) => {
    await world.log.execute(sql`update holdfast_two_phase set begun_at_ms = begun_at_ms - ${agedMs}`)
    const twoPhase = world.coordinator({ retentionMs: 3_600_000 })
    await twoPhase.recover()
    await createCleanup(world.log).run()
    return (await twoPhase.decisions({ finished: true })).map(({ decision }) => decision)
  }
  expect(await left(7 * 86_400_000 - 600_000)).toEqual(['abort'])
  expect(await left(601_000)).toEqual([])
})

describe('a two-phase commit that is retried as a saga step', () => {
  it.each(places)('a barrier in one of the databases detects the duplicate (log: %s)', async (place) => {
    await using world = await openWorld(place)
    await migrate(world.orders, migrations)
    await using twoPhase = world.coordinator()
    const barrier = createParticipant(world.orders, 'default')
    const attempt = (epoch: bigint) =>
      twoPhase.run([world.orders, world.payments], ([o, p]) =>
        barrier.run(o, { saga: 's', step: 'move', phase: 'do', epoch }, async () => {
          await o.execute(sql`insert into moved (id) values ('a')`)
          await p.execute(sql`insert into moved (id) values ('a')`)
          return 'moved'
        }),
      )
    // The first attempt fails after its commit decision, while a branch is still prepared.
    failpoints.arm('two-phase.decided', 'throw', { times: 1 })
    await expect(attempt(1n)).rejects.toMatchObject({ code: 'FAILPOINT' })
    const again = attempt(2n)
    await twoPhase.recover({ inDoubtTimeoutMs: 0 })
    expect(await again).toEqual({ kind: 'repeated', result: 'moved' })
    await expect(attempt(1n)).rejects.toMatchObject({ code: 'STALE_EPOCH' })
    expect(await world.audit()).toEqual(moved('a'))
  })
})

describe('the decision', () => {
  it('is durable regardless of the synchronous_commit setting of the connection', async () => {
    await using world = await openWorld('orders')
    const seen: unknown[] = []
    for (const set of ['off', 'local', 'remote_apply']) {
      const decision = newDecision(set)
      await world.orders.transaction(async (tx) => {
        await tx.query(`set local synchronous_commit = ${set}`)
        await tx.execute(commitDecision(world.orders, decision))
        const [row] = await tx.query<{ v: string }>("select current_setting('synchronous_commit') as v")
        seen.push(row?.v)
      })
    }
    expect(seen).toEqual(['on', 'on', 'remote_apply'])
  })

  it('is flushed to disk in autocommit mode too', async () => {
    await using lazy = await freshPool({ options: '-c synchronous_commit=off', max: 1 }, 'all tables')
    const log = postgres(lazy.pool)
    for (let i = 0; i < 20; i++) {
      const where = async (what: string) => {
        const { rows } = await lazy.pool.query(`select pg_current_wal_${what}_lsn() - '0/0'::pg_lsn as at`)
        return Number(rows[0].at)
      }
      const before = await where('insert')
      await log.autocommit(commitDecision(log, newDecision(`d${i}`)))
      expect(await where('flush'), `decision ${i}`).toBeGreaterThan(before)
    }
  })

  it('is not in doubt if it was never sent, so all branches roll back immediately', async () => {
    await using world = await openWorld('apart')
    await using database = await freshDatabase('all tables')
    const { orders, payments } = world
    const pool = new pg.Pool({ connectionString: database.url })
    const log = postgres(pool)
    const twoPhase = twoPhaseOn(log, { participants: { orders, payments } })
    await move(twoPhase, world, 'm1')
    const armed = failpoints.arm('two-phase.deciding', 'pause', { times: 1 })
    const failed = move(twoPhase, world, 'm2').catch((error: unknown) => error)
    await armed.reached
    await pool.end()
    armed.resume()
    expect(await failed).toMatchObject({ code: 'STORE_CLOSED', outcome: 'not-applied' })
    expect(await world.audit()).toEqual(moved('m1'))
    await twoPhase.close()
  })

  it('can be stored in a separate SQLite log', async () => {
    await using world = await openWorld('apart')
    using folder = tempFolder('log')
    const log = sqlite({ open: () => openSqlite(folder.file('log.db')) })
    await migrate(log, migrations)
    const { orders, payments } = world
    const twoPhase = twoPhaseOn(log, { participants: { orders, payments } })
    const ids = Array.from({ length: 20 }, (_, i) => `m${String(i).padStart(2, '0')}`)
    await Promise.all(ids.map((id) => move(twoPhase, world, id)))
    const armed = failpoints.arm('two-phase.deciding', 'pause', { times: 1 })
    const paused = move(twoPhase, world, 'late').catch((error: unknown) => error)
    await armed.reached
    await twoPhase.recover({ inDoubtTimeoutMs: 0 })
    armed.resume()
    expect(await paused).toMatchObject({ code: 'TWO_PHASE_ABORTED', details: { reason: 'recovery' } })
    failpoints.arm('store.commit.after', 'throw', { times: 1 })
    await move(twoPhase, world, 'unanswered')
    expect(await world.audit()).toEqual(moved(...ids, 'unanswered'))
    await twoPhase.close()
    await log.close()
  })

  it.each(places)('is rejected after its deadline, by the clock of the log (log: %s)', async (place) => {
    await using world = await openWorld(place)
    await using twoPhase = world.coordinator()
    await twoPhase.check()
    const { clock } = world.log
    let late = 0
    const now = clock.now
    // The coordinator's clock jumps back two hours after it was compared with the log's clock.
    const spy = { ...clock, now: () => now() - 2 * 3_600_000 }
    Object.assign(world.log, { clock: spy })
    failpoints.arm('two-phase.deciding', () => void late++)
    // The first attempt misses its deadline. The coordinator compares the clocks again and retries.
    await move(twoPhase, world, 'a')
    expect(late).toBe(2)
    expect(await world.audit()).toEqual(moved('a'))
    Object.assign(world.log, { clock })
  })
})

describe('validation', () => {
  it('rejects invalid options and stores immediately', async () => {
    await using world = await openWorld('orders')
    const { orders, payments } = world
    await using sqliteWorld = await openWorld('sqlite')
    expect(() => twoPhaseOn(orders, { participants: {} })).toThrow(/at least one/)
    expect(() => twoPhaseOn(orders, { participants: { 'a b': payments } })).toThrow(/letters, digits/)
    expect(() => twoPhaseOn(orders, { participants: { a: payments, b: payments } })).toThrow(/two names/)
    expect(() => twoPhaseOn(orders, { participants: { a: sqliteWorld.orders } })).toThrow(
      /a cannot prepare a transaction; such a store can take part only as the decision log/,
    )
    const engine = twoPhaseOn(orders, { participants: { payments } })
    expect(await engine.run([orders], async () => 'the log needs no name')).toBe('the log needs no name')
    const twoPhase = createTwoPhase(hfOn(orders), { payments: hfOn(payments) })
    for (const only of [['orders'], ['payments', 'payments'], []])
      await expect(twoPhase.transaction(() => {}, { only: only as never })).rejects.toThrow(
        'only must list some of the participants, each once: payments',
      )
  })
})

const newDecision = (id: string) => ({
  id,
  log: 'l',
  databases: {},
  retentionMs: 3_600_000,
  begunAtMs: Date.now(),
  decidedBy: 'me',
  notAfterMs: Date.now() + 60_000,
})
