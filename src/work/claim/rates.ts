/**
 * The windows of rate limits. `work_rate_window` has one row for each kind with a `rate`, and one for each
 * key with a `ratePerKey`.
 *
 * A rate counts claims, not attempts. So that every attempt of a job counts, a job with a rate leaves memory
 * before each retry, and is claimed again.
 */
import { CLOCK_TOLERANCE_MS } from '../../core/time/clock-tolerance.ts'
import type { Expiry } from '../../primitives/worker/expiry.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { ResolvedDefinition, ResolvedWorkOptions } from '../definition/definition.ts'
import { inIndex } from '../rows/conditions.ts'
import { selectKeyLimit, UNKNOWN_LIMIT } from '../rows/key-limits.ts'

type Rate = NonNullable<ResolvedWorkOptions['ratePerKey']>

export function hasRate({ options }: ResolvedDefinition): boolean {
  return (options.rate ?? options.ratePerKey) !== undefined
}

/**
 * True for a kind whose retries count towards a rate. Such retries do not go first, but wait in line with the
 * jobs that have not begun.
 */
export function hasRatedRetries(definition: ResolvedDefinition): boolean {
  return definition.kind === 'job' && hasRate(definition)
}

/**
 * True for a job with both a rate and `concurrencyPerKey`. Its retries do not go before new jobs in general,
 * but new jobs of the same key must wait for them.
 */
export function retriesHoldTheirKey(definition: ResolvedDefinition): boolean {
  return hasRatedRetries(definition) && definition.options.concurrencyPerKey !== undefined
}

/**
 * Returns the SQL condition that the claim of an item with this `urgency` counts towards the rates. That
 * column encodes more than the priority. A value of 10,000 or more means that the item was cancelled, has
 * timed out or must run its `onFailure`, and such items are exempt from rate limits. An odd value means that
 * the item has begun. A saga counts only when it begins, but a job counts with each attempt.
 */
export function isRatedUrgency({ kind }: ResolvedDefinition, urgency: Sql): Sql {
  return kind === 'job' ? sql`${urgency} < 10000` : sql`(${urgency} < 10000 and ${urgency} % 2 = 0)`
}

/**
 * Returns the SQL for the number of claims in the current window: those of one key, or without `key` those of
 * the whole kind.
 */
export function usedInWindow(store: Store, name: string, rate: Rate | undefined, key?: Sql): Sql {
  if (rate === undefined) return sql`0`
  const rateKey = key === undefined ? sql`${name}` : rateKeyOf(name, key)
  return sql`coalesce(
    (
      select f.used
      from ${store.table('work_rate_window')} as f
      where f.rate_key = ${rateKey}
        and ${isCurrent(store, rate)}
    ),
    0
  )`
}

/** Returns the SQL condition that the current window has room. */
export function hasRoomInWindow(store: Store, name: string, rate: Rate | undefined, key?: Sql): Sql {
  if (rate === undefined) return sql`true`
  const limit =
    typeof rate.limit === 'number'
      ? rate.limit
      : sql`coalesce(${selectKeyLimit(store, name, rate.limit, 'key_rate', key as Sql)}, ${UNKNOWN_LIMIT})`
  return sql`${usedInWindow(store, name, rate, key)} < ${limit}`
}

/** Returns the condition that the rate of its key does not hold back the item or the lane with this alias. */
export function isWithinRateOfKey(store: Store, definition: ResolvedDefinition, alias: Sql): Sql {
  const hasRoom = hasRoomInWindow(
    store,
    definition.name,
    definition.options.ratePerKey,
    sql`${alias}.work_key`,
  )
  return sql`(not ${isRatedUrgency(definition, sql`${alias}.urgency`)} or ${hasRoom})`
}

/** Selects the end of a key's latest window, as the latest claim of that key has stored it. */
export function endOfWindow({ table }: Store, name: string, key: Sql): Sql {
  return sql`(
    select f.window_at_ms + f.window_ms
    from ${table('work_rate_window')} as f
    where f.rate_key = ${rateKeyOf(name, key)}
  )`
}

/** Like `endOfWindow`, but null unless that window has reached `limit`, and has more than `leftMs` left. */
export function endOfFullWindow(
  store: Store,
  { name, rate, key }: { readonly name: string; readonly rate: Rate; readonly key: Sql },
  limit: Sql,
  leftMs: number,
): Sql {
  return sql`(
    select f.window_at_ms + f.window_ms
    from ${store.table('work_rate_window')} as f
    where f.rate_key = ${rateKeyOf(name, key)}
      and f.used >= ${limit}
      and ${isCurrent(store, { ...rate, perMs: rate.perMs - leftMs })}
  )`
}

function rateKeyOf(name: string, key: Sql): Sql {
  return sql`${`${name}\n`} || coalesce(${key}, '')`
}

/** Matches the throttled items of a kind. See throttled.ts. */
export function isThrottled(name: string | Sql): Sql {
  return sql`name = ${name} and ${inIndex('throttled')}`
}

/** Matches the items that were throttled in the latest window of a key. */
export function isThrottledOfKey(store: Store, name: string, key: Sql): Sql {
  return sql`${isThrottled(name)} and throttled_until_ms = ${endOfWindow(store, name, key)} and work_key = ${key}`
}

/**
 * Adds the claims to the rate limit windows of their kind. The statement is sent together with COMMIT. `keys`
 * has one entry per claim.
 */
export function countClaims(
  tx: Transaction,
  { name, options }: ResolvedDefinition,
  keys: readonly string[],
): void {
  if (keys.length === 0) return
  if (options.rate)
    addToWindows(
      tx,
      options.rate,
      keys.map(() => name),
    )
  if (options.ratePerKey)
    addToWindows(
      tx,
      options.ratePerKey,
      keys.map((key) => `${name}\n${key}`),
    )
}

function addToWindows(tx: Transaction, rate: Rate, rateKeys: readonly string[]): void {
  const { dialect, table } = tx.store
  const rows = dialect.rowsAs(
    'g',
    [{ name: 'rate_key', type: 'text' }],
    rateKeys.map((key) => [key]),
  )
  const current = isCurrent(tx.store, rate)
  // If the stored window is still current, the claims are added to it. Otherwise a new window begins now.
  const nextWindow = sql`
    select
      case when is_current then f.window_at_ms else excluded.window_at_ms end,
      case when is_current then f.used else 0 end + excluded.used
    from (select ${current} as is_current) as w`
  const upsert = sql`
    insert into ${table('work_rate_window')} as f (rate_key, window_at_ms, window_ms, used)
    select g.rate_key, ${dialect.nowMs}, cast(${Math.ceil(rate.perMs)} as bigint), count(*)
    from ${rows}
    where 1 = 1
    group by g.rate_key
    on conflict (rate_key) do update
    set window_ms = excluded.window_ms, (window_at_ms, used) = (${nextWindow})`
  tx.beforeCommit(async () => upsert, undefined)
}

/**
 * Returns the condition that the window `f` has not ended. A window that begins far in the future was written
 * with a wrong clock, and counts as ended.
 */
function isCurrent({ dialect }: Store, { perMs }: Rate): Sql {
  return sql`
    f.window_at_ms - (select ${dialect.nowMs}) between ${1 - Math.ceil(perMs)} and ${CLOCK_TOLERANCE_MS}`
}

export const windowExpiry: Expiry = {
  table: 'work_rate_window',
  key: 'rate_key',
  order: 'window_at_ms + window_ms',
  afterMs: 0,
}
