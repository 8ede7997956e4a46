import { joinFound } from '../../../src/store/orm/call-in.ts'
import { ofDriver } from '../../../src/store/orm/drivers.ts'
import type { JoinedTransaction, Store } from '../../../src/store/store.ts'

/** Runs `work` in the open transaction of a driver's connection, as a public call does through an adapter. */
export async function join<T>(
  store: Store,
  connection: object,
  work: (tx: JoinedTransaction) => Promise<T>,
): Promise<T> {
  return joinFound(connection, store, ofDriver('pg', connection), true, async (tx) => work(tx))
}
