import { writeFileSync } from 'node:fs'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { type TempFolder, tempFolder } from '#support/files'
import { startFixture } from '#support/process'
import { openSqlite, sqliteDrivers } from '#support/sqlite'
import { sqlite } from '#support/store-engines'
import { failpoints } from '../../../src/api/testing/index.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { SqliteDatabaseLike } from '../../../src/store/sqlite/sqlite-client.ts'
import type { BegunTransaction, JoinedTransaction, Store } from '../../../src/store/store.ts'
import { join } from '../orm/join.ts'

type Options = Partial<Parameters<typeof sqlite>[0]>
const worker = new URL('../fixtures/sqlite-worker.ts', import.meta.url)

describe.each(sqliteDrivers)('sqlite with %s', (driver) => {
  let folder: TempFolder
  let store: Store
  let opened: SqliteDatabaseLike[]
  const path = () => folder.file('db.sqlite')
  const make = (options: Options = {}): Store =>
    sqlite({
      open: () => {
        const handle = openSqlite(path(), driver)
        opened.push(handle)
        return handle as never
      },
      ...options,
    })
  beforeEach(async () => {
    folder = tempFolder('sqlite')
    opened = []
    store = make()
    await store.execute('create table item (id text primary key, amount integer not null)')
  })
  afterEach(async () => {
    failpoints.reset()
    await store.close()
    folder.remove()
  })
  const put = (tx: Pick<Store, 'execute'>, id: string, amount: number | bigint = 1) =>
    tx.execute(sql`insert into item (id, amount) values (${id}, ${amount})`)
  const ids = async (at: Pick<Store, 'query'> = store): Promise<string> =>
    (await at.query<{ id: string }>('select id from item order by id')).map((row) => row.id).join('')
  const codeOf = (promise: Promise<unknown>) =>
    promise.then(
      () => 'fulfilled',
      (e) => e.code ?? e,
    )
  const pragma = (handle: SqliteDatabaseLike, name: string) =>
    Object.values(handle.prepare(`pragma ${name}`).all()[0] as object)[0]

  it('sets WAL, synchronous=FULL and busy_timeout=0 on every connection', async () => {
    const read = (inside: () => Promise<unknown>) =>
      store.transaction((tx) => ids(tx).then(inside), { readOnly: true })
    await read(() => read(async () => {})) // two readers are open together
    expect(opened.length).toBeGreaterThan(2)
    for (const handle of opened) {
      expect(pragma(handle, 'journal_mode')).toBe('wal')
      expect(Number(pragma(handle, 'synchronous'))).toBe(2)
      expect(Number(pragma(handle, 'busy_timeout'))).toBe(0)
    }
    const fast = make({ synchronous: 'normal' })
    await put(fast, 'x')
    expect(Number(pragma(opened.at(-1) as SqliteDatabaseLike, 'synchronous'))).toBe(1)
    await fast.close()
  })

  it('rejects further statements after SQLite rolls back, even if the error is caught', async () => {
    await put(store, 'a')
    const failed = store.transaction(async (tx) => {
      await put(tx, 'b')
      await tx.execute(`insert or rollback into item values ('a', 1)`).catch(() => {})
      expect(await codeOf(put(tx, 'c'))).toBe('TRANSACTION_ABORTED')
    })
    await expect(failed).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED', outcome: 'not-applied' })
    expect(await ids()).toBe('a')
  })

  it('reports a serialization failure if a joined transaction writes from an outdated snapshot', async () => {
    await put(store, 'a')
    const mine = openSqlite(path(), driver)
    mine.exec('begin') // a deferred transaction takes its snapshot at the first read
    const joined = (work: (tx: JoinedTransaction) => Promise<unknown>) => join(store, mine, work)
    expect(await joined((tx) => ids(tx))).toBe('a')
    await put(store, 'b')
    await expect(joined((tx) => put(tx, 'c'))).rejects.toMatchObject({
      code: 'SERIALIZATION_FAILURE',
      outcome: 'not-applied',
    })
    mine.exec('rollback')
    mine.close()
    expect(await ids()).toBe('ab')
  })

  it('rejects NaN and arrays as parameters', async () => {
    for (const value of [Number.NaN, [1, 2]]) {
      await expect(store.query(sql`select ${value} as x`)).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
    }
  })

  it('tells whether a statement returns rows, and whether a transaction is open', async () => {
    const other = make({ open: () => openSqlite(path(), driver) as never })
    const failed = other.transaction(async (tx) => {
      await put(tx, 'a')
      throw new Error('undo')
    })
    await expect(failed).rejects.toThrow('undo')
    expect(await ids(other)).toBe('')
    const from = `with t as (select 'b' as id) `
    expect(await other.execute(`${from}insert into item select id, 1 from t`)).toBe(1)
    expect(await other.execute(`insert into item values ('returning', 1)`)).toBe(1)
    expect(await other.query(`${from}select id from t`)).toEqual([{ id: 'b' }])
    expect(await other.query(`insert into item values ('c', 1) returning id`)).toEqual([{ id: 'c' }])
    await expect(join(other, openSqlite(path(), driver), async () => {})).rejects.toThrow(/no transaction/)
    await other.close()
  })

  it('runs the writers of one process in order of arrival', async () => {
    const order: number[] = []
    await Promise.all(
      Array.from({ length: 20 }, (_, i) =>
        store.transaction(async (tx) => {
          await put(tx, `${i}`)
          order.push(i)
          await new Promise(setImmediate)
        }),
      ),
    )
    expect(order).toEqual(Array.from({ length: 20 }, (_, i) => i))
  })

  it('lets a reader keep its snapshot without blocking a writer', async () => {
    await put(store, 'a')
    await store.transaction(
      async (reader) => {
        expect(await ids(reader)).toBe('a')
        await put(store, 'b')
        expect(await ids(reader)).toBe('a')
      },
      { readOnly: true },
    )
    expect(await ids()).toBe('ab')
  })

  it('readers beyond maxReaders wait for their turn, and connections are reused', async () => {
    let now = 0
    let most = 0
    const fourAreOpen = Promise.withResolvers<void>()
    await Promise.all(
      Array.from({ length: 12 }, () =>
        store.transaction(
          async (tx) => {
            await ids(tx)
            most = Math.max(most, ++now)
            if (now === 4) fourAreOpen.resolve()
            await fourAreOpen.promise
            await new Promise(setImmediate)
            now -= 1
          },
          { readOnly: true },
        ),
      ),
    )
    expect(most).toBe(4)
    expect(opened.length).toBe(5)
  })

  describe('BEGIN at the first statement', () => {
    it('does not lock the file before the first statement', async () => {
      await store.transaction(async () => {
        await put(store, 'a')
      })
      expect(await ids()).toBe('a')
    })

    it('a transaction that failed while its statement waited for BEGIN writes nothing later', async () => {
      let release = (): void => {}
      let holder: Promise<void> | undefined
      await new Promise<void>((held) => {
        holder = store.transaction(async (tx) => {
          await put(tx, 'h')
          held()
          await new Promise<void>((resolve) => {
            release = resolve
          })
        })
      })
      const failed = store.transaction(async (tx) => {
        void put(tx, 'late')
        throw new Error('changed my mind')
      })
      await expect(failed).rejects.toThrow('changed my mind')
      release()
      await holder
      await put(store, 'x')
      expect(await ids()).toBe('hx')
    })

    it('commits nothing if the callback throws at any moment after starting a statement', async () => {
      for (let ticks = 0; ticks < 30; ticks++) {
        const failed = store.transaction(async (tx) => {
          void put(tx, `t${ticks}`)
          for (let i = 0; i < ticks; i++) await null
          throw new Error('undo')
        })
        const next = put(store, `n${ticks}`)
        await expect(failed).rejects.toThrow('undo')
        await next
      }
      expect(await ids()).not.toContain('t')
    })

    it('keeps statements in order, even if one is sent just as BEGIN completes', async () => {
      for (let ticks = 0; ticks < 12; ticks++) {
        await store.execute('delete from item')
        await put(store, 'a', 1)
        await store.transaction(async (tx) => {
          const first = tx.execute(sql`update item set amount = amount * 10`)
          for (let i = 0; i < ticks; i++) await null
          await Promise.all([first, tx.execute(sql`update item set amount = amount + 1`)])
        })
        expect(await store.query('select amount from item')).toEqual([{ amount: 11 }])
      }
    })

    it('removes an aborted transaction from the queue of writers', async () => {
      const stop = new AbortController()
      let waiting: Promise<unknown> | undefined
      await store.transaction(async (tx) => {
        await put(tx, 'a')
        waiting = codeOf(store.transaction((t) => put(t, 'b'), { signal: stop.signal }))
        const behind = put(store, 'c')
        await new Promise(setImmediate)
        stop.abort(new Error('stop'))
        await waiting
        void behind
      })
      expect(await waiting).toMatchObject({ message: 'stop' })
      await put(store, 'd')
      expect(await ids()).toBe('acd')
    })
  })

  describe('locks on the whole file', () => {
    const whileHeld = (within: () => Promise<unknown>) =>
      store.transaction(async (tx) => {
        await tx.lockRows('item', sql`1 = 1`)
        await within()
      })
    const lock = (tx: BegunTransaction, wait: 'nowait' | { waitTimeoutMs: number }) =>
      tx.lockRows('item', { id: 'a' }, { wait })

    it('applies nowait and waitTimeoutMs within one store and between two stores', async () => {
      const other = make()
      await whileHeld(async () => {
        for (const at of [store, other]) {
          expect(await codeOf(at.transaction((tx) => lock(tx, 'nowait')))).toBe('ROW_LOCKED')
          const startMs = performance.now()
          expect(await codeOf(at.transaction((tx) => lock(tx, { waitTimeoutMs: 60 })))).toBe('LOCK_TIMEOUT')
          expect(performance.now() - startMs).toBeGreaterThanOrEqual(55)
        }
      })
      await other.transaction((tx) => lock(tx, 'nowait'))
      await other.close()
    })

    it('reports not-applied if an autocommit statement times out before BEGIN', async () => {
      const other = make()
      await whileHeld(async () => {
        for (const at of [store, other]) {
          const error = await at
            .autocommit(sql`insert into item (id) values (${'a'})`, { timeoutMs: 40 })
            .catch((e: unknown) => e)
          expect(error).toMatchObject({ code: 'TRANSACTION_TIMEOUT', outcome: 'not-applied' })
        }
      })
      expect(await ids()).toBe('')
      await other.close()
    })

    it('applies waitTimeoutMs within one process even if it exceeds busyTimeoutMs', async () => {
      await store.close()
      store = make({ busyTimeoutMs: 20 })
      await whileHeld(async () => {
        expect(
          await codeOf(
            store.transaction((tx) => lock(tx, { waitTimeoutMs: 60 }), { retry: { maxAttempts: 1 } }),
          ),
        ).toBe('LOCK_TIMEOUT')
      })
    })

    it('does not count the wait for writers of this process against busyTimeoutMs', async () => {
      await store.close()
      store = make({ busyTimeoutMs: 200 })
      const other = make()
      let inner: Promise<unknown> | undefined
      await store.transaction(async (tx) => {
        await put(tx, 'a')
        inner = codeOf(store.transaction((t) => put(t, 'b'), { retry: { maxAttempts: 1 } }))
        await tx.store.clock.sleep(250)
      })
      expect(await inner).toBe('fulfilled')
      await other.close()
    })
  })

  it('waits for another process for at most busyTimeoutMs, without blocking the event loop', async () => {
    const holder = startFixture<{ held?: boolean }>(worker, { args: [path(), 'hold', '0', driver] })
    await holder.line((line) => line.held === true)
    const short = make({ busyTimeoutMs: 300 })
    let turns = 0
    const turning = setInterval(() => turns++, 5)
    const startMs = performance.now()
    expect(await codeOf(short.transaction((tx) => put(tx, 'a'), { retry: { maxAttempts: 1 } }))).toBe(
      'STORE_BUSY',
    )
    const tookMs = performance.now() - startMs
    clearInterval(turning)
    expect(tookMs).toBeGreaterThanOrEqual(295)
    expect(turns).toBeGreaterThan(3)
    expect(
      await codeOf(short.transaction((tx) => tx.lockRows('item', { id: 'a' }, { wait: 'nowait' }))),
    ).toBe('ROW_LOCKED')
    expect(await short.transaction((tx) => ids(tx), { readOnly: true })).toBe('')

    const waiting = put(store, 'a')
    await holder.kill()
    await waiting // killing the holder releases the file and discards its writes
    expect(await ids()).toBe('a')
    await short.close()
  })

  it('supports read-only and write transactions on an in-memory database', async () => {
    const memory = sqlite({ open: () => openSqlite(':memory:', driver) as never })
    const first = memory.transaction((tx) => tx.query('select 1 as one'), { readOnly: true })
    await memory.execute('create table item (id text primary key, amount integer not null)')
    expect(await first).toEqual([{ one: 1 }])
    await put(memory, 'a')
    expect(await memory.transaction((tx) => ids(tx), { readOnly: true })).toBe('a')
    expect(await codeOf(memory.transaction((tx) => put(tx, 'b'), { readOnly: true }))).toBe(
      'STATEMENT_FAILED',
    )
    await expect(
      memory.transaction(async (tx) => {
        await put(tx, 'c')
        throw new Error('undo')
      }),
    ).rejects.toThrow('undo')
    await put(memory, 'd')
    expect(await ids(memory)).toBe('ad')
    await memory.close()
  })

  it('reports a full disk as not-applied, and stays usable', async () => {
    await put(store, 'a')
    const [{ page_count: pages }] = (await store.query<{ page_count: number }>('pragma page_count')) as [
      { page_count: number },
    ]
    await store.query(`pragma max_page_count = ${pages + 2}`)
    const failed = store.transaction(async (tx) => {
      await put(tx, 'b')
      await tx.execute(sql`insert into item (id, amount) values (${'x'.repeat(100_000)}, 1)`)
    })
    expect(await failed.catch((e) => e)).toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
    await store.query('pragma max_page_count = 1000000')
    await put(store, 'c')
    expect(await ids()).toBe('ac')
  })

  it('reports an invalid parameter as a Holdfast error', async () => {
    for (const value of [{ a: 1 }, 2n ** 70n]) {
      const failed = await put(store, value as never).catch((e: unknown) => e)
      expect(failed).toMatchObject({ outcome: 'not-applied', code: 'PAYLOAD_INVALID' })
    }
    expect(await store.query('select * from item')).toEqual([])
  })

  it('reports a missing or invalid database file, and reopens it on the next call', async () => {
    let missing = true
    const late = make({
      open: () => openSqlite(missing ? folder.file('no/such/db') : path(), driver) as never,
    })
    expect(await late.query('select 1').catch((e) => e)).toMatchObject({
      code: 'STORE_UNAVAILABLE',
      outcome: 'not-applied',
    })
    missing = false
    await put(late, 'a')
    await late.close()
    writeFileSync(
      folder.file('text'),
      'this is not a database, only some text that is long enough for SQLite to read',
    )
    const text = make({ open: () => openSqlite(folder.file('text'), driver) as never })
    expect(await text.query('select * from item').catch((e) => e)).toMatchObject({
      code: 'STORE_UNAVAILABLE',
    })
    await text.close()
  })

  it('allows reads but rejects writes on a read-only connection', async () => {
    await put(store, 'a')
    const frozen = make({
      open: () => {
        const handle = openSqlite(path(), driver)
        handle.exec('pragma query_only = on')
        return handle as never
      },
    })
    expect(await frozen.transaction((tx) => ids(tx), { readOnly: true })).toBe('a')
    expect(await codeOf(put(frozen, 'b'))).toBe('STATEMENT_FAILED')
    await frozen.close()
  })

  it('close waits for running transactions, rejects new ones, and is idempotent', async () => {
    let closing: Promise<void> | undefined
    let behind: Promise<unknown> | undefined
    await store.transaction(async (tx) => {
      await put(tx, 'a')
      closing = store.close()
      expect(await codeOf(put(store, 'b'))).toBe('STORE_CLOSED')
      behind = store.close()
      await put(tx, 'c')
    })
    await Promise.all([closing, behind])
    expect(await codeOf(ids())).toBe('STORE_CLOSED')
    const again = make()
    expect(await ids(again)).toBe('ac')
    await again.close()
  })

  it('can close while connections are being opened', async () => {
    const fresh = make()
    const work = Promise.allSettled([put(fresh, 'a'), fresh.transaction((tx) => ids(tx), { readOnly: true })])
    await fresh.close()
    await work
    expect(await codeOf(put(fresh, 'b'))).toBe('STORE_CLOSED')
  })

  it.each(['before', 'after'])('reports an unknown outcome for a failure %s COMMIT', async (when) => {
    failpoints.arm(`store.commit.${when}`, 'throw', { times: 1 })
    const error = await store.transaction((tx) => put(tx, 'a')).catch((e) => e)
    expect(error).toMatchObject({ code: 'COMMIT_UNKNOWN', outcome: 'unknown' })
    expect(await ids()).toBe(when === 'after' ? 'a' : '')
  })
})

describe('sqlite across processes', () => {
  it('loses no update when four processes each increment a row 250 times', async () => {
    using folder = tempFolder('sqlite')
    const path = folder.file('db.sqlite')
    const store = sqlite({ open: () => openSqlite(path) as never })
    await store.execute('create table item (id text primary key, amount integer not null)')
    await store.execute("insert into item (id, amount) values ('sum', 0)")
    const workers = [1, 2, 3, 4].map(() =>
      startFixture<{ done?: boolean }>(worker, { args: [path, 'add', '250'] }),
    )
    await Promise.all(workers.map((w) => w.line((line) => line.done === true)))
    expect(await store.query('select amount from item')).toEqual([{ amount: 1000 }])
    await store.close()
  })
})
