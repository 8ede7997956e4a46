import * as v from 'valibot'
import type { ContextCarrier } from '../core/context/carrier.ts'
import { type Clock, systemClock } from '../core/time/clock.ts'
import { checkArguments, hasMethods, isObject } from '../core/validation/arguments.ts'
import {
  clock,
  type EntriesOf,
  objectWith,
  storedName,
  valueThat,
} from '../core/validation/option-schemas.ts'
import type { Engine } from './engine/engine.ts'
import { ENGINE } from './orm/engine-of.ts'
import { noTransactionToLockIn, refuseLockOnlyStatement } from './sql/lock-clause.ts'
import { compileSql, Sql, sql } from './sql/sql.ts'
import type { Store } from './store.ts'
import { autocommit } from './transaction/autocommit.ts'
import { preparedTransactions } from './transaction/prepared-transactions.ts'
import type { StoreContext } from './transaction/run-callback.ts'
import { runTransaction } from './transaction/run-transaction.ts'
import { DEFAULTS, READ_ONLY } from './transaction/transaction-options.ts'

/** Options that every adapter accepts. */
export interface StoreOptions {
  /** The prefix of Holdfast's table names. Default `holdfast_`. */
  readonly prefix?: string | undefined
  /** The schema that holds Holdfast's tables. Default: none, which means the connection's search path. */
  readonly schema?: string | undefined
  readonly clock?: Clock | undefined
  readonly context?: ContextCarrier | undefined
}

/** PostgreSQL truncates names to 63 bytes, so a long prefix could make two of Holdfast's names equal. */
const PREFIX_MAX_BYTES = 32

export const storeEntries = {
  prefix: v.optional(
    valueThat<string>(
      `a string of at most ${PREFIX_MAX_BYTES} bytes without NUL`,
      (value) =>
        value === '' ||
        (v.is(storedName(PREFIX_MAX_BYTES), value) && Buffer.byteLength(value) <= PREFIX_MAX_BYTES),
    ),
    'holdfast_',
  ),
  schema: v.optional(storedName(63)),
  clock: v.optional(clock, systemClock),
  context: v.optional(objectWith<ContextCarrier>('{ capture, restore }', 'capture', 'restore')),
} satisfies EntriesOf<StoreOptions>

/** Creates a store from an adapter's engine. The store adds the behavior that all databases share. */
export function createStore(engine: Engine, options: StoreOptions): Store {
  checkArguments(
    'createStore',
    hasMethods('engine', engine, 'a database adapter', 'begin', 'adopt', 'close'),
    isObject('options', options),
  )
  const { prefix = 'holdfast_', schema, clock = systemClock } = options

  const context: StoreContext = {
    engine,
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
    context: options.context,
    table(name) {
      let table = tables.get(name)
      if (table === undefined) {
        table = schema === undefined ? sql.ident(prefix + name) : sql.ident(schema, prefix + name)
        tables.set(name, table)
      }
      return table
    },
    tableName: (name) => prefix + name,

    transaction: (work, given = DEFAULTS) => runTransaction(context, work, given),

    read: (statement, values) =>
      runTransaction(context, (tx) => tx.query(statement, values), READ_ONLY, true),

    autocommit: (statement, given = DEFAULTS) => autocommit(context, (tx) => tx.query(statement), given),
    autocommitExecute: (statement, given = DEFAULTS) =>
      autocommit(context, (tx) => tx.execute(statement), given),

    async query(statement, values) {
      refuseLockOnlyStatement(textOf(statement), engine.dialect.name)
      return store.transaction((tx) => tx.query(statement, values))
    },
    async execute(statement, values) {
      refuseLockOnlyStatement(textOf(statement), engine.dialect.name)
      return store.transaction((tx) => tx.execute(statement, values))
    },
    lockRows: () => Promise.reject(noTransactionToLockIn()),

    prepared: engine.prepared && preparedTransactions(context, engine.prepared),
    close,
    [Symbol.asyncDispose]: close,
  }
  return store

  function close(): Promise<void> {
    return engine.close()
  }

  function textOf(statement: Sql | string): string {
    if (typeof statement === 'string') return statement
    return statement instanceof Sql ? compileSql(statement, engine.dialect).text : '' // `compileSql` throws later
  }
}
