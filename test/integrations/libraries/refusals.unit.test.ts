/** The checks and the types of `holdfast(db)`. No test connects to a database. */
import type { PGlite, Transaction as PgliteTransaction } from '@electric-sql/pglite'
import { drizzle } from 'drizzle-orm/node-postgres'
import type { TxOf } from 'holdfast'
import { holdfast as onDrizzle } from 'holdfast/drizzle'
import { holdfast as onKnex } from 'holdfast/knex'
import { holdfast as onKysely } from 'holdfast/kysely'
import { holdfast as onMikroOrm } from 'holdfast/mikro-orm'
import { holdfast as onPg } from 'holdfast/pg'
import { holdfast as onPglite } from 'holdfast/pglite'
import { holdfast as onPostgresJs } from 'holdfast/postgres-js'
import { holdfast as onPrisma } from 'holdfast/prisma'
import { holdfast as onSequelize } from 'holdfast/sequelize'
import { holdfast as onSqlite } from 'holdfast/sqlite'
import { holdfast as onTypeOrm } from 'holdfast/typeorm'
import knex, { type Knex } from 'knex'
import { Kysely, MysqlDialect, type Transaction } from 'kysely'
import pg from 'pg'
import type { Sql, TransactionSql } from 'postgres'
import { DataSource, type EntityManager } from 'typeorm'
import { expect, expectTypeOf, it } from 'vitest'

const MYSQL = 'mysql'

const entries = {
  onDrizzle,
  onKnex,
  onKysely,
  onMikroOrm,
  onPg,
  onPglite,
  onPostgresJs,
  onPrisma,
  onSequelize,
  onSqlite,
  onTypeOrm,
}

it.each(Object.entries(entries))(
  'the %s adapter rejects any argument that is not a database object of its library',
  (_, holdfast) => {
    for (const db of [undefined, null, 'postgres://localhost', {}, new pg.Client()])
      expect(() => (holdfast as (db: unknown) => unknown)(db)).toThrow(
        expect.objectContaining({ code: 'CONFIG_INVALID' }),
      )
  },
)

it.each<[string, () => unknown]>([
  ['Drizzle on a single client', () => onDrizzle(drizzle(new pg.Client()))],
  ['Kysely on MySQL', () => onKysely(new Kysely({ dialect: new MysqlDialect({ pool: {} as never }) }))],
  ['Knex on MySQL', () => onKnex(knex({ client: MYSQL }))],
])('throws UNSUPPORTED for %s', (_, connect) => {
  expect(connect).toThrow(expect.objectContaining({ code: 'UNSUPPORTED' }))
})

it('rejects a single client as the `pool` option', () => {
  expect(() => onKnex(knex({ client: 'pg' }), { pool: new pg.Client() as never })).toThrow(
    'must be a pg.Pool',
  )
})

it('accepts an uninitialized DataSource, and reports the problem on first use', async () => {
  const hf = onTypeOrm(new DataSource({ type: 'postgres' }))
  await expect(hf.transaction(() => {})).rejects.toThrow('TypeORM is not connected')
})

/** `newest/types.ts` covers the libraries that are not in devDependencies. */
it('infers the type of tx', () => {
  type Schema = { item: { id: number } }
  const db = drizzle.mock()
  type Of<Connect extends () => unknown> = TxOf<ReturnType<Connect>>
  const connect = {
    drizzle: () => onDrizzle(db),
    kysely: () => onKysely({} as Kysely<Schema>),
    knex: () => onKnex({} as Knex),
    pg: () => onPg({} as pg.Pool),
    pglite: () => onPglite({} as PGlite),
    postgresJs: () => onPostgresJs({} as Sql<{ n: bigint }>),
    typeorm: () => onTypeOrm({} as DataSource),
  }
  expectTypeOf<Of<typeof connect.drizzle>>().toEqualTypeOf<
    Parameters<Parameters<typeof db.transaction>[0]>[0]
  >()
  expectTypeOf<Of<typeof connect.kysely>>().toEqualTypeOf<Transaction<Schema>>()
  expectTypeOf<Of<typeof connect.knex>>().toEqualTypeOf<Knex.Transaction>()
  expectTypeOf<Of<typeof connect.pg>>().toEqualTypeOf<pg.PoolClient>()
  expectTypeOf<Of<typeof connect.pglite>>().toEqualTypeOf<PgliteTransaction>()
  expectTypeOf<Of<typeof connect.postgresJs>>().toEqualTypeOf<TransactionSql<{ n: bigint }>>()
  expectTypeOf<Of<typeof connect.typeorm>>().toEqualTypeOf<EntityManager>()
})
