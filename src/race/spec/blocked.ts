import type { SpecClient } from './spec-connection.ts'

/** Resolves with true if the session with this process id is waiting for another session of the spec. */
export type IsBlocked = (processId: number) => Promise<boolean>

/**
 * Returns a function that checks whether a session is blocked. The check calls the same SQL function as
 * `isolationtester`. That SQL function counts only waits for the given sessions, so it ignores locks held by
 * autovacuum. It also detects waits for a safe snapshot. On a server without it, the check uses
 * `pg_blocking_pids`, which detects only lock waits.
 */
export async function blockedBy(client: SpecClient, sessions: readonly number[]): Promise<IsBlocked> {
  const { rows } = await client.query(
    "select 1 from pg_catalog.pg_proc where proname = 'pg_isolation_test_session_is_blocked'",
  )
  const text =
    rows.length > 0
      ? 'select pg_catalog.pg_isolation_test_session_is_blocked($1, $2) as blocked'
      : 'select pg_catalog.pg_blocking_pids($1) && $2::int[] as blocked'
  return async (processId) => {
    const answer = await client.query({ name: 'spec_is_blocked', text, values: [processId, sessions] })
    return answer.rows[0].blocked
  }
}
