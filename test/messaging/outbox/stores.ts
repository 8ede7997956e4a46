import { afterAll, afterEach, beforeAll, beforeEach } from 'vitest'
import type { StoreAt } from '#support/store-at'
import { freshStore, type StoreKind } from '#support/stores'
import { partitionOf } from '../../../src/messaging/broker/partition.ts'
import { OUTBOX_PARTITIONS } from '../../../src/messaging/outbox/partitions.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'

export function openStore(kind: StoreKind): Promise<StoreAt> {
  return freshStore(kind, { pool: { max: 20 } })
}

/**
 * Opens a store before each test of the enclosing block and closes it afterwards. With `once`, all tests
 * share one store.
 */
export function useStore(
  kind: StoreKind,
  take: (opened: StoreAt) => void | Promise<void>,
  { once = false } = {},
): void {
  let opened: StoreAt
  const [before, after] = once ? [beforeAll, afterAll] : [beforeEach, afterEach]
  before(async () => {
    opened = await openStore(kind)
    await take(opened)
  })
  after(() => opened[Symbol.asyncDispose]())
}

/** The number of rows in one of Holdfast's tables. */
export async function countRows(store: Store, table: string): Promise<number> {
  const [row] = await store.query<{ n: unknown }>(sql`select count(*) as n from ${store.table(table)}`)
  return Number(row?.n)
}

/** Returns a key that starts with `name` and belongs to partition 0. */
export function neighbor(name: string): string {
  for (let n = 0; ; n++) if (partitionOf(`${name}/${n}`, OUTBOX_PARTITIONS) === 0) return `${name}/${n}`
}
