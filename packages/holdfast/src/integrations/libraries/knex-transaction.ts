import type { AdapterResult, AdapterStatement } from '../../api/adapter/adapter.ts'
import type { SendToDriver } from '../../store/engine/engine.ts'
import { sendToSqlite } from '../../store/orm/drivers.ts'
import type { CommitGate } from '../../store/orm/gate.ts'
import { type DetectedTransaction, noTransaction, unsupportedDriver } from '../../store/orm/link.ts'
import { type Foreign, watch } from '../../store/orm/watch.ts'
import type { DialectName } from '../../store/sql/dialect.ts'

const library = 'Knex'

export function databaseOfKnex({ client }: Foreign): 'postgres' | 'sqlite' {
  if (client.driverName === 'pg') return 'postgres'
  if (client.driverName === 'better-sqlite3') return 'sqlite'
  throw unsupportedDriver(library)
}

export async function queryKnex(trx: Foreign, { text, values }: AdapterStatement): Promise<AdapterResult> {
  // Holdfast reads its own column names, so it bypasses `postProcessResponse`, which may rename them.
  const connection = await trx.client.acquireConnection()
  if (trx.isCompleted()) throw noTransaction(library)
  return databaseOfKnex(trx) === 'sqlite'
    ? sendToSqlite(connection, { text, values })
    : connection.query(text, values)
}

export function ofKnex(trx: Foreign): DetectedTransaction {
  if (!trx.isTransaction) throw noTransaction(library)
  const dialect = databaseOfKnex(trx)
  const gateOf = ({ client, parentTransaction: parent }: Foreign): CommitGate =>
    watchKnex(client, dialect, parent && gateOf(parent))
  const gate = gateOf(trx)
  // Knex marks a transaction as completed even while Holdfast is delaying its COMMIT (see gate.ts).
  if (trx.isCompleted() && !gate.isHolding) throw noTransaction(library)
  const send: SendToDriver = async (statement) => {
    const connection = await trx.client.acquireConnection()
    if (gate.isOver || (trx.isCompleted() && !gate.isHolding)) throw noTransaction(library)
    return dialect === 'postgres' ? connection.query(statement) : sendToSqlite(connection, statement)
  }
  return { link: () => ({ library, gate, send }) }
}

/**
 * Routes the statements of a Knex client through a `CommitGate`. Knex creates a new client for each nested
 * transaction, so those clients are routed through the same gate.
 */
function watchKnex(client: Foreign, dialect: DialectName, shared: CommitGate | undefined): CommitGate {
  const { gate } = watch(client, '_query', dialect, { at: 1, shared })
  client.transaction = (...given: unknown[]) => {
    const nested = Object.getPrototypeOf(client).transaction.apply(client, given)
    const { savepoint } = nested
    nested.savepoint = (connection: unknown) => {
      watchKnex(nested.trxClient, dialect, gate)
      return savepoint.call(nested, connection)
    }
    return nested
  }
  return gate
}
