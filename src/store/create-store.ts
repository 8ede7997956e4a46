import type { ContextCarrier } from '../core/context/carrier.ts'
import { type Log, silentLog } from '../core/diagnostics/log.ts'
import { HoldfastError } from '../core/errors/errors.ts'
import { type Clock, systemClock } from '../core/time/clock.ts'
import type { Deadline } from './engine/deadline.ts'
import type { Engine } from './engine/engine.ts'
import { ENGINE, isSameDatabase } from './orm/engine-of.ts'
import { isInOwnCallback } from './orm/own-transactions.ts'
import { type Sql, sql } from './sql/sql.ts'
import { TABLE_PREFIX } from './sql/table-prefix.ts'
import type { Store, TransactionOptions } from './store.ts'
import type { StoreContext } from './transaction/attempt.ts'
import { autocommit } from './transaction/autocommit.ts'
import { isBesideTransaction } from './transaction/enclosing-scope.ts'
import { enclosingLibraryTransactions } from './transaction/guards/library-transaction.ts'
import { urgentIfNested } from './transaction/nested-calls.ts'
import { findOrigin, holdWrite, type Origin, refusalFor } from './transaction/outside/outside-write.ts'
import { preparedTransactions } from './transaction/prepared-transactions.ts'
import { runTransaction } from './transaction/run-transaction.ts'

export interface StoreOptions {
  /** The schema that holds Holdfast's tables. Default: none, which means the connection's search path. */
  readonly schema?: string | undefined
  /** If true, the store checks the schema version before its first write. */
  readonly checksSchema?: boolean | undefined
  readonly clock?: Clock | undefined
  readonly context?: ContextCarrier | undefined
  readonly log?: Log | undefined
}

/** Creates a store from an adapter's engine. The store adds the behavior that all databases share. */
export function createStore(engine: Engine, options: StoreOptions = {}): Store {
  const { schema, clock = systemClock } = options
  const deadlines = new Set<Deadline>()
  const context: StoreContext = {
    engine,
    deadlines,
    get store() {
      return store
    },
  }
  const tables = new Map<string, Sql>()
  const store: Store & { [ENGINE]: Engine } = {
    [ENGINE]: engine,
    dialect: engine.dialect,
    clock,
    schema,
    schemaCheck: { state: options.checksSchema ? 'due' : 'passed' },
    context: options.context,
    log: options.log ?? silentLog,
    table(name) {
      let table = tables.get(name)
      if (table === undefined) {
        table = schema === undefined ? sql.ident(TABLE_PREFIX + name) : sql.ident(schema, TABLE_PREFIX + name)
        tables.set(name, table)
      }
      return table
    },
    tableName: (name) => TABLE_PREFIX + name,

    transaction(work, given = {}) {
      const run = () => runTransaction(context, work, urgentIfNested(given, isInOwnTransaction))
      const blocker = blockerOf(store, given)
      return blocker === undefined
        ? run()
        : holdWrite(blocker, refusalFor(blocker, 'outside', 'this transaction'), run)
    },

    read: (statement, values) =>
      runTransaction(
        context,
        (tx) => tx.query(statement, values),
        urgentIfNested({ readOnly: true }, isInOwnTransaction),
        'statement',
      ),

    autocommit: (statement, given = {}) =>
      autocommit(context, (tx) => tx.query(statement), urgentIfNested(given, isInOwnTransaction)),
    autocommitExecute: (statement, given = {}) => autocommit(context, (tx) => tx.execute(statement), given),

    query: (statement, values) => store.transaction((tx) => tx.query(statement, values)),
    execute: (statement, values) => store.transaction((tx) => tx.execute(statement, values)),

    prepared: engine.prepared && preparedTransactions(context, engine.prepared),
    close,
    async abandon() {
      await close()
      const reason = 'the database did not reply while the store was closing'
      for (const deadline of deadlines)
        deadline.fire(new HoldfastError('STORE_UNAVAILABLE', { reason }, { outcome: 'not-applied' }))
    },
    [Symbol.asyncDispose]: close,
  }
  return store

  function close(): Promise<void> {
    return engine.close()
  }
}

/** In `outside`, returns the callback that has the only connection on which this transaction could write. */
function blockerOf(
  store: Store,
  { application, isOfCaller, readOnly }: TransactionOptions,
): Origin | undefined {
  if (!isBesideTransaction() || readOnly || !(application || isOfCaller)) return undefined
  return findOrigin((other) => isSameDatabase(other, store))
}

/** The application's own transaction holds a connection too, whichever database it is on. */
function isInOwnTransaction(): boolean {
  return isInOwnCallback(() => true) || enclosingLibraryTransactions().length > 0
}
