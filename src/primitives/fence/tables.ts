import type { Ddl } from '../../store/migrations/ddl.ts'

/** One row per fenced resource, with the highest accepted token and its holder. */
export const fenceTables: Ddl = ({ table }, { bigint, updated }) => [
  `create table ${table('fence')} (
  resource text primary key,
  token ${bigint} not null,
  holder text not null
)${updated}`,
]
