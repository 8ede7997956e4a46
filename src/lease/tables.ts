import { createTables } from '../store/create-tables.ts'
import type { TableSet } from '../store/migration-runner.ts'

/**
 * One row per lease. `until_ms` is the expiry time on the store's clock, or 0 if the lease was released.
 * `ttl_ms` is the duration of the last grant or renewal, and is an upper limit for the remaining time. The
 * row of an expired lease is kept, because its epoch must not decrease. No index contains `until_ms`, so that
 * PostgreSQL can renew a lease without updating an index.
 */
export const leaseTables: TableSet = {
  capability: 'lease',
  migrations: [
    {
      revision: 1,
      readableFrom: 1,
      statements: createTables(({ table }, { bigint, updated }) => [
        `create table ${table('lease')} (scope text not null, name text not null, owner text not null, epoch ${bigint} not null, until_ms ${bigint} not null, ttl_ms ${bigint} not null default 10000, primary key (scope, name))${updated}`,
      ]),
    },
  ],
}
