import type { Ddl } from '../store/migrations/ddl.ts'

/** One row per counter and instance. `next_sequence` is the first unreserved number, and never decreases. */
export const idTables: Ddl = ({ table }, { bigint, updated }) => [
  `create table ${table('id_counter')} (
  name text not null,
  instance integer not null,
  next_sequence ${bigint} not null,
  primary key (name, instance)
)${updated}`,
]
