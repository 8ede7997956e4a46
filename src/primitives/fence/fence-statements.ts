/**
 * The statements of the automatic fence.
 *
 * A row that `fence` has never written has an `expires_at_ms`, and an `engine` unless Python wrote it. It expires, because a lock in Redis
 * would otherwise leave a row for each name. A holder from another engine replaces it, because the tokens of two
 * engines are not comparable. A row of `fence` has neither, and only a higher token replaces it.
 */
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { Statement } from '../../store/engine/engine.ts'
import { asText, hexOf, ownRoleBlock } from '../../store/engine/own-role-block.ts'
import { compileSql, type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { Expiry } from '../worker/expiry.ts'
import type { FenceOptions } from './fence.ts'

export interface EngineToken extends FenceOptions {
  readonly engine: string
}

export const FENCE_RETENTION_MS = 3_600_000
/** Expiries are rounded up to this, so that most updates do not change the index. */
const EXPIRY_STEP_MS = 600_000

const STALE_SQL_STATE = 'HF001'

export const fenceExpiry: Expiry = { table: 'fence', key: 'resource', order: 'expires_at_ms', afterMs: 0 }

/**
 * Stores the token, and changes no row if it is stale. If the statement `isAlone` in its transaction, it does not
 * wait for the disk, because the commit of the first transaction that relies on it flushes it too. It then
 * also leaves an equal row as it is, because a new version would fail the holder's open transactions above read committed.
 */
export function recordStatement(store: Store, given: EngineToken, isAlone: boolean): Sql {
  const { resource, token, holder, engine } = given
  const { nowMs } = store.dialect
  const step = sql.raw(String(EXPIRY_STEP_MS))
  const expiresAtMs = sql`((${nowMs} + ${sql.raw(String(FENCE_RETENTION_MS))}) / ${step} + 1) * ${step}`
  const isRenewed = isAlone ? sql`stored.expires_at_ms < excluded.expires_at_ms` : sql`true`
  return sql`
    insert into ${store.table('fence')} as stored (resource, token, holder, engine, expires_at_ms)
    select ${resource}, cast(${token} as bigint), ${holder}, ${engine}, ${expiresAtMs}
    where ${isAlone ? sql`set_config('synchronous_commit', 'off', true) is not null` : sql`true`}
    on conflict (resource) do update
    set token = excluded.token,
      holder = excluded.holder,
      engine = case when stored.expires_at_ms is not null then excluded.engine end,
      expires_at_ms = case when stored.expires_at_ms is not null then excluded.expires_at_ms end
    where stored.token < excluded.token
      or (stored.token = excluded.token and stored.holder = excluded.holder and ${isRenewed})
      or stored.engine <> excluded.engine
      or stored.expires_at_ms < ${nowMs}`
}

/**
 * Fails on PostgreSQL if another holder has replaced the token. It is a DO block, because it must raise its own
 * error, and adapt to a callback that has switched roles or made its transaction read-only.
 */
export function checkStatement(store: Store, given: EngineToken, isLate: boolean): Statement {
  const isExempt = isLate ? "current_setting('transaction_isolation') <> 'read committed'" : 'false'
  const body = `
    select case
        when engine <> ${asText(given.engine)} then null
        when token > ${given.token} then token
        when token = ${given.token} and holder <> ${asText(given.holder)} then token
      end
    into newer
    from ${compileSql(store.table('fence'), store.dialect).text}
    where resource = ${asText(given.resource)}
      and not (${isExempt})
    for share;
    if newer is not null then
      raise 'stale fence ${hexOf(given.holder)} %', newer using errcode = '${STALE_SQL_STATE}';
    end if;`
  return ownRoleBlock(store.schemaCheck.fencingRole as string, 'newer bigint;', body)
}

/** Returns the newer token if `error` is the failure of this holder's `checkStatement`. */
export function readStaleError(error: unknown, { holder }: EngineToken): bigint | undefined {
  if (!isHoldfastError(error, 'STATEMENT_FAILED') || error.details.sqlState !== STALE_SQL_STATE)
    return undefined
  const found = new RegExp(`stale fence ${hexOf(holder)} (\\d+)`).exec(String(Object(error.cause).message))
  return found?.[1] === undefined ? undefined : BigInt(found[1])
}
