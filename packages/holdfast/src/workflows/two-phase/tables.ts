import { auditTables } from '../../store/migrations/audit-tables.ts'
import { createTables } from '../../store/migrations/create-tables.ts'
import type { TableSet } from '../../store/migrations/migration-runner.ts'

/**
 * The decision log. `two_phase_log` stores the id of each log, which is part of the global id of every
 * prepared transaction. `two_phase` stores the decisions; its primary key allows only one decision per
 * transaction. `finished_at_ms` stays null until all participants are known to have applied the decision.
 */
export const twoPhaseTables: TableSet = {
  capability: 'two-phase',
  needs: [auditTables],
  migrations: [
    {
      revision: 1,
      readableFrom: 1,
      statements: createTables(({ table }, { bigint, clustered }) => [
        `create table ${table('two_phase_log')} (name text primary key, id text not null)${clustered}`,
        `create table ${table('two_phase')} (id text primary key, log text not null, decision text not null, participants text not null, decided_by text not null, decided_at_ms ${bigint} not null, finished_at_ms ${bigint})${clustered}`,
      ]),
    },
  ],
}
