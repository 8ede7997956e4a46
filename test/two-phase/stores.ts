/** The stores of the two-phase tests. Child processes import this file too. */

import { holdfast } from 'holdfast'
import pg from 'pg'
import type { TwoPhaseSetup } from '#support/on-store'
import { twoPhaseOn } from '#support/on-store'
import { storeOf, storeOnPool } from '#support/store-at'
import type { ContextCarrier } from '../../src/core/context/carrier.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'
import type { TwoPhase } from '../../src/two-phase/two-phase.ts'

/**
 * The location of the decision log: a separate database (`apart`), the orders database on PostgreSQL
 * (`orders`), or the orders database on SQLite (`sqlite`).
 */
export const places = ['apart', 'orders', 'sqlite'] as const
export type Place = (typeof places)[number]

/** The database that a test makes unreachable. */
export type Victim = 'orders' | 'payments' | 'log'

/** The URLs or file paths with which a child process opens the same databases. */
export interface Addresses {
  readonly place: Place
  readonly orders: string
  readonly payments: string
  readonly log: string
}

export interface Stores {
  readonly orders: Store
  readonly payments: Store
  readonly log: Store
  close(): Promise<void>
}

export function openStores({ place, orders, payments, log }: Addresses, context?: ContextCarrier): Stores {
  const pools: pg.Pool[] = []
  const open = (url: string): Store => {
    const pool = new pg.Pool({ connectionString: url, max: 20, connectionTimeoutMillis: 5_000 })
    pool.on('error', () => {})
    pool.on('connect', (client) => client.on('error', () => {}))
    pools.push(pool)
    return storeOnPool(pool, { context })
  }
  const ordersStore = place === 'sqlite' ? storeOf(holdfast(`sqlite:${orders}`, { context })) : open(orders)
  return {
    orders: ordersStore,
    payments: open(payments),
    log: place === 'apart' ? open(log) : ordersStore,
    async close() {
      await ordersStore.close()
      await Promise.all(pools.map((pool) => pool.end()))
    },
  }
}

export function coordinatorOf(
  { orders, payments, log }: Pick<Stores, 'orders' | 'payments' | 'log'>,
  options: Partial<TwoPhaseSetup> = {},
): TwoPhase {
  return twoPhaseOn(log, { participants: { orders, payments }, ...options })
}

/** Inserts `id` into both databases in one two-phase transaction. */
export function move(
  twoPhase: TwoPhase,
  { orders, payments }: Pick<Stores, 'orders' | 'payments'>,
  id: string,
) {
  return twoPhase.run([orders, payments], async ([o, p]) => {
    await o.execute(sql`insert into moved (id) values (${id})`)
    await p.execute(sql`insert into moved (id) values (${id})`)
    return id
  })
}
