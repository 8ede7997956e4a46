import type { AdapterResult, AdapterStatement } from '../../api/adapter/adapter.ts'
import type { SendToDriver } from '../../store/engine/engine.ts'
import { type PgClient, sendToSqlite } from '../../store/orm/drivers.ts'
import type { CommitGate } from '../../store/orm/gate.ts'
import { type DetectedTransaction, noTransaction } from '../../store/orm/link.ts'
import { type Method, membersOf, unsupported } from '../../store/orm/members.ts'
import { watch } from '../../store/orm/watch.ts'
import type { DialectName } from '../../store/sql/dialect.ts'

const library = 'Knex'

/** The private members of Knex. The root and each transaction have a client of their own. */
interface KnexClient {
  readonly driverName: string
  acquireConnection(): Promise<PgClient>
  /** Every statement goes through this method, including COMMIT. */
  _query: Method
  transaction: Method<NestedTransaction>
}

interface NestedTransaction {
  readonly trxClient?: KnexClient
  savepoint(connection: unknown): unknown
}

export interface KnexTransaction {
  readonly client: KnexClient
  readonly isTransaction?: boolean
  readonly parentTransaction?: KnexTransaction
  isCompleted(): boolean
}

function knexClientOf(client: unknown): KnexClient {
  return membersOf<KnexClient>(library, client, {
    driverName: 'string',
    acquireConnection: 'function',
    _query: 'function',
    transaction: 'function',
  })
}

export function databaseOfKnex(knex: { readonly client: unknown }): 'postgres' | 'sqlite' {
  const { driverName } = knexClientOf(knex.client)
  if (driverName === 'pg') return 'postgres'
  if (driverName === 'better-sqlite3') return 'sqlite'
  throw unsupported(library)
}

export async function queryKnex(
  trx: KnexTransaction,
  { text, values }: AdapterStatement,
): Promise<AdapterResult> {
  // Holdfast reads its own column names, so it bypasses `postProcessResponse`, which may rename them.
  const connection = await trx.client.acquireConnection()
  if (trx.isCompleted()) throw noTransaction(library)
  return databaseOfKnex(trx) === 'sqlite'
    ? sendToSqlite(connection, { text, values })
    : connection.query(text, values)
}

export function ofKnex(given: Pick<KnexTransaction, 'isTransaction'>): DetectedTransaction {
  if (!given.isTransaction) throw noTransaction(library)
  const trx = membersOf<KnexTransaction>(library, given, { client: 'object', isCompleted: 'function' })
  const dialect = databaseOfKnex(trx)
  const gateOf = ({ client, parentTransaction: parent }: KnexTransaction): CommitGate =>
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
function watchKnex(client: KnexClient, dialect: DialectName, shared: CommitGate | undefined): CommitGate {
  const { gate } = watch(client, '_query', dialect, { at: 1, shared })
  client.transaction = (...given: unknown[]) => {
    const opened: unknown = Object.getPrototypeOf(client).transaction.apply(client, given)
    const nested = membersOf<NestedTransaction>(library, opened, { savepoint: 'function' })
    const { savepoint } = nested
    nested.savepoint = (connection: unknown) => {
      watchKnex(knexClientOf(nested.trxClient), dialect, gate)
      return savepoint.call(nested, connection)
    }
    return nested
  }
  return gate
}
