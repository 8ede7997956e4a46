/**
 * The latest failed attempts of a call, for operators. They are stored in the call's own row, by the write
 * that records the failure. So a call that succeeds at once causes no extra write. No decision of the engine
 * depends on them.
 */
import { chainOf, type ErrorRecord } from '../../core/error-record.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { columns } from './columns.ts'
import { STAGE } from './rows.ts'

/** How many failed attempts a call keeps for each phase, such as `do` and `compensate`. */
const KEPT = 10

export interface FailedAttempt {
  /** An `AttemptPhase`. */
  readonly phase: string
  /** Counts the failed attempts of the phase from 1, even across an operator's retries. */
  readonly number: number
  readonly beganAtMs: number
  readonly endedAtMs: number
  /** The time for which the next attempt was scheduled. Undefined if no retry followed. */
  readonly retryAtMs?: number | undefined
  readonly worker: string
  /** The innermost cause, without its stack. Null if the worker has stopped or died during the attempt. */
  readonly error: Pick<ErrorRecord, 'name' | 'code' | 'headline'> | null
}

/** Parses the column `failed_attempts`. The oldest attempt comes first. */
export function parseFailedAttempts(stored: string | null | undefined): FailedAttempt[] {
  return JSON.parse(stored ?? '[]')
}

/** True if one of the stored attempts of `phase` has failed with an error of the same name and code. */
export function hasFailedAlike(
  stored: string | null | undefined,
  phase: string,
  record: ErrorRecord,
): boolean {
  const { name, code } = chainOf(record).at(-1) ?? record
  return parseFailedAttempts(stored).some(
    (attempt) => attempt.phase === phase && attempt.error?.name === name && attempt.error.code === code,
  )
}

/** Returns the next value of the column `failed_attempts`. */
export function withFailedAttempt(
  stored: string | null | undefined,
  attempt: Omit<FailedAttempt, 'number' | 'error'>,
  record?: ErrorRecord,
): string {
  const all = parseFailedAttempts(stored)
  const own = all.filter(({ phase }) => phase === attempt.phase)
  const { name, code } = (record && chainOf(record).at(-1)) ?? {}
  const error = record ? { name, code, headline: record.headline } : null
  return JSON.stringify([
    ...all.filter(({ phase }) => phase !== attempt.phase),
    ...own.slice(1 - KEPT),
    { ...attempt, number: (own.at(-1)?.number ?? 0) + 1, error },
  ])
}

interface OpenCall extends Record<'position' | 'kind' | 'holder', string> {
  readonly incarnation: unknown
  readonly failed_attempts: string | null
  readonly since_ms: unknown
  readonly now_ms: unknown
}

/**
 * Adds an entry without an error for each attempt that was running when its runner stopped or died. The
 * caller has locked the items.
 */
export async function recordInterruptions(tx: Transaction, ids: readonly string[]): Promise<void> {
  const { table, dialect } = tx.store
  // The attempt began at the latest of three times: the start of its call, the end of its retry delay, and the claim.
  const calls = await tx.query<OpenCall>(sql`
    select
      c.incarnation, c.position, c.kind, c.failed_attempts, s.holder,
      ${dialect.nowMs} as now_ms,
      ${dialect.greatest}(c.began_at_ms, coalesce(c.due_at_ms, 0), coalesce(s.claimed_at_ms, 0)) as since_ms
    from ${table('work')} as s
    join ${table('work_call')} as c on c.incarnation = s.incarnation
    where ${dialect.isOneOf(sql`s.id`, 'text', ids)}
      and c.stage = ${STAGE.begun}
      and coalesce(c.due_at_ms, 0) <= ${dialect.nowMs}
      and c.kind in ('step', 'transaction', 'two-phase', 'http', 'thrift', 'tcc', 'pivot')`)
  if (calls.length === 0) return
  const rows = calls.map((call) => [
    Number(call.incarnation),
    call.position,
    withFailedAttempt(call.failed_attempts, {
      phase: call.kind === 'tcc' ? 'try' : 'do',
      beganAtMs: Number(call.since_ms),
      endedAtMs: Number(call.now_ms),
      worker: call.holder,
    }),
  ])
  await tx.execute(sql`
    update ${table('work_call')} as c
    set failed_attempts = g.failed_attempts
    from ${dialect.rowsAs('g', columns('incarnation position failed_attempts'), rows)}
    where c.incarnation = g.incarnation
      and c.position = g.position`)
}
