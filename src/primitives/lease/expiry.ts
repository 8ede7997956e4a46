import { sql } from '../../store/sql/sql.ts'
import type { Expiry } from '../worker/expiry.ts'
import { leaseEnd } from './heartbeat.ts'

/**
 * Deleting the membership lease of a former process is safe, because no other process uses its name. If the
 * process was only frozen, it continues with a higher epoch. See `#acquire` in keeper-loop.ts.
 */
export const memberExpiry: Expiry = {
  table: 'lease',
  key: 'scope, name',
  where: (nowMs, store) =>
    sql`name = owner and scope like '%/members' and ${leaseEnd(store)} + 10 * ttl_ms + 600000 < ${nowMs}`,
  order: 'name',
}
