import { auditTables } from '../../store/migrations/audit-tables.ts'
import { createTables } from '../../store/migrations/create-tables.ts'
import type { TableSet } from '../../store/migrations/migration-runner.ts'

/** One row per fenced resource, with the highest accepted token and its holder. */
export const fenceTables: TableSet = {
  capability: 'fence',
  needs: [auditTables],
  migrations: [
    {
      revision: 1,
      readableFrom: 1,
      statements: createTables(({ table }, { bigint, updated }) => [
        `create table ${table('fence')} (resource text primary key, token ${bigint} not null, holder text not null)${updated}`,
      ]),
    },
  ],
}
