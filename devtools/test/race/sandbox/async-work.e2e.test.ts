/**
 * Tests the work that a task does between statements. The explorer controls timers and random numbers, and
 * waits for Node's other asynchronous work.
 * @module-tag slow
 */
import { execFile } from 'node:child_process'
import {
  createHash,
  getRandomValues,
  pbkdf2,
  randomBytes,
  randomFill,
  randomInt,
  randomUUID,
  webcrypto,
} from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { watch } from 'node:fs'
import { open, readFile } from 'node:fs/promises'
import { scheduler, setTimeout as sleep, setImmediate as soon } from 'node:timers/promises'
import { promisify } from 'node:util'
import { MessageChannel } from 'node:worker_threads'
import { gunzipSync, gzip, gzipSync } from 'node:zlib'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type FreshPool, freshPool, inTransaction } from '#support/postgres'
import { deferred } from '../../../../src/core/time/deferred.ts'
import {
  defineRace,
  explore,
  type RaceDatabase,
  type RaceDefinition,
  type RaceOptions,
} from '../../../src/race/index.ts'

let db: FreshPool
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query('create table account (balance int not null)')
})
afterAll(() => db.drop())

const setup = (on: RaceDatabase) => on.query('delete from account; insert into account values (100)')

function runSearch(tasks: RaceDefinition['tasks'], schedules = 25, options: RaceOptions = {}) {
  return explore(defineRace('governed', { store: db.pool, setup, tasks }), {
    schedules,
    remedies: false,
    ...options,
  })
}

const take = (amount: number, held?: () => unknown) =>
  inTransaction(db.pool, async (client) => {
    const { rows } = await client.query('select balance from account for update')
    await held?.()
    await client.query('update account set balance = $1', [rows[0].balance - amount])
  })

const here = import.meta.filename
/** The length of a pause. Each of the 25 schedules has four, so real pauses would time the test out. */
const PAUSE_MS = 60_000
const between: Record<string, () => unknown> = {
  'setTimeout from timers/promises': () => sleep(PAUSE_MS),
  'scheduler.wait': () => scheduler.wait(PAUSE_MS),
  'a promisified setTimeout': () => promisify(setTimeout)(PAUSE_MS),
  'AbortSignal.timeout': () =>
    new Promise((resolve) => AbortSignal.timeout(PAUSE_MS).addEventListener('abort', resolve)),
  'a turn of the event loop': () => soon(),
  'reading a file': () => readFile(here),
  'opening and closing a file': async () => (await open(here)).close(),
  'synchronous random bytes': () => [randomBytes(8), randomInt(5), getRandomValues(new Uint8Array(4))],
  'asynchronous random bytes': () => promisify(randomFill)(new Uint8Array(4)),
  'deriving a key': () => promisify(pbkdf2)('a', 'b', 100, 8, 'sha256'),
  'a hash': async () => [
    createHash('sha256').digest(),
    await webcrypto.subtle.digest('SHA-256', Buffer.of(1)),
  ],
  'synchronous and asynchronous compression': async () => [
    gunzipSync(gzipSync('a')),
    await promisify(gzip)('a'.repeat(99_999)),
  ],
  'a child process': () => promisify(execFile)('true'),
}

describe('finds no race if a transaction with a row lock is surrounded by', () => {
  it.each(Object.entries(between))('%s', async (_, work) => {
    const task = (amount: number) => async () => {
      await work()
      await take(amount)
      await work()
    }
    const { ok, coverage } = await runSearch({ alice: task(1), bob: task(2) })
    expect({ ok, outcomes: coverage.outcomes }).toEqual({ ok: true, outcomes: 1 })
  })
})

it('gives a task the same random numbers in every run, except in the runs that detect random values', async () => {
  const drawn = new Set<string>()
  const draw = async () => {
    await take(0)
    const numbers = [randomBytes(4).toString('hex'), randomInt(1_000_000), randomUUID(), Math.random()]
    const text = JSON.stringify([...numbers, ...crypto.getRandomValues(new Uint8Array(4))])
    drawn.add(text)
    return [text, process.hrtime()[0], String(process.hrtime.bigint())]
  }
  expect((await runSearch({ alice: draw, bob: draw }, 10)).ok).toBe(true)
  // Each of the two tasks sees two sets of random values: one in normal runs, and another in the runs that
  // detect which results are random.
  expect(drawn.size).toBe(4)
})

it('explores a task that opens and closes its own connection', async () => {
  const own = (amount: number) => async () => {
    const client = new pg.Client(db.pool.options)
    await client.connect()
    const { rows } = await client.query('select balance from account')
    await client.query('update account set balance = $1', [rows[0].balance - amount])
    await client.end()
  }
  expect((await runSearch({ alice: own(1), bob: own(2) })).finding?.anomaly).toBe('lost update')
})

it('reports the call site of a setTimeout reference that was saved before the search', async () => {
  const taken = setTimeout
  const wait = () => new Promise((resolve) => taken(resolve, 60_000))
  await expect(runSearch({ alice: wait, bob: wait })).rejects.toThrow(
    /a real timer from a function saved before the search, started by task \w+, at .*async-work\.e2e\.test\.ts:\d+/,
  )
})

/** Waits inside V8 for 100 ms. Node's async hooks cannot see this wait. */
const unseen = () => {
  const { waitAsync } = Atomics as unknown as {
    waitAsync(on: Int32Array, index: number, value: number, ms: number): { value: Promise<string> }
  }
  return waitAsync(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100).value
}

it('reports no deadlock if a task holds a row lock during a wait that async hooks cannot see', async () => {
  const { ok, coverage } = await runSearch({ alice: () => take(1, unseen), bob: () => take(2, unseen) })
  expect({ ok, exhaustive: coverage.exhaustive, outcomes: coverage.outcomes }).toEqual({
    ok: true,
    exhaustive: true,
    outcomes: 1,
  })
})

it('reports a deadlock between a row lock and an in-memory mutex, with both waits', async () => {
  let held: Promise<unknown> = Promise.resolve()
  const alone = <T>(use: () => Promise<T>): Promise<T> => {
    const result = held.then(use)
    held = result.catch(() => {})
    return result
  }
  const tasks = {
    alice: () => take(1, () => alone(async () => {})),
    bob: () => alone(() => take(2)),
  }
  const { finding } = await runSearch(tasks, 25, { stallTimeoutMs: 200 })
  expect(finding?.deadlock).toEqual([
    { task: 'bob', waitsFor: ['alice'], statement: 'select balance from account for update' },
    { task: 'alice', waitsFor: ['bob'], statement: expect.stringMatching(/^no statement: .* in memory/) },
  ])
})

it.each<[string, () => unknown]>([
  ['a MessagePort or a Worker', () => once(new MessageChannel().port1, 'message')],
  ['fs.watch', () => once(watch(here).unref(), 'change')],
  ['a UDP socket', () => once(createSocket('udp4').bind(0).unref(), 'message')],
  ['listening for a signal', () => once(process, 'SIGUSR2')],
])('reports the call site if a task waits for %s', async (what, wait) => {
  const tasks = {
    alice: async () => {
      await take(1)
      await wait()
    },
    bob: () => take(2),
  }
  await expect(runSearch(tasks, 25, { stallTimeoutMs: 200 })).rejects.toThrow(
    new RegExp(`${what} started by task alice, at .*async-work\\.e2e\\.test\\.ts:\\d+`),
  )
})

it('rejects a task that waits for another task, because it cannot run serially', async () => {
  let sent = deferred<void>()
  const careless = async (amount: number, between?: () => unknown) => {
    const { rows } = await db.pool.query('select balance from account')
    await between?.()
    await db.pool.query('update account set balance = $1', [rows[0].balance - amount])
  }
  const definition = {
    store: db.pool,
    setup: (on: RaceDatabase) => {
      sent = deferred()
      return setup(on)
    },
    tasks: {
      alice: () => careless(1, () => sent.promise),
      bob: () => careless(2).then(() => sent.resolve()),
    },
  }
  await expect(
    explore(defineRace('governed', definition), { schedules: 25, stallTimeoutMs: 200 }),
  ).rejects.toThrow('task alice awaits a promise that no task or statement will resolve')
})

it('compares returned values that JSON cannot represent', async () => {
  const circular: { self?: unknown } = {}
  circular.self = circular
  const odd = (last: unknown) => async () => {
    await take(1)
    return [circular, 1n, Number.NaN, new Map([[1, new Set([2])]]), Symbol('s'), new Error('e'), last]
  }
  expect((await runSearch({ alice: odd(undefined), bob: odd(() => {}) })).ok).toBe(true)
  let calls = 0
  const differs = async () => new Map([['calls', calls++]])
  await expect(runSearch({ alice: differs, bob: differs })).rejects.toMatchObject({
    code: 'RACE_SCHEDULE_DIVERGED',
  })
})

it('treats an unhandled rejection as a task error, and as a race if no serial order has it', async () => {
  const floating = () => {
    void db.pool.query('selekt 1')
    return take(1)
  }
  // Alice's task fails in every order. That is not a race condition, but it leaves her task untested.
  expect(await runSearch({ alice: floating, bob: () => take(2) })).toMatchObject({
    ok: false,
    finding: undefined,
    failing: [{ task: 'alice' }],
  })
  const late = async () => {
    const { rows } = await db.pool.query('select balance from account')
    void inTransaction(db.pool, async (client) => {
      const again = await client.query('select balance from account')
      if (again.rows[0].balance !== rows[0].balance) throw new Error('it changed')
    })
  }
  expect((await runSearch({ alice: late, bob: () => take(2) })).finding?.explanation).toContain(
    'Error: it changed',
  )
})

it('treats an exception in a timer callback as an error of its task', async () => {
  const throws = async () => {
    await take(1)
    setTimeout(() => {
      throw new Error('in a timer')
    }, 1)
    await sleep(5)
  }
  expect(await runSearch({ alice: throws, bob: () => take(2) })).toMatchObject({
    finding: undefined,
    failing: [{ task: 'alice', error: 'Error: in a timer' }],
  })
})

it('reports a dirty read between two writes, unless the writes share a transaction', async () => {
  const write = (balance: number) => `update account set balance = ${balance}`
  const apart = async () => {
    for (const balance of [0, 100]) await db.pool.query(write(balance))
  }
  const whole = () =>
    inTransaction(db.pool, async (client) => {
      for (const balance of [0, 100]) await client.query(write(balance))
    })
  const read = async () => (await db.pool.query('select balance from account')).rows
  expect((await runSearch({ alice: apart, bob: read })).finding).toMatchObject({
    anomaly: 'dirty read',
    // Step 2 is the COMMIT of the first write.
    responsible: [1, 3, 4],
  })
  expect((await runSearch({ alice: whole, bob: read }, 100)).ok).toBe(true)
})

it('restores the rows before each schedule and at the end if the race has no `setup`', async () => {
  const read = async () => (await db.pool.query('select * from account')).rows
  const before = await read()
  const tasks = { alice: () => take(1), bob: () => take(2) }
  expect((await explore(defineRace('no setup', { store: db.pool, tasks }))).ok).toBe(true)
  expect(await read()).toEqual(before)
  const useless = defineRace('useless setup', { store: db.pool, tasks, setup: () => {} })
  await expect(explore(useless)).rejects.toThrow(
    /account\.balance is 97, then 94, then 91\. .*setup does not undo/,
  )
})

it('reports a failed setup and an unreachable database with their own error codes', async () => {
  const tasks = { alice: () => take(1), bob: () => take(2) }
  const broken = defineRace('broken', { store: db.pool, setup: (on) => on.query('selekt 1'), tasks })
  await expect(explore(broken)).rejects.toMatchObject({
    code: 'RACE_SETUP_FAILED',
    message: 'setup of race "broken" failed: syntax error at or near "selekt"',
  })
  const away = defineRace('away', { store: new pg.Pool({ host: '127.0.0.1', port: 1 }), setup, tasks })
  await expect(explore(away)).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE' })
  expect(() => defineRace('no setup', { store: db.pool, setup: 'delete' as never, tasks })).toThrow(
    'setup must be a function',
  )
})
