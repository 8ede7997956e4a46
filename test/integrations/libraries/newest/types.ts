/** versions.test.ts compiles this file. Each `tx` must have the library's type, which must not be `any`. */
import type { MikroORM } from '@mikro-orm/postgresql'
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder'
import postgres from '@prisma/orm-postgres/runtime'
import type Database from 'better-sqlite3'
import { drizzle as sqliteDrizzle } from 'drizzle-orm/better-sqlite3'
import { sqliteTable, text as sqliteText } from 'drizzle-orm/sqlite-core'
import { drizzle } from 'drizzle-orm-1/node-postgres'
import { integer, pgTable } from 'drizzle-orm-1/pg-core'
import type { PrismaClient } from 'generated-postgresql'
import { holdfast as onDrizzle } from 'holdfast/drizzle'
import { holdfast as onMikroOrm } from 'holdfast/mikro-orm'
import { holdfast as onPrisma } from 'holdfast/prisma'
import { holdfast as onSequelize } from 'holdfast/sequelize'
import { holdfast as onSqlite } from 'holdfast/sqlite'
import type { Pool } from 'pg'
import type { Sequelize } from 'sequelize'

export function use(
  prisma: PrismaClient,
  orm: MikroORM,
  sequelize: Sequelize,
  file: Database.Database,
  pool: Pool,
): void {
  onDrizzle(drizzle('')).transaction((tx) => {
    const item = pgTable('item', { id: integer() })
    tx.insert(item).values({ id: 1 })
    // @ts-expect-error
    tx.insert(item).values({ id: 'one' })
  })
  onDrizzle(sqliteDrizzle(file)).transaction((tx) => {
    tx.insert(sqliteTable('item', { note: sqliteText() }))
      .values({ note: '' })
      .run()
    // @ts-expect-error
    tx.missing()
  })
  onPrisma(prisma).transaction((tx) => {
    tx.item.create({ data: { id: 1 } })
    // @ts-expect-error
    tx.item.create({ data: { id: 'one' } })
  })
  onPrisma(prisma.$extends({})).transaction((tx) => {
    tx.item.create({ data: { id: 1 } })
    // @ts-expect-error
    tx.missing()
  })
  const contract = defineContract(
    { requiredCapabilities: [...postgres15, ...postgresDriver] },
    ({ field, model, type }) => ({
      models: { item: model('item', { fields: { id: field.column(type.Int()).id() } }) },
    }),
  )
  const db = postgres({ contract, pg: pool })
  const hf = onPrisma(db, { pool })
  hf.transaction((tx) => {
    tx.orm.public.item.create({ id: 1 })
    // @ts-expect-error
    tx.orm.public.item.create({ id: 'one' })
  })
  db.transaction((tx) => hf.job('mail', () => {}).start(tx, undefined))
  onMikroOrm(orm).transaction((em) => {
    em.execute('select 1')
    // @ts-expect-error
    em.missing()
  })
  onSequelize(sequelize).transaction((transaction) => {
    sequelize.query('select 1', { transaction })
    // @ts-expect-error
    transaction.missing()
  })
  onSqlite(file).transaction((tx) => {
    tx.pragma('foreign_keys')
    // @ts-expect-error
    tx.missing()
  })
}
