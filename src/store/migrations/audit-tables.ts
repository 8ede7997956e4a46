import type { Ddl } from './ddl.ts'

/**
 * The audit log, with one row per operator action (see src/admin/actions/audit.ts).
 *
 * `history` has one row of statistics per minute and kind of work (src/admin/history.ts). `longest_wait` is
 * the lag in milliseconds. `counted_by` is set by the process that counts the `backlog` of that minute
 * (src/admin/backlog.ts).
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
  at_ms ${bigint} not null,
  scope text not null,
  handled ${bigint} not null,
  retried ${bigint} not null,
  failed ${bigint} not null,
  longest_wait ${bigint} not null,
  backlog ${bigint},
  counted_by text,
  primary key (scope, at_ms)
)`,
  `create index ${index('history_expiry')} on ${table('history')} (at_ms)`,
]
