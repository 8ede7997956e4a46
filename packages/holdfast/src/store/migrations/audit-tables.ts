import type { Ddl } from './ddl.ts'

/**
 * The audit log, with one row per operator action (see src/admin/api/actions/audit.ts).
 *
 * `history` has one row for each minute of the day, which the next day overwrites (src/admin/api/history.ts).
 * `longest_wait` is the lag in milliseconds.
 */
export const auditTables: Ddl = ({ table, index }, { bigint }) => [
  `create table ${table('audit')} (
  id text primary key,
  at_ms ${bigint} not null,
  actor text not null,
  action_name text not null,
  target text not null,
  state text not null,
  totals text not null,
  results text not null,
  progress text,
  selection text,
  sent text
)`,
  `create index ${index('audit_state')} on ${table('audit')} (state, at_ms, id)`,
  `create table ${table('history')} (
  slot integer primary key,
  minute_no ${bigint} not null,
  handled ${bigint} not null,
  failed ${bigint} not null,
  longest_wait ${bigint} not null
)`,
]
