import type { Ddl } from '../../store/migrations/ddl.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Expiry } from '../worker/expiry.ts'
import { leaseEnd } from './heartbeat.ts'

/**
 * One row per lease. Expired leases keep their rows, because an epoch must never decrease.
 * - `until_ms` is the expiry time on the store's clock, or 0 after a release. It is not indexed, which makes
 *   renewals cheaper on PostgreSQL.
 * - `ttl_ms` is the duration of the last grant or renewal. It limits the remaining time.
 * - `heartbeat` extends the lease beyond `until_ms`, so read its expiry through heartbeat.ts.
 * - `vacated_at_ms` is the time at which the lease was last released, or ended with its heartbeat. Only
 *   diagnostics read it.
 */
export const leaseTables: Ddl = ({ table, index }, { bigint, updated }) => [
  `create table ${table('lease')} (
  scope text not null,
  name text not null,
  owner text not null,
  epoch ${bigint} not null,
  until_ms ${bigint} not null,
  ttl_ms ${bigint} not null default 10000,
  heartbeat text,
  vacated_at_ms ${bigint},
  primary key (scope, name)
)${updated}`,
  `create index ${index('lease_member')} on ${table('lease')} (name) where name = owner`,
  `create table ${table('heartbeat')} (
  id text not null,
  beat ${bigint} not null,
  until_ms ${bigint} not null,
  ttl_ms ${bigint} not null,
  primary key (id, beat)
)`,
]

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
