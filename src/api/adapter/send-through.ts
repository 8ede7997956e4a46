import type { SendToDriver } from '../../store/engine/engine.ts'
import { driverErrorOf } from '../../store/orm/driver-error.ts'
import { returnsRows } from '../../store/sql/control.ts'
import type { Adapter } from './adapter.ts'

/** Returns a function that runs statements in `tx` and rejects with the driver's errors. */
export function sendThrough<Tx>(adapter: Pick<Adapter<Tx>, 'query' | 'database'>, tx: Tx): SendToDriver {
  const dialect = adapter.database === 'sqlite' ? 'sqlite' : 'postgres'
  return async ({ text, values }) => {
    try {
      return await adapter.query(tx, { text, values: [...values], returnsRows: returnsRows(text, dialect) })
    } catch (error) {
      throw driverErrorOf(error)
    }
  }
}
