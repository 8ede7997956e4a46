import type { Ddl } from '../store/migrations/ddl.ts'

/**
 * One row per counter and instance. `next_sequence` is the first unreserved number, and never decreases.
 * `server_run` identifies the server process on which the latest block was reserved. See store-counter.ts.
 */
export const idTables: Ddl = ({ table }, { bigint, updated }) => [
  `create table ${table('id_counter')} (
  name text not null,
  instance integer not null,
  next_sequence ${bigint} not null,
  server_run integer,
  primary key (name, instance)
)${updated}`,
]
