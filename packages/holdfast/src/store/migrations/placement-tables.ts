import type { Ddl } from './ddl.ts'

/**
 * Facts about where data lives: what the stores of `holdfast/shards` have agreed on (src/shards/directory.ts), which only
 * `remove` changes, and the target of an import (seal-file.ts).
 */
export const placementTables: Ddl = ({ table }, { clustered }) => [
  `create table ${table('placement')} (subject text primary key, value text not null)${clustered}`,
]
