import { createTables } from '../store/migrations/create-tables.ts'
import type { TableSet } from '../store/migrations/migration-runner.ts'

/** One row per counter and instance. `next_sequence` is the first unreserved number, and never decreases. */
export const idTables: TableSet = {
  capability: 'id',
  migrations: [
    {
      revision: 1,
      readableFrom: 1,
      statements: createTables(({ table }, { bigint, updated }) => [
        `create table ${table('id_counter')} (name text not null, instance integer not null, next_sequence ${bigint} not null, primary key (name, instance))${updated}`,
      ]),
    },
  ],
}
