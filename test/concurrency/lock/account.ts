import { holdfast, type OwnTransaction, outside, silentLog, sql } from 'holdfast'
import { createLocks } from 'holdfast/lock'
import { onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import type { StoreKind } from '#support/stores'
import { deferred } from '../../../src/core/time/deferred.ts'

/** Opens a database with one account, whose balance is 100. */
export async function openAccount(kind: StoreKind = 'postgres') {
  const database = await freshHoldfast(kind, { log: silentLog })
  onTestFinished(async () => database[Symbol.asyncDispose]())
  await database.query('create table account as select 100 as balance')

  /** Connects as another process would. */
  function connect(url = database.url) {
    const hf = holdfast(url, { log: silentLog })
    onTestFinished(() => hf.close())
    return { hf, locks: createLocks(hf) }
  }

  const observer = connect()
  return {
    ...database,
    connect,
    locks: createLocks(database.hf),
    isHeld: async (name: string) => (await observer.locks.show(name)) !== undefined,
    balance: async () =>
      Number((await outside(() => database.query('select balance from account')))[0]?.balance),
  }
}

/** Reads and writes the balance in two statements, so that it loses updates without a lock. */
export async function debit(tx: OwnTransaction): Promise<void> {
  const [account] = await tx.query('select balance from account')
  await tx.execute(sql`update account set balance = ${Number(account?.balance) - 1}`)
}

export const times = <T>(count: number, run: () => Promise<T>) =>
  Promise.all(Array.from({ length: count }, run))

/** Returns a function that waits until it has been called `count` times. */
export function meeting(count: number): () => Promise<void> {
  const all = deferred<void>()
  let arrived = 0
  return () => {
    if (++arrived >= count) all.resolve()
    return all.promise
  }
}
