/**
 * Limits how long a transaction may be idle on PostgreSQL, so that a frozen or vanished process cannot keep its locks.
 * By default, the server would wait for TCP keepalive, which takes two hours.
 *
 * - A transaction of Holdfast may hold locks that every worker needs. It may be idle for no longer than the shortest
 *   lease.
 * - A transaction that runs an application callback may be idle until its timeout, because the callback may
 *   be computing or waiting. It blocks only work that needs the same rows.
 * - PostgreSQL does not consider a session idle while it is trying to send a reply to a vanished process.
 *   `tcp_user_timeout` applies the same limit to that case.
 * - A stricter setting of the role or the server stays in force. schema-check.ts reads it.
 */
import type { IdleLimit } from '../engine/engine.ts'
import { NO_JIT, setLocally } from '../sql/planner.ts'
import { type Sql, sql } from '../sql/sql.ts'
import type { Store } from '../store.ts'

const SETTING = 'idle_in_transaction_session_timeout'
const REPLY_SETTING = 'tcp_user_timeout'
const OWN_MS = 5_000
/**
 * Added to the server's idle timeout, so that the client's own timeout fires first. The client's error is
 * clearer.
 */
const MARGIN_MS = 1_000
const SETTING_MAX_MS = 2 ** 31 - 1

/**
 * Selects the idle transaction timeout of sessions that Holdfast has not changed, in milliseconds. It is 0 if
 * there is none.
 */
export const SESSION_IDLE_LIMIT = `(select reset_val from pg_catalog.pg_settings where name = '${SETTING}')`

/**
 * Selects whether the server runs on Linux, and so supports `tcp_user_timeout`. On other systems, PostgreSQL
 * logs each attempt to set it.
 */
export const CAN_LIMIT_REPLIES = "version() like '%linux%'"

/** A program has few timeouts, so the settings and the statements of each are built once. */
const limits = new Map<number, IdleLimit>()
const LIMITS_MAX = 100
const statements = new WeakMap<IdleLimit, readonly string[]>()

/**
 * Returns the settings that limit how long a transaction may be idle. If the transaction runs a callback,
 * pass that callback's timeout.
 */
export function idleLimitOf(store: Store, callbackMs: number | undefined, isWithoutJit: boolean): IdleLimit {
  const ms = limitMsOf(store, callbackMs)
  const { canLimitReplies = false } = store.schemaCheck
  if (limits.size > LIMITS_MAX) limits.clear()
  return limits.getOrInsertComputed(4 * ms + 2 * Number(canLimitReplies) + Number(isWithoutJit), () => ({
    [SETTING]: ms,
    ...(canLimitReplies && { [REPLY_SETTING]: ms }),
    ...(isWithoutJit && NO_JIT),
  }))
}

function limitMsOf({ schemaCheck }: Store, callbackMs?: number): number {
  const wantedMs = callbackMs === undefined ? OWN_MS : Math.ceil(callbackMs) + MARGIN_MS
  return Math.min(wantedMs, schemaCheck.sessionIdleLimitMs || SETTING_MAX_MS)
}

/**
 * Returns the statements that set the idle timeout. They take no snapshot, so the application can still begin
 * with LOCK TABLE or SET TRANSACTION.
 */
export function setIdleLimit(limit: IdleLimit): readonly string[] {
  return statements.getOrInsertComputed(limit, () =>
    Object.entries(limit).map(([name, ms]) => `set local ${name} = ${ms}`),
  )
}

/** Returns a select-list expression that sets the idle timeout, to add to a statement that is sent anyway. */
export function idleLimitColumn(limit: IdleLimit): string {
  return `${setLocally(limit)} as idle_limit`
}

/**
 * Returns a select-list expression that lowers the idle timeout to that of Holdfast's own transactions. Add
 * it to a statement that runs after the callback and takes a lock that other workers need.
 */
export function shortenIdleLimit(store: Store): Sql {
  return sql.raw(idleLimitColumn({ [SETTING]: limitMsOf(store) }))
}

/**
 * Returns a condition that is always true, and limits how long the server tries to send its reply. Use it in
 * a statement of `store.autocommit` that takes locks and returns payloads. The server commits only after it
 * has sent all rows, so a reply that nobody reads would keep those locks.
 */
export function limitReply(store: Store): Sql {
  if (!store.schemaCheck.canLimitReplies) return sql`true`
  return sql.raw(`(select set_config('${REPLY_SETTING}', '${limitMsOf(store)}', true)) is not null`)
}
