import type { SpecClient } from './spec-connection.ts'

/** Resolves with true if the session with this process id is waiting for another session of the spec. */
export type IsBlocked = (processId: number) => Promise<boolean>

/**
 * Returns a function that checks whether a session is blocked by one of `sessions`. Waits for other
 * processes, such as autovacuum, are ignored.
 *
 * The check uses the same SQL function as `isolationtester`, if the server has it. The fallback,
 * `pg_blocking_pids`, detects waits for a lock but not waits for a safe snapshot.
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
