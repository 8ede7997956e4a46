/**
 * Tests server and pool failures, with every adapter that connects to a server.
 * @module-tag slow
 */
import { writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { createLocks } from 'holdfast/lock'
import { createTwoPhase } from 'holdfast/two-phase'
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { tempFolder } from '#support/files'
import type { Foreign } from '#support/foreign'
import { freshDatabase } from '#support/postgres'
import { tcpProxy } from '#support/tcp-proxy'
import { meeting } from '../../two-phase/banks.ts'
import { createLogin, createTenant } from '../../two-phase/roles.ts'
import { type Connected, connect, createTables, freshPlace, hasServer, setups } from './setups.ts'

type Delay = (tx: Foreign) => Promise<void>

const FAST = { initialDelayMs: 5, maxDelayMs: 50 }

describe.each(setups.filter(hasServer))('$version $name on $driver', (setup) => {
  let place: Awaited<ReturnType<typeof freshPlace>>
  let observer: pg.Client
  let runs = 0
  const marks = async () =>
    (await observer.query('select name from marks order by name')).rows.map((row) => row.name)
  const others = 'from pg_stat_activity where datname = current_database() and pid <> pg_backend_pid()'

  beforeAll(async () => {
    place = await freshPlace(setup)
    await using on = await connect(setup, place.at, 2)
    await createTables(on)
    observer = new pg.Client({ connectionString: place.at })
    await observer.connect()
  })
  afterAll(async () => {
    await observer.end()
    await place[Symbol.asyncDispose]()
  })
  beforeEach(() => observer.query('delete from marks'))

  /** Starts `count` sagas, each of which writes a row and publishes an event whose handler writes another. */
  async function startShop(
    { hf, mark }: Connected,
    count: number,
    inCallback = async (_name: string) => {},
    maxAttempts = 1,
  ) {
    const id = ++runs
    const write = async (tx: Foreign, name: string) => {
      await mark(tx, name)
      await inCallback(name)
    }
    const topic = hf.topic(`t${id}`, { events: { done: z.number() }, key: String })
    const consumer = topic.consumer(
      'c',
      { done: (tx, n) => write(tx, `handler ${n}`) },
      { retry: { ...FAST, maxAttempts } },
    )
    const saga = hf.saga(`s${id}`, async (s, n: number) => {
      const work = (tx: Foreign) => write(tx, `step ${n}`).then(() => topic.publish(tx, 'done', n))
      await s.transaction('a', work, { retry: { ...FAST, maxAttempts: 50 } })
    })
    const numbers = Array.from({ length: count }, (_, n) => n)
    await hf.transaction(async (tx) => {
      for (const n of numbers) await saga.start(tx, n)
    })
    await hf.worker([saga, consumer]).start()
    return numbers.flatMap((n) => [`handler ${n}`, `step ${n}`]).sort()
  }
  const allWritten = (expected: string[]) =>
    expect.poll(async () => (await marks()).sort(), { timeout: 40_000 }).toEqual(expected)

  it('applies each step and handler once even if the server closes all connections', async () => {
    await using on = await connect(setup, place.at, 10)
    const cutsIn = new Set(['step 3', 'step 15', 'handler 5', 'handler 12'])
    let cutting: Promise<unknown> = Promise.resolve()
    const cut = async (name: string) => {
      if (!cutsIn.delete(name)) return
      cutting = cutting.then(() =>
        observer.query(`select pg_terminate_backend(pid, 1000) ${others} and state <> 'idle'`),
      )
      await cutting
    }
    // Allow many attempts, because a message that loses its connection three times in a row uses one up.
    await allWritten(await startShop(on, 20, cut, 50))
    expect(cutsIn.size).toBe(0)
  })

  it('does not count one lost connection as an attempt of a handler', async () => {
    await using on = await connect(setup, place.at, 10)
    const cutsIn = new Set(['handler 0'])
    const cut = async (name: string) => {
      if (cutsIn.delete(name))
        await observer.query(
          `select pg_terminate_backend(pid, 1000) ${others} and state = 'idle in transaction'`,
        )
    }
    await allWritten(await startShop(on, 1, cut))
    expect(cutsIn.size).toBe(0)
  })

  it('runs sagas and handlers on a pool of two', async () => {
    await using on = await connect(setup, place.at, 2)
    await allWritten(await startShop(on, 30))
  })

  it('keeps a lock while the application uses every connection', async () => {
    await using on = await connect(setup, place.at, 4)
    await using locks = createLocks(on.hf)
    await using lock = await locks.acquire('x', { ttlMs: 1_500 })
    await Promise.all([1, 2, 3, 4].map(() => on.db.transaction(() => sleep(2_000))))
    expect(lock.signal.aborted).toBe(false)
  })

  it('reports a lost reply to COMMIT as unknown, and replays the result on the next call', async () => {
    const url = new URL(place.at)
    let isArmed = false
    await using proxy = await tcpProxy({
      target: { host: url.hostname, port: Number(url.port) },
      onChunk(chunk, direction) {
        if (!isArmed || direction === 'up' || !chunk.includes('COMMIT\0')) return undefined
        isArmed = false
        return 'cut'
      },
    })
    url.port = String(proxy.port)
    await using on = await connect(setup, url.href, 4)
    const order = () =>
      on.hf.once({ scope: 'test', idempotencyKey: 'lost' }, async (tx) => {
        await on.mark(tx, 'order')
        isArmed = true
        return 7
      })
    await expect(order()).rejects.toMatchObject({ code: 'COMMIT_UNKNOWN' })
    expect([await order(), await marks()]).toEqual([7, ['order']])
  })

  it('reports an outage if the connection is lost before the callback begins', async () => {
    const url = new URL(place.at)
    let cutAt: RegExp | undefined
    await using proxy = await tcpProxy({
      target: { host: url.hostname, port: Number(url.port) },
      onChunk(chunk, direction) {
        if (direction === 'down' || !cutAt?.test(chunk.toString('latin1'))) return undefined
        cutAt = undefined
        return 'cut'
      },
    })
    url.port = String(proxy.port)
    await using on = await connect(setup, url.href, 4)
    const write = (name: string) =>
      on.hf.transaction((tx) => on.mark(tx, name), { isolation: 'serializable' })
    await write('before')
    for (const request of [/begin|start transaction/i, /serializable/i]) {
      cutAt = request
      const error = await write('cut').then(
        () => undefined,
        (reason: Foreign) => reason,
      )
      expect(cutAt).toBeUndefined()
      // Either the transaction was repeated on another connection, or the caller may repeat it.
      if (error !== undefined)
        expect(error).toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
      expect(await on.marks('cut')).toEqual(error === undefined ? ['cut'] : [])
      await observer.query('delete from marks')
    }
  })

  it('cancels a statement that is still blocked when the timeout expires', async () => {
    await using on = await connect(setup, place.at, 2)
    await on.hf.transaction(() => {})
    await observer.query('begin; lock table item')
    const blocked = on.hf.transaction((tx) => on.db.insert(tx, 1), { timeoutMs: 300 })
    await expect(blocked).rejects.toMatchObject({ code: 'TRANSACTION_TIMEOUT' })
    const waiting = () =>
      observer.query(
        'select from pg_locks where relation = $1::regclass and not granted and database = (select oid from pg_database where datname = current_database())',
        ['item'],
      )
    try {
      // The server answers a cancel request once it has signalled the session, which may not have woken yet.
      await expect.poll(async () => (await waiting()).rowCount, { timeout: 10_000 }).toBe(0)
    } finally {
      await observer.query('commit')
    }
  })

  it('commits a branch that has switched roles, without a superuser', async () => {
    await using here = await freshPlace(setup)
    await using there = await freshPlace(setup)
    const urls = [here.at, there.at]
    for (const url of urls) {
      await using owner = await connect(setup, url, 1)
      await createTables(owner)
    }
    const { login, asLogin } = await createLogin(urls)
    const tenant = await createTenant(urls, login)
    await using a = await connect(setup, asLogin(here.at), 4)
    await using b = await connect(setup, asLogin(there.at), 4)
    await createTwoPhase(a.hf, { a: a.hf, b: b.hf }).transaction(async (tx) => {
      await b.db.raw(tx.b, `set local role ${tenant}`)
      await a.mark(tx.a, 'kept')
      await b.mark(tx.b, 'kept')
    })
    expect([await a.marks(), await b.marks()]).toEqual([['kept'], ['kept']])
  })

  it('commits, rolls back and resolves a deadlock as a branch of a two-phase commit', async () => {
    await using elsewhere = await freshPlace(setup)
    await using a = await connect(setup, place.at, 4)
    await using b = await connect(setup, elsewhere.at, 4)
    await createTables(b)
    const twoPhase = createTwoPhase(a.hf, { a: a.hf, b: b.hf })
    const transfer = (name: string) =>
      twoPhase.transaction(async (tx) => {
        await a.mark(tx.a, name)
        await b.mark(tx.b, name)
        if (name === 'undone') throw new Error(name)
      })
    await expect(transfer('undone')).rejects.toThrow('undone')
    await transfer('kept')
    expect([await a.marks(), await b.marks()]).toEqual([['kept'], ['kept']])

    // Each transaction now waits for the other's insert, in another database.
    const sides = { a, b }
    for (const { read } of [a, b]) await read("create unique index on marks (name) where name = 'contested'")
    const meet = meeting(2)
    const insert = (first: 'a' | 'b', second: 'a' | 'b') =>
      twoPhase.transaction(
        async (tx) => {
          await sides[first].mark(tx[first], 'contested')
          await meet()
          await sides[second].mark(tx[second], 'contested')
        },
        { retry: { maxAttempts: 1 } },
      )
    const ends = await Promise.allSettled([insert('a', 'b'), insert('b', 'a')])
    expect(ends.filter(({ status }) => status === 'rejected')).toMatchObject([
      { reason: { code: 'DEADLOCK' } },
    ])
    expect([await a.marks('contested'), await b.marks('contested')]).toEqual([['contested'], ['contested']])
  })
})

// Holdfast cannot see the statements of a custom adapter. Its reference page says so.
const builtIn = setups.filter((setup) => hasServer(setup) && setup.name !== 'custom')

describe.each(builtIn)('a branch of a two-phase commit on $version $name with $driver', (setup) => {
  describe.each(['without', 'with'])('%s the `transaction` option', (option) => {
    async function openParticipants() {
      const [here, there] = [await freshDatabase('migrated'), await freshDatabase('migrated')]
      const log = await connect(setup, here.url, 4)
      const branch = await connect(setup, there.url, 4, (db) =>
        option === 'with' ? { transaction: (work) => db.transaction(work) } : {},
      )
      onTestFinished(async () => {
        for (const each of [log, branch]) await each[Symbol.asyncDispose]()
        for (const each of [here, there]) await each.drop()
      })
      await Promise.all([log, branch].map(createTables))
      return { log, branch, twoPhase: createTwoPhase(log.hf, { log: log.hf, branch: branch.hf }) }
    }

    const places = ['directly', 'in a savepoint']
    if (setup.name === 'postgres.js') places.push('from a file', 'after a savepoint')

    it.each(places)('undoes or rejects the statements that its work did not await, %s', async (where) => {
      const { log, branch, twoPhase } = await openParticipants()
      const folder = tempFolder('branch')
      onTestFinished(() => folder.remove())
      writeFileSync(folder.file('mark.sql'), "insert into marks (name) values ('from a file')")
      let forgotten: Promise<unknown> | undefined
      const transfer = twoPhase.transaction(async (tx) => {
        // The constraint fails at the log's COMMIT, which follows the PREPARE of the branch.
        await log.db.raw(tx.log, 'create table seats (n integer unique initially deferred)')
        await log.db.raw(tx.log, 'insert into seats values (1), (1)')
        await branch.mark(tx.branch, 'awaited')
        const keepWriting = async (on: Foreign) => {
          for (let n = 0; n < 100; n++) await branch.mark(on, `forgotten ${n}`)
        }
        const keepReading = async () => {
          for (let n = 0; n < 100; n++) await tx.branch.file(folder.file('mark.sql'))
        }
        if (where === 'directly')
          forgotten = Promise.allSettled([keepWriting(tx.branch), keepWriting(tx.branch)])
        else if (where === 'from a file') forgotten = Promise.allSettled([keepReading(), keepReading()])
        else if (where === 'in a savepoint')
          forgotten = Promise.allSettled([branch.db.nested(tx.branch, keepWriting)])
        else
          await branch.db.nested(tx.branch, async (inner) => {
            forgotten = Promise.allSettled([keepWriting(inner)])
          })
      })
      // A nested transaction rolls back when its statement is rejected, which can fail the branch first.
      const code =
        where === 'in a savepoint' ? /CONSTRAINT_VIOLATED|TRANSACTION_STATE/ : /CONSTRAINT_VIOLATED/
      await expect(transfer).rejects.toMatchObject({ code: expect.stringMatching(code) })
      await forgotten
      expect(await branch.marks()).toEqual([])
      expect(
        await branch.read('select gid from pg_prepared_xacts where database = current_database()'),
      ).toEqual([])
    })

    /** Each of these undoes writes after `delay`, which sends some statements. */
    const undoings: Record<string, (on: Connected, tx: Foreign, delay: Delay) => Promise<unknown>> = {
      fails: ({ db }, tx, delay) => delay(tx).then(() => db.raw(tx, 'select 1 / 0')),
      'is a ROLLBACK': ({ db }, tx, delay) => delay(tx).then(() => db.raw(tx, 'rollback')),
      'rolls back to its savepoint': async ({ db }, tx, delay) =>
        db.nested(tx, async (inner) => {
          await delay(inner)
          throw new Error('undone')
        }),
    }

    it.each(Object.entries(undoings))(
      'stays atomic with the other branches, no matter when an unawaited statement %s',
      async (_, undo) => {
        const { log, branch, twoPhase } = await openParticipants()
        const committed: string[] = []
        for (const statementsBefore of [0, 1, 2, 3, 4, 5, undefined]) {
          const name = statementsBefore === undefined ? 'no failure' : `failure after ${statementsBefore}`
          const delay = async (tx: Foreign) => {
            for (let n = 0; n < (statementsBefore ?? 0); n++)
              await Promise.allSettled([branch.db.raw(tx, 'select 1')])
          }
          let forgotten: Promise<unknown> | undefined
          const [{ status }] = await Promise.allSettled([
            twoPhase.transaction(async (tx) => {
              await log.mark(tx.log, name)
              await branch.mark(tx.branch, name)
              if (statementsBefore !== undefined) forgotten = undo(branch, tx.branch, delay).catch(() => {})
            }),
          ])
          await forgotten
          if (status === 'fulfilled') committed.push(name)
        }
        expect([await log.marks(), await branch.marks()]).toEqual([committed, committed])
        expect(committed).toContain('no failure')
        // Recovery would report a branch without a receipt as lost.
        expect(await branch.read('select id from holdfast.holdfast_two_phase_receipt')).toHaveLength(
          committed.length,
        )
      },
    )
  })
})
