import { randomUUID } from 'node:crypto'
import type { Pgpool } from '#support/database/pgpool'
import { rowsOf } from './server.ts'

/** Creates an empty database that the standby has too. `url` leads through Pgpool-II, and `direct` to the primary. */
export async function databaseBehind(pgpool: Pgpool) {
  const name = `shop_${randomUUID().slice(0, 8)}`
  await rowsOf(pgpool.primaryUrl, `create database ${name}`)
  await pgpool.catchUp()
  const inDatabase = (url: string) => url.replace(/postgres$/, name)
  return { url: inDatabase(pgpool.url), direct: inDatabase(pgpool.primaryUrl) }
}
