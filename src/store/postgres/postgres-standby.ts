/**
 * A commit waits until the synchronous standby has confirmed it. If that wait is cancelled, PostgreSQL reports
 * a success and shows the rows to everyone, although a failover can still lose them. So Holdfast asks another
 * connection before it cancels a request that may commit. See docs/design/connections.md.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import { Deadline } from '../engine/deadline.ts'
import type { PgClientLike, PgPoolLike } from './postgres-client.ts'
import { urgentConnections } from './postgres-urgent.ts'

export const STANDBY_TIMEOUT_MS = 1_000

/** Every role can read both values. Behind a pooler, the process id is made up, and has no blockers. */
const SELECT_RISK = `
  select case
    when current_setting('synchronous_standby_names') = '' then 'no-standby'
    when cardinality(pg_blocking_pids($1)) > 0 then 'waits-for-lock'
    else 'may-wait-for-standby'
  end as risk`

type CancelRisk = 'no-standby' | 'waits-for-lock' | 'may-wait-for-standby'

/** Finds out what a cancel request for `client` could interrupt. Rejects if no other connection responds in time. */
export async function readCancelRisk(client: PgClientLike, pool: PgPoolLike): Promise<CancelRisk> {
  const reason = 'could not check whether the commit is waiting for a synchronous standby'
  const timedOut = () => new HoldfastError('STORE_UNAVAILABLE', { reason }, { outcome: 'unknown' })
  const deadline = new Deadline(STANDBY_TIMEOUT_MS, timedOut, undefined)
  const connecting = urgentConnections(pool).connect(deadline)
  let isBroken = false
  try {
    const other = await deadline.race(connecting)
    isBroken = true // until it has replied
    const selected = other.query(SELECT_RISK, [client.processID])
    const { rows } = await deadline.race<{ rows: [{ risk: CancelRisk }] }>(selected)
    isBroken = false
    return rows[0].risk
  } finally {
    deadline.clear()
    connecting.then((other) => other.release(isBroken)).catch(() => {})
  }
}
