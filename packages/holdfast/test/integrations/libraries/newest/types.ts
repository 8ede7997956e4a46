/** versions.test.ts compiles this file. Each `tx` must have the library's type, which must not be `any`. */
import type { MikroORM } from '@mikro-orm/postgresql'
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
import type { Sequelize } from 'sequelize'

export function use(
  prisma: PrismaClient,
  orm: MikroORM,
  sequelize: Sequelize,
  file: Database.Database,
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
