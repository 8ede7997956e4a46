/** A common interface for all libraries, on each of their drivers. */
import { createRequire } from 'node:module'
import type { Holdfast } from 'holdfast'
import type { AdapterOptions } from 'holdfast/adapter'
import type { Foreign } from '#support/foreign'
import * as adapters from './adapters.ts'

export type Work = (tx: Foreign) => unknown
export type Driver = 'pg' | 'postgres.js' | 'pglite' | 'sqlite'

export interface ManualTransaction {
  readonly tx: Foreign
  commit(): unknown
  rollback(): unknown
  release?(): unknown
}

export interface Library {
  /** The object on which the application runs statements outside a transaction. */
  readonly root: Foreign
  /** `copy` is another copy of Holdfast. */
  connect(options: AdapterOptions<Foreign>, copy?: typeof adapters): Holdfast<Foreign>
  /** Opens a transaction as the application does, without Holdfast. */
  transaction(work: Work): PromiseLike<unknown>
  /** Opens a transaction that has no callback, if the library can. */
  begin?(): Promise<ManualTransaction>
  nested(tx: Foreign, work: Work): PromiseLike<unknown>
  /** Writes a row of `item` in the library's usual way. */
  insert(tx: Foreign, id: number): unknown
  /** Builds such a write without running it, if the library's queries are lazy. */
  lazyInsert?(tx: Foreign, id: number): unknown
  raw(tx: Foreign, text: string): unknown
  /** Sets a column of `booking` in the library's usual way. */
  setDate?(tx: Foreign, column: string, date: Date): unknown
  /** Changes row 1 of `stock` with the library's own version check. `meanwhile` runs after the read. */
  takeFromStock?(tx: Foreign, meanwhile: () => unknown): Promise<void>
  /** The pool that the library shares with Holdfast, if it accepts one. */
  readonly pool?: Foreign
  close(): unknown
}

/** `at` is the URL or the file of the database. `max` is the size of the library's pool, if not its default. */
export interface Place {
  readonly load: NodeJS.Require
  readonly driver: Driver
  readonly at: string
  readonly max: number | undefined
  /** More options for Prisma 8, or for a library that has its own pool. */
  readonly settings?: object | undefined
  /** The schema of `item`. An ORM gets it as its own setting, and a driver as its search path. */
  readonly schema?: string | undefined
}

/**
 * Returns a `require` function that loads the libraries from the folder `version`. The version `root` loads
 * them from Holdfast's own development dependencies. The project `bundled` loads them from a minified bundle.
 */
export function loader(version: string): NodeJS.Require {
  const file = version === 'root' ? '../../../package.json' : `${version}/package.json`
  const load = createRequire(new URL(file, import.meta.url))
  if (!process.env.HOLDFAST_TEST_BUNDLED) return load
  const bundled: Record<string, () => unknown> = load('./.cache/bundled.cjs')
  return Object.assign((name: string) => bundled[name]?.() ?? load(name), load)
}

export function poolOf({ load, at, max }: Pick<Place, 'load' | 'at' | 'max'>): Foreign {
  return new (load('pg').Pool)({ connectionString: at, max }).on('error', () => {})
}

function clientOf(place: Place): Foreign {
  const { load, driver, at, max } = place
  if (driver === 'pg') return poolOf(place)
  if (driver === 'pglite') return new (load('@electric-sql/pglite').PGlite)()
  if (driver === 'sqlite')
    return new (load('./package.json').workspaces ? load('libsql') : load('better-sqlite3'))(at)
  const postgres = load('postgres').default ?? load('postgres')
  return postgres(at, { ...(max && { max }), onnotice() {}, transform: postgres.camel, ...place.settings })
}

function withSearchPath(place: Place): Place {
  return place.schema ? { ...place, at: `${place.at}?options=-csearch_path%3D${place.schema}` } : place
}

const closeClient = (client: Foreign) => (client.end ? client.end() : client.close())

async function between(
  run: (text: string) => unknown,
  [begin, commit, rollback]: readonly string[],
  work: () => unknown,
) {
  await run(begin as string)
  try {
    await work()
    await run(commit as string)
  } catch (error) {
    await run(rollback as string)
    throw error
  }
}

const TRANSACTION = ['begin', 'commit', 'rollback']

/** For libraries without nested transactions or a query builder. */
function inPlainSql(raw: Library['raw']): Pick<Library, 'raw' | 'nested' | 'insert'> {
  const savepoint = ['savepoint a', 'release a', 'rollback to a']
  return {
    raw,
    nested: (tx, work) =>
      between(
        (text) => raw(tx, text),
        savepoint,
        () => work(tx),
      ),
    insert: (tx, id) => raw(tx, `insert into item (id) values (${id})`),
  }
}

async function beginInSql(tx: Foreign, run: (text: string) => unknown): Promise<ManualTransaction> {
  await run('BEGIN')
  return { tx, commit: () => run('COMMIT'), rollback: () => run('ROLLBACK'), release: () => tx.release?.() }
}

const endedBy = (tx: Foreign): ManualTransaction => ({
  tx,
  commit: () => tx.commit(),
  rollback: () => tx.rollback(),
})

async function pg(place: Place): Promise<Library> {
  const root = poolOf(withSearchPath(place))
  return {
    ...inPlainSql((tx, text) => tx.query(text)),
    setDate: (tx, column, date) => tx.query(`update booking set ${column} = $1`, [date]),
    root,
    connect: (options, copy = adapters) => copy.onPg(root, options),
    async transaction(work) {
      const client = await root.connect()
      await between(
        (text) => client.query(text),
        TRANSACTION,
        () => work(client),
      ).finally(() => client.release())
    },
    async begin() {
      const client = await root.connect()
      return beginInSql(client, (text) => client.query(text))
    },
    close: () => root.end(),
  }
}

const drizzleOf =
  (name: string) =>
  async (place: Place): Promise<Library> => {
    const { load, driver } = place
    const folder = {
      pg: 'node-postgres',
      'postgres.js': 'postgres-js',
      pglite: 'pglite',
      sqlite: 'better-sqlite3',
    }[driver]
    const { pgTable, sqliteTable, integer } = load(`${name}/${driver === 'sqlite' ? 'sqlite' : 'pg'}-core`)
    const core = load(`${name}/pg-core`)
    const table = place.schema ? core.pgSchema(place.schema).table : (pgTable ?? sqliteTable)
    const item = table('item', { id: integer('id') })
    const booking = core.pgTable('booking', {
      day: core.date('day', { mode: 'date' }),
      starts: core.timestamp('starts'),
      paid: core.timestamp('paid', { withTimezone: true }),
    })
    const client = clientOf(place)
    const root = load(`${name}/${folder}`).drizzle({ client })
    const statement = (text: string) => load(name).sql.raw(text)
    const isSync = driver === 'sqlite'
    return {
      root,
      connect: (options, copy = adapters) => copy.onDrizzle(root, options),
      transaction: async (work) => root.transaction(work),
      nested: async (tx, work) => tx.transaction(work),
      insert: (tx, id) => tx.insert(item).values({ id })[isSync ? 'run' : 'execute'](),
      lazyInsert: (tx, id) => tx.insert(item).values({ id }),
      setDate: (tx, column, date) => tx.update(booking).set({ [column]: date }),
      raw: (tx, text) => (isSync ? tx.run(statement(text)) : tx.execute(statement(text)).execute()),
      close: () => closeClient(client),
    }
  }

export const libraries = {
  pg,
  drizzle: drizzleOf('drizzle-orm'),
  'drizzle 1.0': drizzleOf('drizzle-orm-1'),

  async 'postgres.js'(place) {
    const root = clientOf(withSearchPath(place))
    return {
      ...inPlainSql((tx, text) => tx.unsafe(text).execute()),
      root,
      connect: (options, copy = adapters) => copy.onPostgresJs(root, options),
      transaction: (work) => root.begin(work),
      nested: (tx, work) => tx.savepoint(work),
      lazyInsert: (tx, id) => tx`insert into item (id) values (${id})`,
      setDate: (tx, column, date) => tx`update booking set ${tx(column)} = ${date}`,
      close: () => root.end({ timeout: 0 }),
    }
  },

  async pglite(place) {
    const root = clientOf(place)
    if (place.schema) await root.exec(`set search_path = ${place.schema}`)
    return {
      ...inPlainSql((tx, text) => tx.query(text)),
      root,
      connect: (options, copy = adapters) => copy.onPglite(root, options),
      setDate: (tx, column, date) => tx.query(`update booking set ${column} = $1`, [date]),
      transaction: (work) => root.transaction(work),
      close: () => root.close(),
    }
  },

  async sqlite(place) {
    const root = clientOf(place)
    return {
      ...inPlainSql((tx, text) => tx.exec(text)),
      root,
      connect: (options, copy = adapters) => copy.onSqlite(root, options),
      transaction: async (work) => root.transaction(() => work(root))(),
      begin: () => beginInSql(root, (text) => root.exec(text)),
      nested: async (tx, work) => tx.transaction(() => work(tx))(),
      close: () => root.close(),
    }
  },

  async kysely(place) {
    const { Kysely, PostgresDialect, SqliteDialect, CompiledQuery, CamelCasePlugin } = place.load('kysely')
    const client = clientOf(place)
    const pool = place.driver === 'pg' ? client : undefined
    const dialect = pool ? new PostgresDialect({ pool }) : new SqliteDialect({ database: client })
    const kysely = new Kysely({ dialect, plugins: [new CamelCasePlugin()] })
    const root = place.schema ? kysely.withSchema(place.schema) : kysely
    return {
      ...inPlainSql((tx, text) => tx.executeQuery(CompiledQuery.raw(text))),
      root,
      pool,
      connect: (options, copy = adapters) => copy.onKysely(root, options),
      transaction: (work) => root.transaction().execute(async (tx: Foreign) => work(tx)),
      async begin() {
        const tx = await root.startTransaction().execute()
        return { tx, commit: () => tx.commit().execute(), rollback: () => tx.rollback().execute() }
      },
      insert: (tx, id) => tx.insertInto('item').values({ id }).execute(),
      lazyInsert: (tx, id) => tx.insertInto('item').values({ id }),
      setDate: (tx, column, date) => tx.updateTable('booking').set(column, date).execute(),
      close: () => closeClient(client),
    }
  },

  async typeorm({ load, driver, at, max, schema }) {
    const { DataSource, EntitySchema } = load('typeorm')
    const item = new EntitySchema({ name: 'item', columns: { id: { type: 'int', primary: true } } })
    const booking = new EntitySchema({
      name: 'booking',
      columns: {
        id: { type: 'int', primary: true },
        day: { type: 'date' },
        starts: { type: 'timestamp' },
        paid: { type: 'timestamptz' },
      },
    })
    const place =
      driver === 'pg'
        ? { type: 'postgres', url: at, poolSize: max, schema, entities: [item, booking] }
        : { type: 'better-sqlite3', database: at, entities: [item] }
    const source = await new DataSource(place).initialize()
    return {
      root: source.manager,
      connect: (options, copy = adapters) => copy.onTypeOrm(source, options),
      transaction: (work) => source.transaction(work),
      async begin() {
        const runner = source.createQueryRunner()
        await runner.startTransaction()
        return {
          tx: runner.manager,
          commit: () => runner.commitTransaction(),
          rollback: () => runner.rollbackTransaction(),
          release: () => runner.release(),
        }
      },
      nested: (tx, work) => tx.transaction(work),
      insert: (tx, id) => tx.getRepository(item).save({ id }),
      lazyInsert: (tx, id) => tx.createQueryBuilder().insert().into(item).values({ id }),
      setDate: (tx, column, date) => tx.update(booking, 1, { [column]: date }),
      raw: (tx, text) => tx.query(text),
      close: () => source.destroy(),
    }
  },

  async knex({ load, driver, at, max, settings, schema }) {
    const place =
      driver === 'pg'
        ? { client: 'pg', connection: at, searchPath: schema, ...(max && { pool: { min: 0, max } }) }
        : { client: 'better-sqlite3', connection: { filename: at }, useNullAsDefault: true }
    const root = load('knex')({ ...place, ...settings, log: { warn() {} } })
    return {
      root,
      connect: (options, copy = adapters) => copy.onKnex(root, options),
      transaction: (work) => root.transaction(async (tx: Foreign) => work(tx)),
      begin: async () => endedBy(await root.transaction()),
      nested: (tx, work) => tx.transaction(async (inner: Foreign) => work(inner)),
      insert: async (tx, id) => await tx('item').insert({ id }),
      lazyInsert: (tx, id) => tx('item').insert({ id }),
      setDate: (tx, column, date) => tx('booking').update(column, date),
      raw: (tx, text) => tx.raw(text).then(),
      close: () => root.destroy(),
    }
  },

  async sequelize({ load, at, max, settings, schema }) {
    const root = new (load('sequelize').Sequelize)(at, {
      logging: false,
      ...settings,
      ...(max && { pool: { max } }),
    })
    const item = root.define('item', {}, { tableName: 'item', timestamps: false, schema })
    const { DATE, DATEONLY } = load('sequelize').DataTypes
    const booking = root.define(
      'booking',
      { day: DATEONLY, starts: DATE, paid: DATE },
      { tableName: 'booking', timestamps: false },
    )
    const stock = root.define(
      'stock',
      { items: 'integer' },
      { tableName: 'stock', timestamps: false, version: true },
    )
    const on = (tx: Foreign) => (tx === root ? {} : { transaction: tx })
    return {
      root,
      connect: (options, copy = adapters) => copy.onSequelize(root, options),
      transaction: (work) => root.transaction(work),
      begin: async () => endedBy(await root.transaction()),
      nested: (transaction, work) => root.transaction({ transaction }, work),
      insert: async (tx, id) => await item.create({ id }, on(tx)),
      setDate: (tx, column, date) => booking.update({ [column]: date }, { where: {}, ...on(tx) }),
      raw: (tx, text) => root.query(text, on(tx)),
      async takeFromStock(tx, meanwhile) {
        const row = await stock.findByPk(1, on(tx))
        await meanwhile()
        await row.update({ items: row.items - 1 }, on(tx))
      },
      close: () => root.close(),
    }
  },

  async 'mikro-orm'({ load, driver, at, max, settings, schema }) {
    const { MikroORM, EntitySchema } = load(`@mikro-orm/${driver === 'pg' ? 'postgresql' : 'sqlite'}`)
    const item = new EntitySchema({ name: 'item', properties: { id: { type: 'integer', primary: true } } })
    const place = driver === 'pg' ? { clientUrl: at, ...(max && { pool: { min: 0, max } }) } : { dbName: at }
    const stock = new EntitySchema({
      name: 'stock',
      properties: {
        id: { type: 'integer', primary: true },
        items: { type: 'integer' },
        version: { type: 'integer', version: true },
      },
    })
    const booking = new EntitySchema({
      name: 'booking',
      properties: {
        id: { type: 'integer', primary: true },
        day: { type: 'Date', columnType: 'date' },
        starts: { type: 'Date', columnType: 'timestamp' },
        paid: { type: 'Date' },
      },
    })
    const orm = await MikroORM.init({ ...place, ...settings, schema, entities: [item, stock, booking] })
    return {
      root: orm.em.fork(),
      connect: (options, copy = adapters) => copy.onMikroOrm(orm, options),
      transaction: (work) => orm.em.fork().transactional(work),
      async begin() {
        const em = orm.em.fork()
        await em.begin()
        return endedBy(em)
      },
      nested: (em, work) => em.transactional(work),
      insert: (em, id) => em.persist(em.create(item, { id })).flush(),
      lazyInsert: (em, id) => em.createQueryBuilder(item).insert({ id }),
      setDate: (em, column, date) => em.nativeUpdate(booking, 1, { [column]: date }),
      raw: (em, text) => em.execute(text, [], /^select/.test(text) ? 'all' : 'run'),
      async takeFromStock(em, meanwhile) {
        const row = await em.findOne(stock, 1)
        await meanwhile()
        row.items -= 1
      },
      close: () => orm.close(),
    }
  },

  async prisma(place) {
    const { load, driver, at } = place
    const pool = driver === 'pg' ? poolOf(place) : undefined
    const { PrismaClient } = load(pool ? 'generated-postgresql' : 'generated-sqlite')
    const drivers = load(`@prisma/adapter-${pool ? 'pg' : 'better-sqlite3'}`)
    const adapter = pool
      ? new drivers.PrismaPg(pool, { schema: place.schema })
      : new drivers.PrismaBetterSqlite3({ url: `file:${at}` })
    const root = new PrismaClient({ adapter }).$extends({})
    return {
      raw: (tx, text) => tx.$executeRawUnsafe(text).then(),
      root,
      pool,
      connect: (options, copy = adapters) => copy.onPrisma(root, options),
      transaction: (work) =>
        root.$transaction(async (tx: Foreign) => work(tx), { maxWait: 60_000, timeout: 60_000 }),
      nested: (tx, work) => tx.$transaction(async (inner: Foreign) => work(inner)),
      insert: (tx, id) => tx.item.create({ data: { id } }).then(),
      lazyInsert: (tx, id) => tx.item.create({ data: { id } }),
      setDate: (tx, column, date) => tx.$executeRawUnsafe(`update booking set ${column} = $1`, date),
      close: () => root.$disconnect().then(() => pool?.end()),
    }
  },

  async 'prisma 8'(place) {
    const { load, schema = 'public', settings } = place
    const { defineContract, postgres15, postgresDriver } = load('@prisma/orm-postgres/contract-builder')
    const contract = defineContract(
      { requiredCapabilities: [...postgres15, ...postgresDriver], namespaces: ['acme'] },
      ({ field, model, type }: Foreign) => {
        const id = field.column(type.Int()).id()
        const dates = {
          day: field.column(type.Date()),
          starts: field.column(type.DateTime({ storage: 'timestamp' })),
          paid: field.column(type.DateTime()),
        }
        return {
          models: {
            item: model('item', { fields: { id }, ...(place.schema && { namespace: schema }) }),
            booking: model('booking', { fields: { id, ...dates } }),
          },
        }
      },
    )
    const pool = poolOf(place)
    const root = load('@prisma/orm-postgres/runtime').default({ contract, pg: pool, ...settings })
    const template = (text: string) => Object.assign([text], { raw: [text] })
    return {
      root,
      pool,
      connect: (options, copy = adapters) => copy.onPrisma(root, options),
      transaction: (work) => root.transaction(work),
      nested: (tx, work) => tx.transaction(work),
      insert: (tx, id) => tx.orm[schema].item.create({ id }),
      lazyInsert: (tx, id) => tx.sql[schema].item.insert([{ id }]).build(),
      setDate: (tx, column, date) =>
        tx.orm.public.booking
          .where({ id: 1 })
          .updateAndCount({ [column]: column === 'day' ? date.toISOString().slice(0, 10) : date }),
      raw: (tx, text) => tx.execute(tx.raw.sql(template(text)).affectedCount().build()),
      close: () => root.close().then(() => pool.end()),
    }
  },

  /** An adapter that has only the public interface. */
  async custom(place) {
    const library = await pg(place)
    const open = new WeakSet<object>()
    const transaction = (work: Work) =>
      library.transaction(async (client) => {
        const query = async (...given: unknown[]) => {
          if (!open.has(tx)) throw new Error('the transaction has ended')
          return client.query(...given)
        }
        const tx = { query }
        open.add(tx)
        await (async () => work(tx))().finally(() => open.delete(tx))
      })
    const adapter = {
      name: 'custom',
      maxConnections: place.max,
      database: 'postgres',
      transaction,
      query: (tx: Foreign, { text, values }: Foreign) => tx.query(text, values),
      isTransaction: (tx: object) => open.has(tx),
    } as const
    return {
      ...library,
      pool: library.root,
      transaction,
      connect: (options, copy = adapters) => copy.fromAdapter(adapter, options),
    }
  },
} satisfies Record<string, (place: Place) => Promise<Library>>
