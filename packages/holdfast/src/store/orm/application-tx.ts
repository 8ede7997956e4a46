import type { OwnTransaction } from '../store.ts'

/** Returns the object that application code receives for a transaction that Holdfast began. */
export function applicationTx<Tx>(tx: OwnTransaction): Tx {
  return tx as Tx
}
