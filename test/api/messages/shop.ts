/** A database with a table of effects, and a topic of orders. Uses only the public API. */

import * as v from 'valibot'
import { onTestFinished } from 'vitest'
import { openHoldfast } from '#support/database/open-holdfast'
import { createMigratedSqlite } from '#support/database/sqlite-template'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import type { StoreKind } from '#support/stores'
import { type HoldfastOptions, type OwnTransaction, silentLog, sql } from '../../../src/index.ts'

export const Order = v.object({ id: v.string(), n: v.number() })

/** Returns the connection string of an empty database, which is dropped after the test. */
export function emptyAddress(kind: StoreKind): Promise<string> {
  return freshAddress(kind, 'empty')
}

async function freshAddress(kind: StoreKind, contents: 'empty' | 'migrated'): Promise<string> {
  if (kind === 'sqlite') {
    const folder = tempFolder()
    onTestFinished(folder.remove)
    if (contents === 'migrated') await createMigratedSqlite(folder.file('shop.db'))
    return `sqlite:${folder.file('shop.db')}`
  }
  const { url, drop } = await freshDatabase(contents)
  onTestFinished(drop)
  return url
}

/** Opens one more process of the shop. */
export function openShop(url: string, options: HoldfastOptions = {}) {
  const hf = openHoldfast(url, { log: silentLog, ...options })
  onTestFinished(() => hf.close())
  const orders = hf.topic('orders', { events: { placed: Order, cancelled: Order }, key: (order) => order.id })
  const effects = async (): Promise<string[]> => {
    const rows = await hf.transaction((tx) => tx.query('select what from effect order by at'))
    return rows.map((row) => String(row.what))
  }
  return { url, hf, orders, effects }
}

export async function freshShop(kind: StoreKind, options?: HoldfastOptions) {
  const shop = openShop(
    await freshAddress(kind, options?.schema === undefined ? 'migrated' : 'empty'),
    options,
  )
  if (kind === 'sqlite' || options?.schema !== undefined) await shop.hf.migrate()
  const serial = kind === 'sqlite' ? 'integer' : 'serial'
  await shop.hf.transaction((tx) => tx.execute(`create table effect (at ${serial} primary key, what text)`))
  return shop
}

export function record(tx: OwnTransaction, what: string): Promise<number> {
  return tx.execute(sql`insert into effect (what) values (${what})`)
}
