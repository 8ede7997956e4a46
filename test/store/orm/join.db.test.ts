import BetterSqlite3 from 'better-sqlite3'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { type FreshPool, freshPool, inTransaction } from '#support/postgres'
import { postgres, sqlite } from '#support/store-engines'
import { LONG_WAIT_MS } from '#support/time/limits'
import { sql } from '../../../src/store/sql/sql.ts'
import type { JoinedTransaction, Store } from '../../../src/store/store.ts'
import { join } from './join.ts'

/** Writes the items that `publish` below has queued until the end of the callback. */
const queued = async (
  tx: { execute: JoinedTransaction['execute'] },
  items: readonly number[],
): Promise<void> => {
  for (const id of items) await tx.execute(sql`insert into theirs (id) values (${id})`)
}
async function publish(tx: JoinedTransaction): Promise<void> {
  await tx.execute(sql`insert into theirs (id) values (${1})`)
  tx.beforeCommit(queued, 2)
  tx.beforeCommit(queued, 3)
}

describe('join on PostgreSQL', () => {
  let database: FreshPool
  let store: Store
  beforeAll(async () => {
    database = await freshPool()
    store = postgres(database.pool)
    await store.execute('create table mine (id int primary key); create table theirs (id int primary key)')
  })
  afterAll(() => database.drop())
  beforeEach(() => store.execute('truncate mine, theirs'))
  const stored = async () => [
    (await database.pool.query('select count(*)::int as n from mine')).rows[0].n,
    (await database.pool.query('select count(*)::int as n from theirs')).rows[0].n,
  ]

  const open = (work: (handle: object) => Promise<void>) =>
    inTransaction(database.pool, async (client) => {
      await client.query('insert into mine values (1)')
      await work(client)
    })

  it("commits together with the application's rows", async () => {
    await open(async (handle) => {
      expect(await join(store, handle, (tx) => publish(tx).then(() => 'result'))).toBe('result')
      expect(await stored()).toEqual([0, 0])
    })
    expect(await stored()).toEqual([1, 3])
  })

  it("rolls back together with the application's rows", async () => {
    const failed = open(async (handle) => {
      await join(store, handle, publish)
      throw new Error('undo')
    })
    await expect(failed).rejects.toThrow('undo')
    expect(await stored()).toEqual([0, 0])
  })

  it("reads the application's writes, locks rows, and translates errors", async () => {
    await open(async (handle) => {
      await join(store, handle, async (tx) => {
        expect(tx.joined).toBe(true)
        expect(await tx.query(sql`select id from mine where id = ${1}`)).toEqual([{ id: 1 }])
        expect(await tx.lockRows('mine', { id: 1 }, { wait: { waitTimeoutMs: LONG_WAIT_MS } })).toEqual([
          { id: 1 },
        ])
        expect(await tx.execute(sql`update mine set id = ${1}`)).toBe(1)
      })
    })
    await store.execute('truncate mine')
    const failed = open((handle) =>
      join(store, handle, (tx) => tx.execute(sql`insert into mine (id) values (${1})`)).then(() => {}),
    )
    await expect(failed).rejects.toMatchObject({ code: 'CONSTRAINT_VIOLATED', details: { kind: 'unique' } })
  })

  it('discards queued items and ends tx if the callback throws', async () => {
    let leaked: JoinedTransaction | undefined
    await open(async (handle) => {
      await join(store, handle, async (tx) => {
        leaked = tx
        tx.beforeCommit(queued, 9)
        throw new Error('changed my mind')
      }).catch(() => {})
      await expect(leaked?.query('select 1')).rejects.toMatchObject({ code: 'TRANSACTION_STATE' })
    })
    expect(await stored()).toEqual([1, 0])
  })

  it('rejects a client without a transaction', async () => {
    const client = await database.pool.connect()
    const failed = join(store, client, publish).finally(() => client.release())
    await expect(failed).rejects.toMatchObject({ code: 'CONFIG_INVALID', outcome: 'not-applied' })
    await expect(failed).rejects.toThrow(/no transaction is open/)
    expect(await stored()).toEqual([0, 0])
  })

  it('does not send queued statements after ROLLBACK', async () => {
    const client = await database.pool.connect()
    await client.query('begin')
    const failed = join(store, client, (tx) =>
      Promise.all(
        [1, 1, 2, 3, 4].map((id, i) =>
          tx.execute(i === 1 ? sql`select 1 / ${0}::int` : sql`insert into theirs (id) values (${id})`),
        ),
      ),
    )
    await expect(failed).rejects.toMatchObject({ code: 'STATEMENT_FAILED' })
    await client.query('rollback')
    await client.query('select 1')
    client.release()
    expect(await stored()).toEqual([0, 0])
  })

  it('creates a separate signal for each joined transaction', async () => {
    const client = await database.pool.connect()
    await client.query('begin')
    const signal = () => join(store, client, async (tx) => tx.signal)
    expect(await signal()).not.toBe(await signal())
    await client.query('rollback')
    client.release()
  })

  it('asks the server whether a transaction is open if pg is too old to report it', async () => {
    const client = await database.pool.connect()
    const old = { query: client.query.bind(client), escapeIdentifier: client.escapeIdentifier, end() {} }
    const failed = join(store, old, publish)
    await expect(failed).rejects.toThrow(/no transaction is open on the pg handle/)
    await old.query('begin')
    await join(store, old, publish)
    await old.query('commit')
    client.release()
    expect(await stored()).toEqual([0, 3])
  })
})

describe('join on SQLite, with better-sqlite3', () => {
  const folder = tempFolder('join')
  const open = () => new BetterSqlite3(folder.file('db'))
  let store: Store
  let db: BetterSqlite3.Database
  beforeAll(async () => {
    store = sqlite({ open })
    await store.execute('create table mine (id integer primary key)')
    await store.execute('create table theirs (id integer primary key)')
    db = open()
  })
  afterAll(async () => {
    db.close()
    await store.close()
    folder.remove()
  })
  beforeEach(() => void db.exec('delete from mine; delete from theirs'))
  const stored = async () => {
    const [row] = await store.query<{ m: number; t: number }>(
      'select (select count(*) from mine) as m, (select count(*) from theirs) as t',
    )
    return [row?.m, row?.t]
  }

  it('joins a manually opened transaction with an asynchronous callback', async () => {
    db.exec('begin')
    await join(store, db, publish)
    db.exec('rollback')
    expect(await stored()).toEqual([0, 0])
    db.exec('begin')
    await join(store, db, publish)
    db.exec('commit')
    expect(await stored()).toEqual([0, 3])
  })

  it('rejects handles that have no open transaction', async () => {
    await expect(join(store, db, publish)).rejects.toThrow(/no transaction is open/)
    expect(await stored()).toEqual([0, 0])
  })
})
