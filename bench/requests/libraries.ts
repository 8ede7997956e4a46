/** The application's own statements, on each library. As in most applications, they are not prepared. */
import { and, eq, inArray, sql } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { integer, pgTable, text } from 'drizzle-orm/pg-core'
import type { Holdfast } from 'holdfast'
import { holdfast as holdfastOnDrizzle } from 'holdfast/drizzle'
import { holdfast as holdfastOnKysely } from 'holdfast/kysely'
import { holdfast as holdfastOnPg } from 'holdfast/pg'
import { Kysely, sql as kyselySql, PostgresDialect } from 'kysely'
import type pg from 'pg'
import type { Foreign } from '../../test/support/foreign.ts'
import { inTransaction } from '../lib/in-transaction.ts'

export interface Wallet {
  readonly id: number
  readonly balance: number
}

export interface Library {
  connect(): Holdfast<Foreign>
  transaction(work: (tx: Foreign) => Promise<unknown>): Promise<unknown>
  /** Runs statements outside a transaction. */
  readonly root: Foreign
  raw(tx: Foreign): (texts: TemplateStringsArray, ...values: unknown[]) => PromiseLike<unknown>
  insert(tx: Foreign, n: number): PromiseLike<unknown>
  lockWallets(tx: Foreign, ids: [number, number]): PromiseLike<Wallet[]>
  saveWallet(tx: Foreign, wallet: Wallet): PromiseLike<unknown>
  /** Returns the new version. */
  renameDish(tx: Foreign, id: number, version: number, name: string): Promise<number>
}

export const LIBRARIES = {
  pg: onPg,
  Drizzle: onDrizzle,
  /** As behind a pooler. */
  'pg, unprepared': (pool: pg.Pool): Library => ({
    ...onPg(pool),
    connect: () => holdfastOnPg(pool, { prepare: false }),
  }),
  Kysely: onKysely,
}
export type LibraryName = keyof typeof LIBRARIES

function onPg(pool: pg.Pool): Library {
  const LOCK = 'select * from wallet where id in ($1, $2) order by id for no key update'
  const RENAME =
    'update dish set name = $3, version = version + 1 where id = $1 and version = $2 returning version'
  return {
    connect: () => holdfastOnPg(pool),
    transaction: (work) => inTransaction(pool, work),
    root: pool,
    raw:
      (tx) =>
      (texts, ...values) =>
        tx.query(
          texts.reduce((before, next, i) => `${before}$${i}${next}`),
          values,
        ),
    insert: (tx, n) => tx.query('insert into effect values ($1)', [n]),
    lockWallets: async (tx, ids) => (await tx.query(LOCK, ids)).rows,
    saveWallet: (tx, { id, balance }) =>
      tx.query('update wallet set balance = $1 where id = $2', [balance, id]),
    renameDish: async (tx, id, version, name) =>
      (await tx.query(RENAME, [id, version, name])).rows[0].version,
  }
}

function onDrizzle(pool: pg.Pool): Library {
  const db = drizzle(pool)
  const effect = pgTable('effect', { n: integer() })
  const wallet = pgTable('wallet', { id: integer().primaryKey(), balance: integer() })
  const dish = pgTable('dish', { id: integer().primaryKey(), name: text(), version: integer() })
  return {
    connect: () => holdfastOnDrizzle(db),
    transaction: (work) => db.transaction(work),
    root: db,
    raw:
      (tx) =>
      (texts, ...values) =>
        tx.execute(sql(texts, ...values)),
    insert: (tx, n) => tx.insert(effect).values({ n }),
    lockWallets: (tx, ids) =>
      tx.select().from(wallet).where(inArray(wallet.id, ids)).orderBy(wallet.id).for('no key update'),
    saveWallet: (tx, { id, balance }) => tx.update(wallet).set({ balance }).where(eq(wallet.id, id)),
    async renameDish(tx, id, version, name) {
      const [row] = await tx
        .update(dish)
        .set({ name, version: sql`version + 1` })
        .where(and(eq(dish.id, id), eq(dish.version, version)))
        .returning({ version: dish.version })
      return row.version
    },
  }
}

function onKysely(pool: pg.Pool): Library {
  const db = new Kysely<Foreign>({ dialect: new PostgresDialect({ pool }) })
  return {
    connect: () => holdfastOnKysely(db, { pool }),
    transaction: (work) => db.transaction().execute(work),
    root: db,
    raw:
      (tx) =>
      (texts, ...values) =>
        kyselySql(texts, ...values).execute(tx),
    insert: (tx, n) => tx.insertInto('effect').values({ n }).execute(),
    lockWallets: (tx, ids) =>
      tx.selectFrom('wallet').selectAll().where('id', 'in', ids).orderBy('id').forNoKeyUpdate().execute(),
    saveWallet: (tx, { id, balance }) =>
      tx.updateTable('wallet').set({ balance }).where('id', '=', id).execute(),
    async renameDish(tx, id, version, name) {
      const row = await tx
        .updateTable('dish')
        .set({ name, version: kyselySql`version + 1` })
        .where('id', '=', id)
        .where('version', '=', version)
        .returning('version')
        .executeTakeFirstOrThrow()
      return row.version
    },
  }
}
