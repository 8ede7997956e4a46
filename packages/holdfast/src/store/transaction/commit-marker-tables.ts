import { createTables } from '../migrations/create-tables.ts'
import type { TableSet } from '../migrations/migration-runner.ts'

/** The table of commit markers, which `store.resolve` uses after the reply to COMMIT was lost. */
export const storeTables: TableSet = {
  capability: 'store',
  migrations: [
    {
      revision: 1,
      readableFrom: 1,
      statements: createTables(({ table, index }, { bigint, clustered }) => [
        `create table ${table('commit_marker')} (id text primary key, decision text not null, decided_at_ms ${bigint} not null)${clustered}`,
        `create index ${index('commit_marker_decided')} on ${table('commit_marker')} (decided_at_ms)`,
      ]),
    },
  ],
}
