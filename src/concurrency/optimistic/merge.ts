import { inspect, isDeepStrictEqual } from 'node:util'
import * as v from 'valibot'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { backoffMs } from '../../core/time/backoff.ts'
import { checkArguments, isFunction, isObject } from '../../core/validation/arguments.ts'
import {
  abortSignal,
  type EntriesOf,
  functionOf,
  resolveOptions,
} from '../../core/validation/option-schemas.ts'
import { type RetryOptions, retryOption } from '../../core/validation/retry-option.ts'
import { type RowOf, type RowOptions, type RowSchema, rowSchema } from '../../store/row-schema.ts'
import type { SqlValue } from '../../store/sql/sql.ts'
import type { Row, Store, Transaction, TransactionOptions } from '../../store/store.ts'
import { runWithin } from '../../store/transaction/enclosing-scope.ts'
import { runSteps } from '../../store/transaction/steps.ts'
import { writeChecked } from '../../store/transaction/write-checked.ts'
import {
  type Changes,
  checkRow,
  keyAfter,
  type RowKey,
  readRow,
  updateRow,
  type Versioned,
  type VersionOptions,
  versionEntries,
} from './version.ts'

export interface MergeFieldsOptions {
  /** Chooses the value if both updates changed a column differently. Default: throw MERGE_CONFLICT. */
  readonly onConflict?: (
    column: string,
    values: { readonly base: unknown; readonly mine: unknown; readonly theirs: unknown },
  ) => SqlValue
}

const FieldsOptions = v.object({
  onConflict: v.optional(functionOf<MergeFieldsOptions['onConflict']>()),
} satisfies EntriesOf<MergeFieldsOptions>)

/**
 * Merges two updates of one row (`mine` and `theirs`) by comparing each column with the original row
 * (`base`). The merge succeeds if the updates changed different columns, or set a column to the same value.
 *
 * Returns the columns to write over `theirs`, which may be none. Columns that are missing from `mine` count
 * as unchanged. A date, a bigint or a decimal is considered equal to its JSON representation.
 * @throws MERGE_CONFLICT with all columns that the two sides changed differently
 * @example
 * ```ts
 * const base = { name: 'soup', price: 5 }
 * mergeFields({ base, mine: { price: 6 }, theirs: { name: 'stew', price: 5 } }) // { price: 6 }
 * ```
 */
export function mergeFields(
  sides: { readonly base: object; readonly mine: object; readonly theirs: object },
  options: MergeFieldsOptions = {},
): Changes {
  checkArguments('mergeFields', isObject('the sides', sides))
  checkArguments(
    'mergeFields',
    isObject('base', sides.base),
    isObject('mine', sides.mine),
    isObject('theirs', sides.theirs),
  )
  const { onConflict } = resolveOptions('mergeFields', FieldsOptions, options)
  const changes = new Map<string, Changes[string]>()
  const conflicts: string[] = []
  for (const [column, mine] of Object.entries(sides.mine as Changes)) {
    const base = fieldOf(sides.base, column)
    const theirs = fieldOf(sides.theirs, column)
    if (isSame(mine, base) || isSame(mine, theirs)) continue
    if (isSame(theirs, base)) changes.set(column, mine)
    else if (onConflict === undefined) conflicts.push(column)
    else {
      const decided = onConflict(column, { base, mine, theirs })
      if (!isSame(decided, theirs)) changes.set(column, decided)
    }
  }
  if (conflicts.length > 0) throw new HoldfastError('MERGE_CONFLICT', { columns: conflicts })
  return Object.fromEntries(changes)
}

/**
 * Compares two values, and treats a value as equal to its JSON representation, because `base` and `mine` have
 * often been sent to a client and back.
 */
function isSame(a: unknown, b: unknown): boolean {
  const asJson = (value: unknown): unknown =>
    typeof value === 'bigint'
      ? String(value)
      : ((value as { toJSON?(): unknown } | null)?.toJSON?.() ?? value)
  return isDeepStrictEqual(a, b) || isDeepStrictEqual(asJson(a), b) || isDeepStrictEqual(a, asJson(b))
}

/** Reads a column, even through an ORM's getter. Ignores built-in members such as `__proto__`. */
function fieldOf(row: object, column: string): unknown {
  return column in Object.prototype && !Object.hasOwn(row, column) ? undefined : (row as Row)[column]
}

export interface MergeOptions<Schema extends RowSchema = RowSchema>
  extends VersionOptions,
    RowOptions<Schema> {
  /** Default: 10 attempts, with random delays that grow from about 2 ms to 100 ms. */
  readonly retry?: Partial<RetryOptions>
  /** Aborts the attempts. Default: none. */
  readonly signal?: AbortSignal
}

const Options = v.object({
  ...versionEntries,
  retry: retryOption({
    defaults: { maxAttempts: 10, initialDelayMs: 2, maxDelayMs: 100 },
    attemptsLimit: 1_000,
  }),
  signal: v.optional(abortSignal),
  schema: rowSchema,
} satisfies EntriesOf<MergeOptions>)

/** Returns the new values by column name. `attempt` starts at 1. */
export type RowMerge<R> = (current: R, attempt: number) => Changes | undefined | Promise<Changes | undefined>

/**
 * If `on` is a store, each attempt has its own transaction, which is opened with `mode`. If it is a transaction,
 * all attempts run in it.
 */
export async function mergeVersioned<Schema extends RowSchema = undefined>(
  on: Store | Transaction,
  table: string,
  key: RowKey,
  merge: RowMerge<RowOf<Schema>>,
  options: MergeOptions<Schema> = {},
  mode: TransactionOptions = {},
): Promise<Versioned<RowOf<Schema>>> {
  checkArguments('mergeVersioned', isFunction('merge', merge))
  checkRow('mergeVersioned', table, key)
  const { retry, signal, column, kind, timeZone } = resolveOptions('mergeVersioned', Options, options)
  const readOptions = { column, kind, schema: options.schema as Schema }
  const { clock } = 'store' in on ? on.store : on
  const stop = signal ?? ('signal' in on ? on.signal : undefined)
  for (let attempt = 1; ; attempt++) {
    try {
      return 'store' in on
        ? await mergeOnce(on, attempt)
        : await on.transaction((tx) => runWithin(tx, () => mergeOnce(tx, attempt)), {
            ...mode,
            signal,
            mayLackTables: true,
            hasCallback: true,
            isOfCaller: true,
          })
    } catch (error) {
      if (!isHoldfastError(error, 'VERSION_CONFLICT') || error.details.actual === undefined) throw error
      if (attempt >= retry.maxAttempts) throw error
      await clock.sleep(backoffMs(attempt, retry, clock), stop)
    }
  }

  async function mergeOnce(tx: Transaction, attempt: number): Promise<Versioned<RowOf<Schema>>> {
    const current = await runSteps(readRow(tx, table, key, readOptions))
    if (current === undefined) throw new HoldfastError('ROW_NOT_FOUND', { table })
    // A schema may have transformed a value. If `merge` returns it unchanged, the stored value must stay.
    const given = readOptions.schema === undefined ? [] : Object.entries(current.row as Row)
    const before = new Map(given.map(([name, value]) => [name, snapshotOf(value)]))
    const merged = Object.entries((await merge(current.row, attempt)) ?? {})
    const changes = Object.fromEntries(
      merged.filter(([name, value]) => !before.has(name) || before.get(name) !== snapshotOf(value)),
    )
    if (Object.keys(changes).length === 0) return current
    const update = updateRow(tx, table, key, current.version, changes, { column, kind, timeZone })
    // Read the row again. Returning old values with the new version would let the caller overwrite this
    // update without a conflict.
    const readAgain = () => readRow(tx, table, keyAfter(key, changes), readOptions)
    return (await runSteps(writeChecked(tx, update, readAgain))) ?? current
  }
}

const IN_FULL = { depth: null, maxArrayLength: null, maxStringLength: null, sorted: true }

/**
 * Returns a text that changes if the value is mutated. Only `toJSON` or `toString` can show the private
 * fields of a class, such as a decimal.
 */
function snapshotOf(value: unknown): string {
  if (Object(value) !== value) return inspect(value, IN_FULL)
  if (value instanceof Uint8Array) return `bytes ${Buffer.from(value).toString('base64')}`
  const json = JSON.stringify(value, (_, part) => (typeof part === 'bigint' ? String(part) : part))
  return inspect([value, json, Object(value).toString?.()], IN_FULL)
}
