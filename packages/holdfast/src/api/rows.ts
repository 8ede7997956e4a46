/** Pessimistic and optimistic locking of the application's own rows. All names are those of the database. */

import { type MergeOptions, mergeVersioned as mergeIn } from '../concurrency/optimistic/merge.ts'
import {
  asVersion,
  type Changes,
  type Key,
  readRow,
  updateRow,
  type Version,
  type Versioned,
  type VersionOptions,
} from '../concurrency/optimistic/version.ts'
import { checkArguments, isObject } from '../core/validation/arguments.ts'
import { refuseNesting } from '../store/orm/application-tx.ts'
import type { LockRowsOptions, Row, Where } from '../store/store.ts'
import type { Holdfast } from './holdfast.ts'
import { inTransactionOf, stepsOf } from './in-transaction.ts'
import { type AnyHoldfast, internalsOf } from './internals.ts'

/** These functions use only the application's tables, so they work without a migration. */
const OWN_TABLES = { mayLackTables: true }

/**
 * Locks the rows that match `where` until the transaction ends, and returns their current values. On
 * PostgreSQL this is `SELECT … FOR UPDATE`. SQLite locks the whole file.
 *
 * @throws ROW_LOCKED with `wait: 'nowait'`, and LOCK_TIMEOUT after `wait.waitTimeoutMs`
 * @example
 * ```ts
 * await hf.transaction(async (tx) => {
 *   const [account] = await lockRows<{ balance: number }>(hf, tx, 'account', { id: 'ada' })
 *   if (account && account.balance >= 30) await withdraw(tx, 'ada', 30)
 * })
 * ```
 */
export function lockRows<R extends object = Row, H extends AnyHoldfast = AnyHoldfast>(
  hf: H,
  tx: TxOrAny<H>,
  table: string,
  where: Where,
  options?: LockRowsOptions,
): Promise<R[]> {
  return inTransactionOf('lockRows', hf, tx, (open) => open.lockRows<R>(table, where, options), OWN_TABLES)
}

/**
 * TypeScript does not infer `H` if the caller names the row type. The check at run time still applies then.
 */
type TxOrAny<H> = H extends Holdfast<infer Tx> ? Tx : object

/**
 * Returns one row with its version, without a lock, or undefined if no row has the key.
 *
 * @throws CONFIG_INVALID if the key matches several rows, or the column does not hold a version
 * @example
 * ```ts
 * const found = await hf.transaction((tx) => readVersioned(hf, tx, 'dish', { id: 7 }))
 * ```
 */
export function readVersioned<R extends object = Row, H extends AnyHoldfast = AnyHoldfast>(
  hf: H,
  tx: TxOrAny<H>,
  table: string,
  key: Key,
  options?: VersionOptions,
): Promise<Versioned<R> | undefined> {
  return stepsOf('readVersioned', hf, tx, (open) => readRow<R>(open, table, key, options), OWN_TABLES)
}

/**
 * Updates the row if it still has the expected version, and returns the new version. If several updates
 * expect the same version, at most one is applied. The transaction stays usable after VERSION_CONFLICT.
 *
 * `changes` has column names, and bypasses the hooks of your ORM. In a `json` or `jsonb` column, every value
 * is stored as JSON, also a string. `null` is SQL's NULL, unless the column forbids it or holds JSON's null.
 *
 * @throws VERSION_CONFLICT with the row's current version
 * @throws SERIALIZATION_FAILURE after a concurrent update at repeatable read or above, or if a `now()`
 * trigger would move the version backwards; `hf.transaction` retries
 * @throws STATEMENT_FAILED if a trigger or row security skipped the update
 * @throws CONFIG_INVALID if the key matches several rows or the column cannot hold versions. The update never
 * commits, so do not catch this error inside the transaction.
 * @see Kung and Robinson, "On optimistic methods for concurrency control" (1981)
 * @example
 * ```ts
 * await hf.transaction((tx) => updateVersioned(hf, tx, 'dish', { id: 7 }, form.version, { price_cents: 950 }))
 * ```
 */
export function updateVersioned<Tx>(
  hf: Holdfast<Tx>,
  tx: NoInfer<Tx>,
  table: string,
  key: Key,
  expected: Version | number,
  changes: Changes,
  options?: VersionOptions,
): Promise<Version> {
  return stepsOf(
    'updateVersioned',
    hf,
    tx,
    (open) => updateRow(open, table, key, asVersion(expected), changes, options),
    OWN_TABLES,
  )
}

/**
 * Reads the row, calls `merge` for the changes, and updates the row if its version is unchanged. Retries
 * after a conflict. Returns the updated row with its version. If the update has removed the row from a view, returns
 * the former row with the former version.
 *
 * Each attempt has its own transaction, unless you pass `options.tx`. `merge` may run several times, so it
 * must have no side effects. It can return `{}` or undefined to skip the update.
 *
 * @throws VERSION_CONFLICT after `retry.maxAttempts` attempts; ROW_NOT_FOUND; errors of `merge`
 * @example
 * ```ts
 * await mergeVersioned<{ likes: number }>(hf, 'dish', { id: 7 }, ({ likes }) => ({ likes: likes + 1 }))
 * ```
 */
export function mergeVersioned<R extends object = Row, H extends AnyHoldfast = AnyHoldfast>(
  hf: H,
  table: string,
  key: Key,
  merge: (current: R, attempt: number) => Changes | undefined | Promise<Changes | undefined>,
  options: MergeOptions & {
    /** Runs all attempts in this transaction. Default: each attempt has its own. */
    readonly tx?: TxOrAny<H>
  } = {},
): Promise<Versioned<R>> {
  const subject = 'mergeVersioned'
  const { store } = internalsOf(subject, hf)
  checkArguments(subject, isObject('options', options))
  if (!('tx' in options)) {
    refuseNesting(subject, store)
    return mergeIn(store, table, key, merge, options)
  }
  return inTransactionOf(subject, hf, options.tx, (open) => mergeIn(open, table, key, merge, options), {
    ...OWN_TABLES,
    hasCallback: true,
  })
}
