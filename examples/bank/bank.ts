/** Access to one account in a real database, both through Holdfast and through the plain driver. */

import { DatabaseSync } from 'node:sqlite'
import { type Holdfast, holdfast, type OwnTransaction } from 'holdfast'

export type Address =
  { readonly kind: 'sqlite'; readonly path: string } | { readonly kind: 'postgres'; readonly url: string }

export const TABLE = 'holdfast_example_account'

/** Access to the account without Holdfast. Each client has its own connection. */
export interface RawAccount {
  read(): Promise<number>
  /** Reads the balance with `select … for update`. SQLite does not support that statement. */
  readForUpdate(): Promise<number>
  write(balance: number): Promise<void>
  begin(): Promise<void>
  commit(): Promise<void>
  rollback(): Promise<void>
}

export interface Bank {
  readonly kind: Address['kind']
  readonly hf: Holdfast<OwnTransaction>
  connect(): Promise<RawAccount>
  close(): Promise<void>
}

export async function openBank(address: Address, clients: number): Promise<Bank> {
  return address.kind === 'sqlite' ? openSqlite(address.path) : openPostgres(address.url, clients)
}

/** Creates the account, or resets its balance to 0. */
export async function createAccount({ hf }: Bank): Promise<void> {
  await hf.transaction(async (tx) => {
    await tx.execute(
      `create table if not exists ${TABLE} (id integer primary key, balance integer not null, version bigint not null)`,
    )
    await tx.execute(`delete from ${TABLE}`)
    await tx.execute(`insert into ${TABLE} (id, balance, version) values (1, 0, 1)`)
  })
}

export async function balanceOf({ hf }: Bank): Promise<number> {
  const [row] = await hf.transaction((tx) => tx.query(`select balance from ${TABLE} where id = 1`))
  return Number(row?.balance)
}

export async function removeAccount({ hf }: Bank): Promise<void> {
  await hf.transaction((tx) => tx.execute(`drop table ${TABLE}`))
}

/** The members of `node:sqlite` and `libsql` that this example uses. */
async function openSqlite(path: string): Promise<Bank> {
  const hf = holdfast(`sqlite:${path}`)
  await hf.transaction((tx) => tx.query('select 1')) // the first connection switches the file to WAL
  const handles: DatabaseSync[] = []
  return {
    kind: 'sqlite',
    hf,
    async connect() {
      const db = new DatabaseSync(path)
      handles.push(db)
      // Most applications set a busy timeout. `begin` disables it for the duration of a transaction.
      const enableBusyTimeout = (): void => void db.exec('pragma busy_timeout = 5000')
      enableBusyTimeout()
      db.exec('pragma synchronous = full')
      const read = db.prepare(`select balance from ${TABLE} where id = 1`)
      return {
        read: async () => Number((read.all()[0] as { balance: number }).balance),
        readForUpdate: async () => {
          db.prepare(`select balance from ${TABLE} where id = 1 for update`)
          throw new Error('unreachable: SQLite has no FOR UPDATE')
        },
        // Do not use a prepared statement here. After SQLITE_BUSY, libsql keeps a prepared statement's
        // snapshot open, so all later reads on the connection would return a stale balance.
        write: async (balance) =>
          void db.exec(`update ${TABLE} set balance = ${Math.trunc(balance)} where id = 1`),
        begin: async () => {
          // Do not let SQLite wait for the lock. The wait would block the event loop, so the client that
          // holds the lock could not continue.
          db.exec('pragma busy_timeout = 0')
          db.exec('begin')
        },
        commit: async () => {
          db.exec('commit')
          enableBusyTimeout()
        },
        rollback: async () => {
          if (db.isTransaction) db.exec('rollback')
          enableBusyTimeout()
        },
      }
    },
    async close() {
      for (const db of handles) db.close()
      await hf.close()
    },
  }
}

async function openPostgres(url: string, clients: number): Promise<Bank> {
  const { default: pg } = await import('pg')
  const hf = holdfast(url)
  const rawPool = new pg.Pool({ connectionString: url, max: clients })
  rawPool.on('error', () => {})
  const connected: { release(): void }[] = []
  const read = `select balance from ${TABLE} where id = 1`
  return {
    kind: 'postgres',
    hf,
    async connect() {
      const client = await rawPool.connect()
      connected.push(client)
      return {
        read: async () => (await client.query(read)).rows[0].balance as number,
        readForUpdate: async () => (await client.query(`${read} for update`)).rows[0].balance as number,
        write: async (balance) => {
          await client.query(`update ${TABLE} set balance = $1 where id = 1`, [balance])
        },
        begin: async () => void (await client.query('begin')),
        commit: async () => void (await client.query('commit')),
        rollback: async () => void (await client.query('rollback')),
      }
    },
    async close() {
      for (const client of connected) client.release()
      await Promise.all([hf.close(), rawPool.end()])
    },
  }
}
