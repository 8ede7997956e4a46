/** Databases with accounts, opened as an application opens them. */
import { type HoldfastOptions, type OwnTransaction, silentLog, sql } from 'holdfast'
import { onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import type { StoreKind } from '#support/stores'
import { deferred } from '../../src/core/time/deferred.ts'

export type Bank = Awaited<ReturnType<typeof openBank>>

/** Creates a database with the accounts 1 to 3, which have 100 each. */
export async function openBank(kind: StoreKind = 'postgres', options?: HoldfastOptions) {
  const warnings: string[] = []
  const log = { ...silentLog, warn: (message: string) => void warnings.push(message) }
  const db = await freshHoldfast(kind, { log, ...options })
  onTestFinished(async () => db[Symbol.asyncDispose]())
  await db.query('create table account (id integer primary key, balance integer not null)')
  await db.query('insert into account values (1, 100), (2, 100), (3, 100)')
  return { ...db, warnings }
}

export function add(tx: OwnTransaction, amount: number, id = 1) {
  return tx.execute(sql`update account set balance = balance + ${amount} where id = ${id}`)
}

/** Returns the balance of account 1 in each bank. */
export function balances(...banks: Bank[]): Promise<number[]> {
  return Promise.all(
    banks.map(async ({ hf }) => {
      const read = (tx: OwnTransaction) => tx.query('select balance from account where id = 1')
      return Number((await hf.transaction(read, { readOnly: true }))[0]?.balance)
    }),
  )
}

/** Returns a function that waits until it has been called `count` times. */
export function meeting(count: number): () => Promise<void> {
  const complete = deferred<void>()
  let arrived = 0
  return () => {
    if (++arrived === count) complete.resolve()
    return complete.promise
  }
}
