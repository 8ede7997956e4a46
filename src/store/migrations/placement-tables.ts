import type { Ddl } from './ddl.ts'

/**
 * Records where data lives. The table holds the assignments that the stores of `holdfast/shards` have agreed on
 * (src/shards/directory.ts), which only `remove` changes. It also holds the target of an import (seal-file.ts).
 */
export const placementTables: Ddl = ({ table }, { clustered }) => [
  `create table ${table('placement')} (subject text primary key, value text not null)${clustered}`,
]
