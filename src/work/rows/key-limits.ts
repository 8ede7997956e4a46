/**
 * Limits per key that depend on the input. A claim cannot call the application's function for every waiting item,
 * so each start stores the function's result. The latest start of a key sets the limit for all items of that key,
 * which lets a change of plan reach the items that already wait.
 */
import { checkArguments, isCount } from '../../core/validation/arguments.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { inIndex } from './conditions.ts'

export const LIMIT_MAX = 1_000_000

/** The option `concurrencyPerKey`, or the `limit` of `ratePerKey`. */
export type KeyLimit = number | ((input: never) => number)

interface KeyOptions {
  readonly concurrencyPerKey?: KeyLimit | undefined
  readonly ratePerKey?: { readonly limit: KeyLimit } | undefined
}

/** The columns `key_concurrency` and `key_rate`. Each is null unless its option is a function. */
export interface StoredKeyLimits {
  readonly keyConcurrency: number | null
  readonly keyRate: number | null
}

/**
 * The limit of a key that has none stored, because all its items were started before the option became a function.
 * The first of them that is claimed stores one.
 */
export const UNKNOWN_LIMIT = 1

export function hasKeyFunctions({ concurrencyPerKey, ratePerKey }: KeyOptions): boolean {
  return typeof concurrencyPerKey === 'function' || typeof ratePerKey?.limit === 'function'
}

/** Calls the functions among the limits. @throws CONFIG_INVALID, or the error of a function */
export function keyLimitsOf(call: string, options: KeyOptions, input: unknown): StoredKeyLimits {
  function resultOf(name: string, option: KeyLimit | undefined): number | null {
    if (typeof option !== 'function') return null
    const limit = option(input as never)
    checkArguments(call, isCount(`the result of ${name}`, limit, 1, LIMIT_MAX))
    return limit
  }
  return {
    keyConcurrency: resultOf('concurrencyPerKey', options.concurrencyPerKey),
    keyRate: resultOf('ratePerKey.limit', options.ratePerKey?.limit),
  }
}

/** Returns the limit that applies to a key, whose latest start has stored `stored`. */
export function limitOfKey(option: KeyLimit | undefined, stored: number | null | undefined): number {
  return typeof option === 'function' ? (stored ?? UNKNOWN_LIMIT) : (option ?? Infinity)
}

/** Selects the limit that the latest start of a key has stored. Costs nothing unless `option` is a function. */
export function selectKeyLimit(
  { table }: Store,
  name: string,
  option: KeyLimit | undefined,
  column: 'key_concurrency' | 'key_rate',
  key: Sql,
): Sql {
  if (typeof option !== 'function') return sql`cast(null as integer)`
  return sql`(
    select ${sql.raw(column)}
    from ${table('work')} as latest
    where latest.name = ${name}
      and coalesce(latest.work_key, '') = coalesce(${key}, '')
      and ${inIndex('keyLimits')}
      and ${sql.raw(column)} is not null
    order by latest.started_at_ms desc, latest.place desc
    limit 1
  )`
}
