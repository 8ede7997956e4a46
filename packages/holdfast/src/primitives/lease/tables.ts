import type { Ddl } from '../../store/migrations/ddl.ts'

/**
 * One row per lease. Expired leases keep their rows, because an epoch must never decrease.
 * - `until_ms` is the expiry time on the store's clock, or 0 after a release. It is not indexed, which makes
 *   renewals cheaper on PostgreSQL.
 * - `ttl_ms` is the duration of the last grant or renewal. It limits the remaining time.
 */
export const leaseTables: Ddl = ({ table }, { bigint, updated }) => [
  `create table ${table('lease')} (scope text not null, name text not null, owner text not null, epoch ${bigint} not null, until_ms ${bigint} not null, ttl_ms ${bigint} not null default 10000, primary key (scope, name))${updated}`,
]
