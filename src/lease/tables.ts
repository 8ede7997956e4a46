import { createTables } from '../store/create-tables.ts'
import type { TableSet } from '../store/migrations.ts'

/**
 * `until_ms` is on the store's clock; 0 means released. `ttl_ms` is the duration of the last grant or
 * renewal, and limits the time that the lease can have left. The row of an expired lease stays, because its
 * epoch must not decrease. No index contains `until_ms`, so that on PostgreSQL a renewal is a heap-only
 * update.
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
