/** The codec must accept whatever a step can get from its library, and must not store the connection. */
import { createRequire } from 'node:module'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import type { Foreign } from '#support/foreign'
import { freshDatabase } from '#support/postgres'
import { decodeResult, encodeResult } from '../../../src/core/validation/codec.ts'

const load = createRequire(new URL('newest/package.json', import.meta.url))
const at = new Date('2020-01-02T03:04:05Z')
const SELECT = `select timestamptz '${at.toISOString()}' as at, bytea 'ok' as bytes`
const UPDATE = 'update item set at = at'
const row = { at, bytes: Buffer.from('ok') }

let database: Awaited<ReturnType<typeof freshDatabase>>
beforeAll(async () => {
  database = await freshDatabase()
  const client = new (load('pg').Client)(database.url)
  await client.connect()
  await client.query(
    `create table item (id integer primary key, at timestamptz, parent_id integer); insert into item values (1, '${at.toISOString()}', 1)`,
  )
  await client.end()
})
afterAll(() => database.drop())

function stored(value: unknown): Foreign {
  const text = encodeResult('result', value, 2_000)
  expect(text).not.toContain(new URL(database.url).pathname.slice(1))
  return decodeResult(text)
}

const pool = () => new (load('pg').Pool)({ connectionString: database.url })

it('stores the results of pg, Knex and Kysely', async () => {
  const { Kysely, PostgresDialect } = load('kysely')
  const shared = pool()
  const kysely = new Kysely({ dialect: new PostgresDialect({ pool: shared }) })
  const knex = load('knex')({ client: 'pg', connection: database.url })
  onTestFinished(async () => void (await Promise.all([shared.end(), knex.destroy()])))
  for (const result of [await shared.query(SELECT), await knex.raw(SELECT)])
    expect(stored(result)).toMatchObject({ command: 'SELECT', rowCount: 1, rows: [row] })
  expect(stored(await kysely.updateTable('item').set({ at }).execute())).toEqual([{ numUpdatedRows: 1n }])
})

it('stores the results of postgres.js with their count', async () => {
  const sql = load('postgres').default(database.url)
  onTestFinished(() => sql.end())
  expect([...stored(await sql.unsafe(SELECT))]).toEqual([row])
  expect({ ...stored(await sql.unsafe(UPDATE)) }).toEqual({ count: 1, command: 'UPDATE' })
})

it('stores the decimals and bigints of Prisma', async () => {
  const adapter = new (load('@prisma/adapter-pg').PrismaPg)({ connectionString: database.url })
  const prisma = new (load('generated-postgresql').PrismaClient)({ adapter })
  onTestFinished(() => prisma.$disconnect())
  const rows = await prisma.$queryRawUnsafe('select 1.25::numeric as total, 7::bigint as n, at from item')
  expect(stored(rows)).toEqual([{ total: '1.25', n: 7n, at }])
})

it('stores a self-referencing TypeORM entity', async () => {
  const { DataSource, EntitySchema } = load('typeorm')
  class Item {}
  const columns = { id: { type: 'int', primary: true }, at: { type: 'timestamptz' } }
  const entities = [new EntitySchema({ name: 'Item', target: Item, tableName: 'item', columns })]
  const source = await new DataSource({ type: 'postgres', url: database.url, entities }).initialize()
  onTestFinished(() => source.destroy())
  const item = await source.manager.findOneBy(Item, { id: 1 })
  const copy = stored(Object.assign(item, { parent: item }))
  expect([copy.at, copy.parent === copy]).toEqual([at, true])
  expect(stored(await source.manager.update(Item, 1, { at }))).toMatchObject({ affected: 1 })
})

it('stores a model and a raw result of Sequelize', async () => {
  const { Sequelize, DataTypes } = load('sequelize')
  const sequelize = new Sequelize(database.url, { logging: false })
  onTestFinished(() => sequelize.close())
  const item = sequelize.define('item', { at: DataTypes.DATE }, { tableName: 'item', timestamps: false })
  expect(stored(await item.findAll())).toEqual([{ id: 1, at }])
  expect(stored(await sequelize.query(UPDATE))).toMatchObject([[], { rowCount: 1 }])
})

it('stores a MikroORM entity with a relation', async () => {
  const { MikroORM, EntitySchema } = load('@mikro-orm/postgresql')
  const item: Foreign = new EntitySchema({
    name: 'item',
    properties: {
      id: { type: 'integer', primary: true },
      at: { type: 'Date' },
      parent: { kind: 'm:1', entity: () => item },
    },
  })
  const orm = await MikroORM.init({ clientUrl: database.url, entities: [item] })
  onTestFinished(() => orm.close())
  expect(stored(await orm.em.fork().findOne(item, 1, { populate: ['parent'] }))).toMatchObject({ id: 1, at })
})
