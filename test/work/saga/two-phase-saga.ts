/** A saga with one transaction over two databases. Used by both the tests and their child process. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { type ContextCarrier, holdfast, type OwnTransaction, sql } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'
import type { Store } from '../../../src/store/store.ts'
import type { Addresses, Place, Stores } from '../../two-phase/stores.ts'
import { quick } from '../stores.ts'

export type TwoPhaseWorld = ReturnType<typeof openTwoPhase>

/** Opens the databases as an application does. Sagas run on `orders`. */
export function openTwoPhase(at: Addresses) {
  const context: ContextCarrier = {
    capture: () => running.getStore(),
    restore: (id, run) => running.run(id as string, run),
  }
  const open = (url: string) => holdfast(url, { schema: 'public', context, maxConnections: 20 })
  const orders = at.place === 'sqlite' ? holdfast(`sqlite:${at.orders}`, { context }) : open(at.orders)
  const payments = open(at.payments)
  const log = at.place === 'apart' ? open(at.log) : orders
  return {
    orders,
    twoPhase: createTwoPhase(log, { orders, payments }),
    async close() {
      for (const hf of new Set([orders, log, payments])) await hf.close()
    },
  }
}

/** Holds the id of the current saga, so that a failpoint can block one particular saga. */
export const running = new AsyncLocalStorage<string>()

/** The table `effects` has no unique key, so an effect that happens twice leaves two rows. */
export const EFFECTS = [
  'create table effects (saga text not null, what text not null)',
  'create table tally (saga text primary key, n integer not null)',
]

/**
 * Records an effect. Also updates one row per saga, so that a transaction that an earlier attempt left
 * prepared blocks the next attempt.
 */
export async function note(tx: OwnTransaction, id: string, what: string): Promise<void> {
  await tx.execute(
    sql`insert into tally (saga, n) values (${id}, 1) on conflict (saga) do update set n = tally.n + 1`,
  )
  await tx.execute(sql`insert into effects (saga, what) values (${id}, ${what})`)
}

export interface Moved {
  readonly from: string
  readonly to: string
}

/** Defines a saga that writes to both stores. If `input.fails` is set, it then throws and compensates. */
export function moveSaga({ orders, twoPhase }: TwoPhaseWorld) {
  return orders.saga('move', async (s, input: { fails: boolean }): Promise<Moved> => {
    const moved = await s.twoPhase(
      'move',
      twoPhase,
      async ({ orders: o, payments: p }, { saga: id }) => {
        await note(o, id, 'do')
        await note(p, id, 'do')
        return { from: 'orders', to: 'payments' }
      },
      {
        retry: { ...quick, maxAttempts: 50 },
        compensateRetry: { ...quick, maxAttempts: 50 },
        compensate: async ({ orders: o, payments: p }, { saga: id, result }) => {
          await note(o, id, `compensate ${result?.to}`)
          await note(p, id, `compensate ${result?.to}`)
        },
      },
    )
    if (input.fails) throw new Error('no')
    return moved
  })
}

/** Reads the saga's effects from each database with plain SQL. */
export async function audit(world: Pick<Stores, 'orders' | 'payments'>, id: string) {
  const of = async (store: Store) =>
    (await store.read<{ what: string }>(sql`select what from effects where saga = ${id} order by what`)).map(
      (row) => row.what,
    )
  return { orders: await of(world.orders), payments: await of(world.payments) }
}

export const PLACES: readonly Place[] = ['apart', 'orders', 'sqlite']
