import { createTables } from '../migrations/create-tables.ts'
import type { TableSet } from '../migrations/migration-runner.ts'

/** The table of witness rows, which `store.resolve` uses after the reply to COMMIT was lost. */
export const storeTables: TableSet = {
  capability: 'store',
  migrations: [
    {
      revision: 1,
      readableFrom: 1,
      statements: createTables(({ table, index }, { bigint, clustered }) => [
        `create table ${table('witness')} (id text primary key, decision text not null, decided_at_ms ${bigint} not null)${clustered}`,
        `create index ${index('witness_decided')} on ${table('witness')} (decided_at_ms)`,
      ]),
    },
  ],
}
