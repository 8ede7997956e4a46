import { auditTables } from '../../../store/migrations/audit-tables.ts'
import { createTables } from '../../../store/migrations/create-tables.ts'
import type { TableSet } from '../../../store/migrations/migration-runner.ts'

const AUTO_INCREMENT = {
  postgres: 'bigint generated always as identity primary key',
  sqlite: 'integer primary key autoincrement',
}

/**
 * Each priority level moves `poll_at_ms` this far into the past. One index on that column can therefore sort
 * sagas by priority first and by time second.
 */
const PRIORITY_MS = '1000000000000'

/**
 * `saga`: one row per saga.
 * - `due_at_ms`: the time at which the saga resumes. Null if it waits for an event.
 * - `events`: the number of unread events (signals, cancellations, ended children). Signals do not count
 *   until the saga has `begun`, because they must not start it early.
 * - `held_epoch`: the lease epoch of the runner that has the saga in memory, or null.
 * - `context`: the value that the application's `context.capture` returned at the start, as JSON.
 * - `queued`: the saga is due but waits for a free slot under its concurrency limit.
 * - `poll_at_ms`: the time at which a runner must load the saga. Generated from the columns above.
 * - `status`: a summary for operators that combines the saga's state with the reason why it waits. For
 *   example, `running/signal` is a running saga that waits for a signal. An ended saga has only its state,
 *   such as `completed`. The column's expression depends on the descriptions that calls pass to `run.wait`.
 *   Its index has a WHERE clause only to keep the query planner from using it for the runners' statements.
 *
 * `saga_call`: one row per call of a saga's code (see `CallRow`).
 * `saga_signal`: the signals sent to sagas.
 * `saga_flow`: one row per concurrency or rate limit, locked while its slots are counted.
 * `saga_schedule`: the latest scheduled time for which each recurring saga was started.
 */
export const sagaTables: TableSet = {
  capability: 'saga',
  needs: [auditTables],
  migrations: [
    {
      revision: 1,
      readableFrom: 1,
      statements: createTables(({ table, index }, { dialect, bigint, clustered }) => [
        `create table ${table('saga')} (
  id text primary key,
  incarnation ${bigint} not null,
  name text not null,
  partition_name text not null,
  state text not null,
  due_at_ms ${bigint},
  events integer not null default 0,
  held_epoch ${bigint},
  queued integer not null default 0,
  begun integer not null default 0,
  crashes integer not null default 0,
  cancel integer not null default 0,
  priority integer not null default 0,
  started_at_ms ${bigint} not null,
  deadline_at_ms ${bigint},
  ended_at_ms ${bigint},
  parent_id text,
  parent_incarnation ${bigint},
  flow_key text,
  input_hash text,
  input text,
  continues text,
  context text,
  output text,
  reason text,
  poll_at_ms ${bigint} generated always as (case
    when state not in ('running', 'compensating') or held_epoch is not null or queued = 1 then null
    when events > 0 then 0
    when begun = 0 and due_at_ms <= started_at_ms then due_at_ms - priority * ${PRIORITY_MS}
    else due_at_ms end) ${dialect === 'postgres' ? 'stored' : 'virtual'},
  status text generated always as (state || case
    when ended_at_ms is not null then ''
    when state = 'stuck' then '/operator'
    when held_epoch is not null then '/step'
    when queued = 1 then '/queue'
    when reason like '%retry of %' then '/retry'
    when reason like '%the reply to "%' then '/reply'
    when reason like '%signal "%' then '/signal'
    when reason like '%saga "%' then '/child'
    when reason like 'sleep "%' or (begun = 0 and due_at_ms > started_at_ms) then '/timer'
    else '/runner' end) stored
)`,
        `create index ${index('saga_poll')} on ${table('saga')} (partition_name, poll_at_ms) where poll_at_ms is not null`,
        `create index ${index('saga_unfinished')} on ${table('saga')} (partition_name, held_epoch) where ended_at_ms is null`,
        `create index ${index('saga_flow_key')} on ${table('saga')} (name, flow_key) where flow_key is not null and held_epoch is not null`,
        `create index ${index('saga_queued')} on ${table('saga')} (name, started_at_ms) where queued = 1`,
        `create index ${index('saga_stuck')} on ${table('saga')} (name) where state = 'stuck'`,
        `create index ${index('saga_status')} on ${table('saga')} (status, name, started_at_ms, id) where status is not null`,
        `create index ${index('saga_ended')} on ${table('saga')} (ended_at_ms) where ended_at_ms is not null`,
        `create table ${table('saga_call')} (
  incarnation ${bigint} not null,
  position text not null,
  begin_order integer not null,
  stage integer not null,
  kind text not null,
  step text not null,
  input_hash text,
  ids_drawn integer not null,
  outcome text,
  result text,
  error text,
  attempts integer not null,
  failures integer not null,
  due_at_ms ${bigint},
  began_at_ms ${bigint} not null,
  settled_at_ms ${bigint},
  finished_at_ms ${bigint},
  caller text,
  primary key (incarnation, position)
)${clustered}`,
        `create table ${table('saga_signal')} (
  number ${AUTO_INCREMENT[dialect]},
  saga_id text not null,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms ${bigint} not null,
  unique (saga_id, name, id)
)`,
        `create table ${table('saga_schedule')} (name text primary key, last_tick_ms ${bigint} not null)${clustered}`,
        `create table ${table('saga_flow')} (flow_key text primary key, window_at_ms ${bigint} not null, used integer not null)${clustered}`,
      ]),
    },
  ],
}
