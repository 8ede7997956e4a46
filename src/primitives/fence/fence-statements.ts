/**
 * The statements of the automatic fence.
 *
 * A row that `fence` has never written has an `expires_at_ms`, because a lock in Redis would otherwise leave a row for each
 * name. Its `engine` and `namespace` say which lock it belongs to, because only the tokens of one lock are comparable. A row
 * without them is comparable with all. A row of `fence` never expires, and only a higher token replaces it.
 *
 * A lock normally uses the row with its plain name, which `fence` and earlier releases use too. If that row belongs to a
 * lock of another namespace, it gets a row with a qualified name instead, and keeps using that for as long as it exists.
 */
import { driverErrorOf } from '../../store/orm/driver-error.ts'
import { switchToRole } from '../../store/sql/own-role.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { Expiry } from '../worker/expiry.ts'

/** Identifies a lock. */
export interface LockIdentity {
  readonly resource: string
  readonly engine: string
  readonly namespace: string
}

export interface EngineToken extends LockIdentity {
  readonly token: bigint
  readonly holder: string
  /** True if a recreated engine counts from the start again, so that a later holder can have a lower token. */
  readonly mayRestart: boolean
}

export interface FenceRow {
  readonly resource: string
  readonly holder: string
}

export const FENCE_RETENTION_MS = 3_600_000
/** Expiries are rounded up to this, so that most updates do not change the index. */
const EXPIRY_STEP_MS = 600_000

export const fenceExpiry: Expiry = { table: 'fence', key: 'resource', order: 'expires_at_ms', afterMs: 0 }

/**
 * Stores the token inside a transaction, and returns the row's `resource`. It returns nothing if the token is stale or
 * already there. The token also takes the place of the holder `replaces`, even if that has a higher one.
 */
export function recordStatement(store: Store, given: EngineToken, replaces?: string): Sql {
  return upsert(store, given, { token: sql`${given.token}`, replaces, from: sql``, where: sql`true` })
}

/**
 * Like `recordStatement`, as a separate transaction. On PostgreSQL, it does not wait for the disk, because the commit
 * of the first transaction that relies on it flushes it too. It waits only briefly for the row, because renewals share its
 * connection.
 */
export function recordAloneStatement(store: Store, given: EngineToken, replaces?: string): Sql {
  if (store.dialect.singleWriter) return recordStatement(store, given, replaces)
  const where = sql`set_config('synchronous_commit', 'off', true) || set_config('lock_timeout', '100', true) is not null`
  return upsert(store, given, { token: sql`${given.token}`, replaces, from: sql``, where })
}

/**
 * Adds the record to `grant`, a statement of PostgreSQL that returns a `token` if it has granted the lock. The result also
 * has the column `fence`, which is the row's `resource` if the token was recorded. A locked row is skipped, because the grant
 * must not wait for the transaction of a former holder.
 */
export function grantAndRecordStatement(store: Store, grant: Sql, given: Omit<EngineToken, 'token'>): Sql {
  const row = sql`select from ${store.table('fence')} as fence where fence.resource = target.resource`
  const where = sql`not exists (${row}) or exists (${row} for no key update skip locked)`
  return sql`
    with granted as (${grant}),
    recorded as (${upsert(store, given, { token: sql`granted.token`, from: sql`, granted`, where })})
    select token, (select resource from recorded) as fence from granted`
}

interface Source {
  readonly token: Sql
  readonly replaces?: string | undefined
  readonly from: Sql
  readonly where: Sql
}

/** An equal row is left as it is, because a new version would fail the holder's open transactions above read committed. */
function upsert(
  store: Store,
  given: Omit<EngineToken, 'token'>,
  { token, replaces, from, where }: Source,
): Sql {
  const { nowMs } = store.dialect
  const step = sql.raw(String(EXPIRY_STEP_MS))
  const expiresAtMs = sql`((${nowMs} + ${sql.raw(String(FENCE_RETENTION_MS))}) / ${step} + 1) * ${step}`
  return sql`
    insert into ${store.table('fence')} as stored (resource, token, holder, engine, namespace, expires_at_ms)
    select target.resource, cast(${token} as bigint), ${given.holder}, ${given.engine}, ${given.namespace}, ${expiresAtMs}
    from (select ${resourceOf(store, given)} as resource) as target ${from}
    where ${where}
    on conflict (resource) do update
    set token = excluded.token,
      holder = excluded.holder,
      engine = case when stored.expires_at_ms is not null then excluded.engine end,
      namespace = excluded.namespace,
      expires_at_ms = case when stored.expires_at_ms is not null then excluded.expires_at_ms end
    where stored.expires_at_ms < ${nowMs}
      or (${isOfOtherLock(store, sql`stored`, given)} is not true and (
        stored.token < excluded.token
        or (stored.holder = excluded.holder and stored.expires_at_ms < excluded.expires_at_ms)
        or (stored.holder = ${replaces ?? null} and stored.expires_at_ms is not null)
      ))
    returning resource`
}

/** Selects the lock's `FenceRow`, if it has one. */
export function readStatement(store: Store, lock: LockIdentity): Sql {
  return sql`select resource, holder from ${store.table('fence')} where resource = ${resourceOf(store, lock)}`
}

/** Returns the expression for the name of the lock's row. */
function resourceOf(store: Store, lock: LockIdentity): Sql {
  const qualified = `${lock.resource} (${lock.engine} ${lock.namespace})`
  const fence = sql`${store.table('fence')} as other`
  return sql`case
    when exists (select 1 from ${fence} where other.resource = ${qualified})
      or exists (select 1 from ${fence} where other.resource = ${lock.resource} and ${isOfOtherLock(store, sql`other`, lock)})
    then ${qualified}
    else ${lock.resource}
  end`
}

function isOfOtherLock({ dialect }: Store, row: Sql, { engine, namespace }: LockIdentity): Sql {
  return sql`(
    ${row}.engine is not null
    and (${row}.engine <> ${engine} or ${row}.namespace <> ${namespace})
    and ${row}.expires_at_ms >= ${dialect.nowMs}
  )`
}

export interface Check {
  /** The name of the row, if it is known. */
  readonly resource: string | undefined
  /** True if the lock was acquired after the transaction had begun. */
  readonly isLate: boolean
  /** If true, the token is recorded first. */
  readonly records: boolean
}

/**
 * Returns statements that fail if another holder has replaced the token. Otherwise no other holder can record its token
 * until the transaction has ended. The function `fence_check` in migrations/3.postgres.ts has the rule for PostgreSQL.
 */
export function checkStatements(
  store: Store,
  given: EngineToken,
  { resource, isLate, records }: Check,
): Sql[] {
  const { token, holder, mayRestart } = given
  const record = records ? [recordStatement(store, given)] : []
  const row = resource === undefined || records ? resourceOf(store, given) : sql`${resource}`
  const flag = (isSet: boolean) => sql`cast(${Number(isSet)} as integer) = 1`
  if (store.dialect.singleWriter) {
    // SQLite can only raise an error in a trigger, but its error for an invalid JSON path quotes that path.
    const check = sql`
      update ${store.table('fence')}
      set token = json_extract('{}', 'stale fence ' || lower(hex(${holder})) || ' ' || token)
      where resource = ${row}
        and holder <> ${holder}
        and (token >= ${token} or ${flag(mayRestart)})`
    return [...record, check]
  }
  const check = sql`/*NO LOAD BALANCE*/
    select ${store.table('fence_check')}(
      ${row}, cast(${token} as bigint), ${holder}, ${flag(mayRestart)}, ${flag(isLate)}
    ) as is_checked`
  return [switchToRole(store.schemaCheck.role), ...record, check]
}

/** If `error` is the failure of this holder's `checkStatements`, returns the other holder's token, or `snapshot`. */
export function readCheckError(error: unknown, { holder }: EngineToken): bigint | 'snapshot' | undefined {
  const pattern = new RegExp(`stale fence ${Buffer.from(holder).toString('hex')} (\\d+|snapshot)`)
  const causes = [error, Object(error).cause].map(driverErrorOf)
  const found = pattern.exec(causes.map((cause) => Object(cause).message).join())?.[1]
  return found === undefined || found === 'snapshot' ? found : BigInt(found)
}
