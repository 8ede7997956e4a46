import { holdfast } from 'holdfast'
import pg from 'pg'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { type TcpProxy, tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import type { HoldfastError } from '../../../src/core/errors/errors.ts'
import { Deadline } from '../../../src/store/engine/deadline.ts'
import { WriteLock } from '../../../src/store/engine/write-lock.ts'
import { PostgresSession } from '../../../src/store/postgres/postgres-session.ts'
import type { Isolation } from '../../../src/store/sql/dialect.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store, TransactionOptions } from '../../../src/store/store.ts'

let database: FreshPool
let direct: Store
beforeAll(async () => {
  database = await freshPool({ max: 20 })
  direct = postgres(database.pool)
  await direct.execute('create table item (id int primary key, n int not null default 0)')
})
afterAll(() => database.drop())
beforeEach(() => direct.execute('truncate item'))

const put = (tx: Pick<Store, 'execute'>, id: number) => tx.execute(sql`insert into item (id) values (${id})`)
const ids = async (): Promise<number[]> =>
  (await direct.query<{ id: number }>('select id from item order by id')).map((row) => row.id)

/** Counts the other client backends of this database that are not idle. */
const busyBackends = async (): Promise<number> => {
  const { rows } = await database.pool.query(
    `select count(*)::int as n from pg_stat_activity
      where datname = current_database() and pid <> pg_backend_pid() and state <> 'idle' and backend_type = 'client backend'`,
  )
  return rows[0].n
}
const lockWaits = async (): Promise<number> => {
  const { rows } = await database.pool.query(
    `select count(*)::int as n from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`,
  )
  return rows[0].n
}

/** Returns a timeout that expires on request. A short one could expire before the transaction has a connection. */
function manualTimeout(): { timeoutMs: number; expire(): void } {
  const timeoutMs = 654_321
  const timers = vi.spyOn(globalThis, 'setTimeout')
  onTestFinished(() => timers.mockRestore())
  return {
    timeoutMs,
    expire() {
      for (const [fire, ms] of timers.mock.calls) if (ms === timeoutMs) setImmediate(fire)
    },
  }
}

describe('a connection failure around COMMIT', () => {
  let proxy: TcpProxy
  let pool: pg.Pool
  let store: Store
  let onCommit: ((piece: Buffer) => 'cut' | 'cut-after' | undefined) | undefined
  let cutReply = false
  beforeEach(async () => {
    const target = new URL(database.url)
    onCommit = undefined
    cutReply = false
    proxy = await tcpProxy({
      target: { host: target.hostname, port: Number(target.port) },
      onChunk: (piece, direction) => {
        if (direction === 'down') return cutReply ? 'cut' : undefined
        return piece.includes('commit\0') ? onCommit?.(piece) : undefined
      },
    })
    const through = new URL(database.url)
    through.port = String(proxy.port)
    pool = new pg.Pool({ connectionString: through.href })
    store = postgres(pool)
  })
  afterEach(async () => {
    await proxy.close()
    await pool.end()
  })

  it('reports not-applied if the connection is lost while Holdfast checks for a pooler, before the statement is sent', async () => {
    await store.read('select 1 as connected') // a plain text is not prepared, so it needs no check
    cutReply = true
    const failed = store.autocommit(sql`insert into item (id) values (7)`)
    await expect(failed).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
    expect(await ids()).toEqual([])
  })

  it('reports COMMIT_UNKNOWN if the reply to an autocommit statement is lost', async () => {
    await store.read(sql`select 1 as connected`)
    cutReply = true
    const error = await store
      .autocommit(sql`insert into item (id) values (7) returning id`)
      .catch((e: unknown) => e)
    expect(error).toMatchObject({ code: 'COMMIT_UNKNOWN', outcome: 'unknown' })
    await until(async () => (await ids()).includes(7), { what: 'the row to be committed' })
  })

  it('reports not-applied if an autocommit statement gets no connection', async () => {
    const ended = new pg.Pool({ connectionString: database.url })
    await ended.end()
    const error = await postgres(ended)
      .autocommit(sql`insert into item (id) values (7)`)
      .catch((e: unknown) => e)
    expect(error).toMatchObject({ code: 'STORE_CLOSED', outcome: 'not-applied' })
  })

  const attempt = (options: TransactionOptions = {}): Promise<HoldfastError<'COMMIT_UNKNOWN'>> =>
    store
      .transaction((tx) => put(tx, 1), options)
      .then(
        () => expect.unreachable('the commit went through'),
        (error) => error,
      )
  const UNKNOWN = { code: 'COMMIT_UNKNOWN', outcome: 'unknown' }

  it('reports COMMIT_UNKNOWN if COMMIT did not reach the server', async () => {
    onCommit = () => 'cut'
    const error = await attempt()
    expect(error).toMatchObject(UNKNOWN)
    expect(await ids()).toEqual([])
  })

  it('reports COMMIT_UNKNOWN if only the reply to COMMIT was lost', async () => {
    onCommit = () => {
      cutReply = true
      return undefined
    }
    const error = await attempt()
    expect(error).toMatchObject(UNKNOWN)
    expect(await ids()).toEqual([1])
  })

  it('reports COMMIT_UNKNOWN if the connection breaks right after COMMIT is sent', async () => {
    onCommit = () => 'cut-after'
    const error = await attempt()
    expect(error).toMatchObject(UNKNOWN)
  })

  it('reports COMMIT_UNKNOWN if no reply arrives within timeoutMs', async () => {
    const { timeoutMs, expire } = manualTimeout()
    onCommit = () => {
      proxy.blackHole('down')
      return undefined
    }
    const failed = attempt({ timeoutMs })
    await expect.poll(ids).toEqual([1])
    expire()
    const error = await failed
    expect(error).toMatchObject({ ...UNKNOWN, cause: { code: 'TRANSACTION_TIMEOUT', outcome: 'unknown' } })
    expect(String(error.cause)).toMatch(
      / ms; COMMIT got no reply, so the transaction may or may not have committed$/,
    )
  })

  it('reports COMMIT_UNKNOWN with the abort reason as cause if aborted during COMMIT', async () => {
    const abort = new AbortController()
    const reason = new Error('stop')
    onCommit = () => {
      proxy.blackHole('down')
      abort.abort(reason)
      return undefined
    }
    const error = await attempt({ signal: abort.signal })
    expect(error).toMatchObject(UNKNOWN)
    expect(error.cause).toBe(reason)
  })

  it('reports COMMIT_UNKNOWN while the transaction is still open on the server', async () => {
    const { timeoutMs, expire } = manualTimeout()
    onCommit = () => {
      proxy.blackHole() // drops COMMIT, so the transaction stays open on the server
      expire()
      return undefined
    }
    const error = await attempt({ timeoutMs })
    expect(error).toMatchObject(UNKNOWN)
    await proxy.close()
    expect(await ids()).toEqual([])
  })

  it.each(['cut', 'cut-after', 'reply lost'] as const)(
    'repeating hf.once after COMMIT_UNKNOWN applies the write exactly once (fault: %s)',
    async (fault) => {
      const [lossy, sound] = [holdfast(pool.options.connectionString), holdfast(database.url)]
      await sound.migrate()
      const add = (hf: typeof sound) =>
        hf.once({ scope: 'test', idempotencyKey: fault }, (tx) =>
          tx.execute('insert into item (id) select count(*) + 1 from item'),
        )
      onCommit = () => {
        cutReply = fault === 'reply lost'
        return fault === 'reply lost' ? undefined : fault
      }
      await expect(add(lossy)).rejects.toMatchObject({
        ...UNKNOWN,
        message: expect.stringContaining('hf.once'),
      })
      await add(sound)
      expect(await ids()).toEqual([1])
      await Promise.all([lossy.close(), sound.close()])
    },
  )

  it('reports not-applied without a retry if the connection breaks during the callback', async () => {
    let runs = 0
    const failed = store.transaction(async (tx) => {
      runs++
      await put(tx, 1)
      proxy.cut()
      await put(tx, 2)
    })
    await expect(failed).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
    expect(runs).toBe(1)
    expect(await ids()).toEqual([])
    expect(await store.query('select 1 as one')).toEqual([{ one: 1 }])
  })

  it('reports not-applied if the connection is known to be broken before COMMIT', async () => {
    const failed = store.transaction(async (tx) => {
      await put(tx, 1)
      const [row] = await tx.query<{ pid: number }>('select pg_backend_pid() as pid')
      const lost = new Promise((resolve) => pool.once('remove', resolve).once('error', resolve))
      await database.pool.query('select pg_terminate_backend($1)', [row?.pid])
      await Promise.race([lost, until(async () => (await backendAlive(row?.pid)) === false)])
      await until(() => proxy.connections === 0)
    })
    await expect(failed).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
    expect(await ids()).toEqual([])
  })

  it('reports an unreachable server as STORE_UNAVAILABLE', async () => {
    proxy.refuse()
    await expect(store.query('select 1')).rejects.toMatchObject({
      code: 'STORE_UNAVAILABLE',
      outcome: 'not-applied',
    })
    proxy.heal()
    expect(await store.query('select 1 as one')).toEqual([{ one: 1 }])
  })

  it('times out and discards the connection if the server stops replying', async () => {
    const { timeoutMs, expire } = manualTimeout()
    const failed = store.transaction(
      async (tx) => {
        await put(tx, 1)
        proxy.blackHole()
        expire()
        await put(tx, 2)
      },
      { timeoutMs },
    )
    await expect(failed).rejects.toMatchObject({ code: 'TRANSACTION_TIMEOUT', outcome: 'not-applied' })
    expect(pool.totalCount).toBe(0)
  })
})

const backendAlive = async (pid: number | undefined): Promise<boolean> =>
  (await database.pool.query('select 1 from pg_stat_activity where pid = $1', [pid])).rowCount === 1

describe('cancelling a statement on the server', () => {
  /** Holds row 1 in a separate connection. */
  async function holdRow(): Promise<() => Promise<void>> {
    await direct.execute('insert into item (id) values (1) on conflict do nothing')
    const client = new pg.Client({ connectionString: database.url })
    await client.connect()
    await client.query('begin')
    await client.query('select * from item where id = 1 for update')
    return () => client.end()
  }
  const stuck = (options: TransactionOptions) =>
    direct.transaction(async (tx) => {
      await put(tx, 2)
      await tx.execute('update item set n = 1 where id = 1')
    }, options)

  it.each([
    ['a timeout', { code: 'TRANSACTION_TIMEOUT' }],
    ['an abort', { message: 'stop' }],
  ] as const)('%s cancels the blocked statement and releases its locks', async (cause, expected) => {
    const release = await holdRow()
    const abort = new AbortController()
    const { timeoutMs, expire } = manualTimeout()
    const failed = stuck(cause === 'a timeout' ? { timeoutMs } : { signal: abort.signal })
    const ended = expect(failed).rejects.toMatchObject(expected)
    await until(async () => (await lockWaits()) === 1)
    if (cause === 'a timeout') expire()
    else abort.abort(new Error('stop'))
    await ended
    expect(await lockWaits()).toBe(0)
    // Only the connection that holds the row lock is still busy.
    expect(await busyBackends()).toBe(1)
    await put(direct, 2) // the rollback has released this key
    await release()
  })

  it('reuses the connection without cancelling a statement of its next user', async () => {
    const pool = new pg.Pool({ connectionString: database.url, max: 1 })
    const store = postgres(pool)
    const release = await holdRow()
    const pids = new Set<number>()
    for (let i = 0; i < 60; i++) {
      const abort = new AbortController()
      const stopped = store
        .transaction((tx) => tx.execute('update item set n = 1 where id = 1'), { signal: abort.signal })
        .catch((error) => error)
      if (i % 3 === 0) await until(async () => (await lockWaits()) === 1, { intervalMs: 1 })
      else for (let turn = 0; turn < i % 7; turn++) await new Promise(setImmediate)
      abort.abort(new Error('stop'))
      expect((await stopped).message).toBe('stop')
      const { rows } = await pool.query('select pg_backend_pid() as pid, pg_sleep(0.01)')
      pids.add(rows[0].pid)
    }
    expect(pids.size).toBeLessThan(10)
    await release()
    await pool.end()
  })

  it('waits for a slow cancel request before it releases the connection', async () => {
    const target = new URL(database.url)
    await using slow = await tcpProxy({ target: { host: target.hostname, port: Number(target.port) } })
    slow.delay(100)
    const pool = new pg.Pool({ connectionString: database.url, max: 1 })
    // Only the cancel request goes through the slow proxy.
    const store = postgres({ connect: async () => Object.assign(await pool.connect(), { port: slow.port }) })
    const release = await holdRow()
    const abort = new AbortController()
    const stopped = store
      .transaction((tx) => tx.execute('update item set n = 1 where id = 1'), { signal: abort.signal })
      .catch((error) => error)
    await until(async () => (await lockWaits()) === 1)
    abort.abort(new Error('stop'))
    await release() // the statement ends by itself, before the request arrives
    const next = pool.query('select pg_sleep(0.3)')
    expect((await stopped).message).toBe('stop')
    await next
    await pool.end()
  })

  it('discards the connection if the cancel request cannot be sent', async () => {
    const pool = new pg.Pool({ connectionString: database.url, max: 1 })
    const store = postgres({
      connect: async () => Object.assign(await pool.connect(), { port: 1 }),
    })
    const release = await holdRow()
    const { timeoutMs, expire } = manualTimeout()
    const failed = store.transaction((tx) => tx.execute('update item set n = 1 where id = 1'), { timeoutMs })
    await until(async () => (await lockWaits()) === 1)
    expire()
    await expect(failed).rejects.toMatchObject({ code: 'TRANSACTION_TIMEOUT' })
    expect(pool.totalCount).toBe(0)
    await release()
    await pool.end()
  })
})

describe('the pool', () => {
  it('times out if it is exhausted, and gets back a connection that arrives too late', async () => {
    const pool = new pg.Pool({ connectionString: database.url, max: 1 })
    const store = postgres(pool)
    const taken = await pool.connect()
    const failed = store.transaction((tx) => tx.query('select 1'), { timeoutMs: 60 })
    await expect(failed).rejects.toMatchObject({ code: 'TRANSACTION_TIMEOUT', outcome: 'not-applied' })
    taken.release()
    await until(() => pool.idleCount === 1 && pool.waitingCount === 0)
    expect(await store.query('select 1 as one')).toEqual([{ one: 1 }])
    await pool.end()
  })

  it('reserves its last connection for transactions with `urgent: true`', async () => {
    const pool = new pg.Pool({ connectionString: database.url, max: 4 })
    const store = postgres(pool)
    let open = (): void => {}
    const gate = new Promise<void>((resolve) => {
      open = resolve
    })
    let inside = 0
    const others = Array.from({ length: 12 }, (_, id) =>
      store.transaction(async (tx) => {
        await put(tx, id)
        inside += 1
        await gate
      }),
    )
    await until(() => inside === 3)
    expect(await store.transaction((tx) => tx.query('select 1 as one'), { urgent: true })).toEqual([
      { one: 1 },
    ])
    expect(inside).toBe(3)
    open()
    await Promise.all(others)
    expect(inside).toBe(12)
    await pool.end()
  })

  it('stays usable after transactions have timed out while waiting for a connection', async () => {
    const pool = new pg.Pool({ connectionString: database.url, max: 4 })
    const store = postgres(pool)
    const taken = await Promise.all([1, 2, 3, 4].map(() => pool.connect()))
    const late = Array.from({ length: 9 }, () =>
      store.transaction((tx) => tx.query('select 1'), { timeoutMs: 60 }).catch((error) => error.code),
    )
    expect(new Set(await Promise.all(late))).toEqual(new Set(['TRANSACTION_TIMEOUT']))
    for (const client of taken) client.release()
    const after = Array.from({ length: 9 }, () => store.query('select 1 as one'))
    expect(await Promise.all(after)).toHaveLength(9)
    await pool.end()
  })

  it('reports an error and reconnects if a checked-out connection dies', async () => {
    const pool = new pg.Pool({ connectionString: database.url, max: 1 })
    const store = postgres(pool)
    const failed = store.transaction(async (tx) => {
      const [row] = await tx.query<{ pid: number }>('select pg_backend_pid() as pid')
      await database.pool.query('select pg_terminate_backend($1)', [row?.pid])
      await until(async () => !(await backendAlive(row?.pid)))
      await tx.query('select 1')
    })
    await expect(failed).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
    expect(await store.query('select 1 as one')).toEqual([{ one: 1 }])
    await pool.end()
  })

  it('can be a custom pool without Client, or a pool in pipeline mode', async () => {
    const plain = postgres({ connect: () => database.pool.connect() })
    await plain.transaction((tx) => put(tx, 1))
    const pool = new pg.Pool({ connectionString: database.url, ...{ pipeline: true } })
    const pipelined = postgres(pool)
    await pipelined.transaction(async (tx) => {
      await Promise.all([put(tx, 2), put(tx, 3)])
      await tx.transaction((inner) => put(inner, 2)).catch(() => {})
    })
    expect(await ids()).toEqual([1, 2, 3])
    await pool.end()
  })
})

describe('BEGIN with the first statement', () => {
  let pool: pg.Pool
  let store: Store
  beforeEach(() => {
    pool = new pg.Pool({ connectionString: database.url, max: 1 })
    store = postgres(pool)
  })
  afterEach(() => pool.end())

  it('keeps the connection usable if the first statement fails at any stage', async () => {
    const stages = [
      [sql`insert into item (id) values (${1})`, { code: 'CONSTRAINT_VIOLATED' }], // violates the primary key
      [sql`insert into nowhere (id) values (${1})`, { details: { sqlState: '42P01' } }], // fails to parse
      [sql`select id from item where id = ${'x'}::text::int`, { details: { sqlState: '22P02' } }], // fails to execute
      [sql`select id from item where n = ${'not a number'}`, { details: { sqlState: '22P02' } }], // fails to bind
    ] as const
    await put(store, 1)
    for (let round = 0; round < 3; round++) {
      for (const [statement, expected] of stages) {
        await expect(store.execute(statement)).rejects.toMatchObject({ ...expected, outcome: 'not-applied' })
      }
    }
    expect(await store.execute(sql`insert into item (id) values (${2})`)).toBe(1)
    expect(await store.query(sql`select id from item where n = ${0} order by id`)).toHaveLength(2)
    expect(await ids()).toEqual([1, 2])
  })

  it('runs the first statement inside the transaction', async () => {
    for (const first of ['insert into item (id) values (1)', sql`insert into item (id) values (${1})`]) {
      await store
        .transaction(async (tx) => {
          await tx.execute(first)
          throw new Error('undo')
        })
        .catch(() => {})
    }
    expect(await ids()).toEqual([])
  })

  it('does not run the statement if BEGIN fails', async () => {
    const client = await pool.connect()
    const deadline = new Deadline(30_000, () => new Error('late'), undefined)
    const session = new PostgresSession(
      client,
      pool,
      { prepare: true, proxy: { isProxy: false, announced: new Set() } },
      {
        isolation: 'no-such-level' as Isolation,
        readOnly: false,
        kind: 'statements',
        urgent: false,
        writeLock: new WriteLock(),
        idleLimit: {},
        deadline,
      },
      () => {},
    )
    const statement = { text: 'insert into item (id) values ($1)', values: [1], prepare: true }
    await expect(session.run(statement)).rejects.toMatchObject({ details: { sqlState: '42601' } })
    await session.rollback()
    session.release(false)
    deadline.clear()
    expect(await ids()).toEqual([])
    expect(await store.execute(sql`insert into item (id) values (${1})`)).toBe(1)
  })

  it('runs a text with several statements inside the transaction, and returns the last result', async () => {
    const failed = store.transaction(async (tx) => {
      const rows = await tx.query('insert into item (id) values (1); select count(*)::int as n from item')
      expect(rows).toEqual([{ n: 1 }])
      throw new Error('undo')
    })
    await expect(failed).rejects.toThrow('undo')
    expect(await ids()).toEqual([])
  })

  it('retries successfully if a table changes after a statement was prepared', async () => {
    await store.execute('create table plan (id int, v int)')
    const read = () => store.query(sql`select id, v from plan where id = ${1}`)
    expect(await read()).toEqual([])
    await direct.execute('alter table plan alter column v type text')
    expect(await read()).toEqual([])
    await direct.execute('drop table plan')
  })
})
