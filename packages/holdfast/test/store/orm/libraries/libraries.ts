/**
 * A common interface for all libraries. Pools have size 1, so a call that needs a second connection hangs.
 */
import { createRequire } from 'node:module'
import type { Foreign } from '../../../../src/store/orm/watch.ts'

type Work = (tx: Foreign) => Promise<unknown>

export interface Library {
  readonly root: Foreign
  transaction(work: Work): Promise<unknown>
  nested(tx: Foreign, work: Work): Promise<unknown>
  /** Writes a row of `item` in the library's usual way. */
  insert(tx: Foreign, id: number): Promise<unknown>
  /** Runs raw SQL. `text` uses PostgreSQL's placeholders (`$1`, `$2`, ...). */
  raw(tx: Foreign, text: string, values?: unknown[]): Promise<unknown>
  /** Wraps `tx.client` as the documentation shows. */
  adopt?: ((client: Foreign, work: Work) => Promise<unknown>) | undefined
  /** True if the library uses the same object for successive transactions. */
  readonly reusesHandle?: boolean
  close(): Promise<unknown>
}

/**
 * Returns a `require` function that loads the libraries from the folder `version`. The version `root` loads
 * them from Holdfast's own development dependencies.
 */
export function loader(version: string): NodeJS.Require {
  return createRequire(
    new URL(
      version === 'root' ? '../../../../../../package.json' : `${version}/package.json`,
      import.meta.url,
    ),
  )
}

const isPostgres = (at: string) => at.startsWith('postgres')
const marks = (text: string) => text.replace(/\$\d+/g, '?')
const poolOf = (load: NodeJS.Require, at: string) => new (load('pg').Pool)({ connectionString: at, max: 1 })

async function between(
  run: (text: string) => Promise<unknown>,
  [begin, commit, rollback]: readonly [string, string, string],
  work: () => Promise<unknown>,
) {
  await run(begin)
  try {
    await work()
    await run(commit)
  } catch (error) {
    await run(rollback)
    throw error
  }
}
const SAVEPOINT = ['savepoint a', 'release a', 'rollback to a'] as const

async function typeorm(load: NodeJS.Require, at: string): Promise<Library> {
  const { DataSource, EntitySchema } = load('typeorm')
  const item = new EntitySchema({ name: 'item', columns: { id: { type: 'int', primary: true } } })
  const place = isPostgres(at)
    ? { type: 'postgres', url: at, poolSize: 1 }
    : { type: 'better-sqlite3', database: at }
  const root = await new DataSource({ ...place, entities: [item] }).initialize()
  return {
    root: root.manager,
    transaction: (work) => root.transaction(work),
    nested: (tx, work) => (tx.manager ?? tx).transaction(work),
    insert: (tx, id) => (tx.manager ?? tx).save(item, { id }),
    raw: (tx, text, values) => tx.query(text, values),
    adopt: isPostgres(at)
      ? (client, work) =>
          work(Object.assign(root.createQueryRunner(), { databaseConnection: client }).manager)
      : undefined,
    reusesHandle: !isPostgres(at),
    close: () => root.destroy(),
  }
}

export const libraries = {
  async pg(load, at) {
    const root = poolOf(load, at)
    return {
      root,
      async transaction(work) {
        const client = await root.connect()
        await between(
          (text) => client.query(text),
          ['begin', 'commit', 'rollback'],
          () => work(client),
        ).finally(() => client.release())
      },
      nested: (tx, work) =>
        between(
          (text) => tx.query(text),
          SAVEPOINT,
          () => work(tx),
        ),
      insert: (tx, id) => tx.query('insert into item (id) values ($1)', [id]),
      raw: (tx, text, values) => tx.query(text, values),
      adopt: (client, work) => work(client),
      reusesHandle: true,
      close: () => root.end(),
    }
  },

  async kysely(load, at) {
    const { Kysely, PostgresDialect, SqliteDialect, CompiledQuery } = load('kysely')
    const on = (driver: Foreign) =>
      new Kysely({
        dialect: isPostgres(at)
          ? new PostgresDialect({ pool: driver })
          : new SqliteDialect({ database: driver }),
      })
    const root = on(isPostgres(at) ? poolOf(load, at) : load('better-sqlite3')(at))
    const raw: Library['raw'] = (tx, text, values) => tx.executeQuery(CompiledQuery.raw(text, values))
    return {
      root,
      transaction: (work) => root.transaction().execute(work),
      nested: (tx, work) =>
        between(
          (text) => raw(tx, text),
          SAVEPOINT,
          () => work(tx),
        ),
      insert: (tx, id) => tx.insertInto('item').values({ id }).execute(),
      raw,
      adopt: (client, work) => work(on(client)),
      close: () => root.destroy(),
    }
  },

  async drizzle(load, at) {
    const { drizzle } = load('drizzle-orm/node-postgres')
    const { pgTable, integer } = load('drizzle-orm/pg-core')
    const { sql } = load('drizzle-orm')
    const item = pgTable('item', { id: integer('id') })
    const pool = poolOf(load, at)
    const root = drizzle(pool)
    return {
      root,
      transaction: (work) => root.transaction(work),
      nested: (tx, work) => tx.transaction(work),
      insert: (tx, id) => tx.insert(item).values({ id }),
      raw: (tx, text, values = []) => tx.execute(sql(text.split(/\$\d+/), ...values)),
      adopt: (client, work) => work(drizzle(client)),
      close: () => pool.end(),
    }
  },

  typeorm,

  async queryRunner(load, at) {
    const library = await typeorm(load, at)
    return { ...library, transaction: (work) => library.transaction((manager) => work(manager.queryRunner)) }
  },

  async knex(load, at) {
    const place = isPostgres(at)
      ? { client: 'pg', connection: at }
      : { client: 'better-sqlite3', connection: { filename: at }, useNullAsDefault: true }
    const root = load('knex')({ ...place, pool: { min: 0, max: 1 } })
    return {
      root,
      transaction: (work) => root.transaction(work),
      nested: (tx, work) => tx.transaction(work),
      insert: (tx, id) => tx('item').insert({ id }),
      raw: (tx, text, values = []) => tx.raw(marks(text), values),
      adopt: (connection, work) => root.transaction(work, { connection }),
      close: () => root.destroy(),
    }
  },

  async sequelize(load, at) {
    const { Sequelize, Transaction } = load('sequelize')
    const root = new Sequelize(at, { logging: false, pool: { max: 1 } })
    const item = root.define('item', {}, { tableName: 'item', timestamps: false })
    return {
      root,
      transaction: (work) => root.transaction(work),
      nested: (transaction, work) => root.transaction({ transaction }, work),
      insert: (transaction, id) => item.create({ id }, { transaction }),
      raw: (transaction, text, bind) => root.query(text, { transaction, bind }),
      adopt: (connection, work) => work(Object.assign(new Transaction(root, {}), { connection })),
      close: () => root.close(),
    }
  },

  async mikroOrm(load, at) {
    const isOnKnex = '@mikro-orm/better-sqlite' in load('./package.json').dependencies
    const { MikroORM, EntitySchema } = load(
      `@mikro-orm/${isPostgres(at) ? 'postgresql' : isOnKnex ? 'better-sqlite' : 'sqlite'}`,
    )
    const item = new EntitySchema({ name: 'item', properties: { id: { type: 'integer', primary: true } } })
    const place = isPostgres(at) ? { clientUrl: at, pool: { min: 0, max: 1 } } : { dbName: at }
    const orm = await MikroORM.init({ ...place, entities: [item] })
    const { Kysely, PostgresDialect } = load('kysely')
    const adopt: Library['adopt'] = async (client, work) => {
      const run = (ctx: unknown) => orm.em.fork().transactional(work, { ctx })
      if (isOnKnex) return orm.em.getKnex().transaction(run, { connection: client })
      const em = orm.em.fork()
      em.setTransactionContext(new Kysely({ dialect: new PostgresDialect({ pool: client }) }))
      await work(em)
      return em.flush()
    }
    return {
      root: orm.em.fork(),
      transaction: (work) => orm.em.fork().transactional(work),
      nested: (em, work) => em.transactional(work),
      insert: (em, id) => em.persist(em.create(item, { id })).flush(),
      raw: (em, text, values) => em.execute(marks(text), values),
      adopt: isPostgres(at) ? adopt : undefined,
      reusesHandle: true, // an entity manager follows the transaction of the asynchronous context
      close: () => orm.close(),
    }
  },

  async prisma(load, at) {
    const { PrismaClient } = load(isPostgres(at) ? 'generated-postgresql' : 'generated-sqlite')
    const { PrismaPg, PrismaBetterSqlite3, PrismaBetterSQLite3 } = load(
      `@prisma/adapter-${isPostgres(at) ? 'pg' : 'better-sqlite3'}`,
    )
    const adapter = isPostgres(at)
      ? new PrismaPg({ connectionString: at, max: 1 })
      : new (PrismaBetterSqlite3 ?? PrismaBetterSQLite3)({ url: `file:${at}` })
    const root = new PrismaClient({ adapter }).$extends({})
    const raw: Library['raw'] = (tx, text, values = []) => tx.$executeRawUnsafe(text, ...values)
    return {
      root,
      transaction: (work) => root.$transaction(work, { maxWait: 60_000, timeout: 60_000 }),
      nested: (tx, work) =>
        tx.$transaction?.(work) ??
        between(
          (text) => raw(tx, text),
          SAVEPOINT,
          () => work(tx),
        ),
      insert: (tx, id) => tx.item.create({ data: { id } }),
      raw,
      close: () => root.$disconnect(),
    }
  },
} satisfies Record<string, (load: NodeJS.Require, at: string) => Promise<Library>>
