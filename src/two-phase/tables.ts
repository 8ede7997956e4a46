import type { Expiry } from '../primitives/worker/expiry.ts'
import type { Ddl } from '../store/migrations/ddl.ts'
import { sql } from '../store/sql/sql.ts'

/**
 * The decision log. `two_phase_log` stores the id of each log, which is part of the global id of every
 * prepared transaction. `two_phase` stores the decisions; its primary key allows only one decision per
 * transaction. `finished_at_ms` stays null until all participants are known to have applied the decision.
 * `xid` lets an operator find the application's rows that committed together with the decision.
 *
 * In a participant, `two_phase_receipt` has a row for each committed branch, and `two_phase_pruned` records
 * the time up to which those rows were deleted. verify.ts explains their use.
 */
export const twoPhaseTables: Ddl = ({ table, index }, { bigint, clustered }) => [
  `create table ${table('two_phase_log')} (
  name text primary key,
  id text not null,
  verified text not null default '{}',
  pruned_before_ms ${bigint} not null default 0
)${clustered}`,
  `create table ${table('two_phase')} (
  id text primary key,
  log text not null,
  decision text not null,
  participants text not null,
  decided_by text not null,
  begun_at_ms ${bigint} not null,
  decided_at_ms ${bigint} not null,
  finished_at_ms ${bigint},
  lost_in text,
  xid ${bigint},
  retention_ms ${bigint} not null default 3600000
)${clustered}`,
  `create index ${index('two_phase_open')} on ${table('two_phase')} (log, begun_at_ms, id)
  where finished_at_ms is null`,
  `create index ${index('two_phase_finished')} on ${table('two_phase')} (log, decision, begun_at_ms, id)
  where finished_at_ms is not null`,
  `create index ${index('two_phase_expiry')} on ${table('two_phase')} ((${abortExpiry.order}))
  where ${IS_FINISHED_ABORT}`,
  `create table ${table('two_phase_receipt')} (
  log text not null,
  participant text not null,
  begun_at_ms ${bigint} not null,
  id text not null,
  primary key (log, participant, begun_at_ms, id)
)${clustered}`,
  `create table ${table('two_phase_pruned')} (
  log text not null,
  participant text not null,
  before_ms ${bigint} not null,
  primary key (log, participant)
)${clustered}`,
]

const IS_FINISHED_ABORT = "decision = 'abort' and finished_at_ms is not null"

/** Deleting an abort is safe, because the deadline for inserting a commit decision has passed by then. */
export const abortExpiry: Expiry = {
  table: 'two_phase',
  key: 'id',
  where: () => sql.raw(IS_FINISHED_ABORT),
  order: 'begun_at_ms + retention_ms',
  afterMs: 0,
}
