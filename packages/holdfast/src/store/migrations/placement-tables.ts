import type { Ddl } from './ddl.ts'

/** The facts that the stores of `holdfast/shards` have agreed on (src/shards/directory.ts). Only `remove` changes rows. */
export const placementTables: Ddl = ({ table }, { clustered }) => [
  `create table ${table('placement')} (subject text primary key, value text not null)${clustered}`,
]
