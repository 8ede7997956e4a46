import { type Ddl, quoteBody } from '../../store/migrations/ddl.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import { NOW_US } from '../../store/sql/store-time.ts'
import { JOB_RETENTION_MS, WORK_RETENTION_MS } from './rows.ts'

/**
 * The type of a column that numbers rows in the order of their inserts. PostgreSQL uses the time in
 * microseconds, because a sequence would restart if the database were moved with logical replication.
 */
export const SIGNAL_NUMBER = {
  postgres: `bigint not null default ${NOW_US}`,
  sqlite: 'integer primary key',
}

/**
 * An expression in the unique index `work_dedup`. It has a value while new starts with the same `dedup_key`
 * must conflict with this item: always for a unique key, and for a debounce key until the item begins.
 * Otherwise it is null, which never conflicts.
 */
export const TAKES_STARTS =
  "(case when dedup = 'unique' then 0 when dedup = 'debounce' and begun = 0 then 1 end)"

/**
 * The conditions of the partial indexes of `work`. To use one of these indexes, a statement must include its
 * condition.
 *
 * Some conditions have a part that is always true, such as `urgency >= 0`. Only the statements that repeat
 * this part can use the index. The statistics of a queue are usually wrong, so the planner could otherwise
 * choose an index with which a statement scans a whole backlog.
 */
const INDEXED = {
  poll: 'poll_at_ms is not null and urgency >= 0',
  urgency: 'poll_at_ms is not null and priority >= 0',
  ready: 'poll_at_ms is not null and work_key is not null and is_ready = 1',
  unready: 'poll_at_ms is not null and work_key is not null and is_ready = 0',
  deadline:
    'deadline_at_ms is not null and poll_at_ms is not null and urgency < 10000 ' +
    "and (begun = 1 or coalesce(dedup, 'unique') = 'unique')",
  state: 'state is not null',
  timed: "state in ('scheduled', 'waiting')",
  held: "held_epoch is not null and phase <> 'forward'",
  key: "work_key > ''",
  dedupKey: "dedup_key > ''",
  dedup: 'dedup is not null and ended_at_ms is null',
  mismatched: 'mismatched_at_ms is not null',
  interrupted: 'interruptions >= 3',
}

/** Returns the condition that selects a partial index of `work`. */
export function inIndex(name: keyof typeof INDEXED): Sql {
  return sql.raw(INDEXED[name])
}

/**
 * `work`: one row per item. docs/design/work-row.md has the reason for each column and index.
 * - `phase`: see `WorkPhase`. `state` is generated from it. current-state.ts accounts for state changes that
 *   happen without a write, such as a delay that has passed.
 * - `due_at_ms`: the time at which the item resumes. Null if it waits for an event.
 * - `waits`: the `Wait`s of a parked item, as JSON. `waits_for` is the type of wait that comes first in
 *   `WORK_WAITS`.
 * - `parked_at_ms`: when a runner parked the item, or null if it is not parked. `claimed_at_ms`: when a
 *   runner last loaded it. Each write of that runner checks this time.
 * - `events`: 1 if an event has woken the parked item. A signal does not wake an item that has not `begun`.
 *   In a held item, it is 1 after a cancellation. See `cancelIfPossible`.
 * - `cancel`: 1 if the item must end, because it was cancelled or has timed out. It then bypasses its limits.
 * - `epoch` and `retry_id`: see `WorkRow`. `holder` is the runner that loaded the item last.
 * - `held_epoch`: the lease epoch of the runner that has the item in memory, or is still running an attempt
 *   after the item has finished. Otherwise null.
 * - `context`: the value that the application's `context.capture` returned at the start, as JSON.
 * - `trace`: the headers of the trace in which the item was started, as JSON. Null without tracing.
 * - `input_check`: see `INPUT_CHECK`. `input_hash` is always the hash of the original input, even if a worker
 *   changes `input`.
 * - `is_erased`: 1 if the data of the item or of a descendant was erased, so that it cannot be replayed.
 * - `retention_ms`, `failure_retention_ms`: null for the default. See `RETENTION`.
 * - `kept_ms`: how long the cleanup has extended the retention, because an ancestor was still kept.
 * - `kind`: `job`, `saga`, `schedule` for the function of `hf.cron`, or `declared` for a transaction of
 *   `holdfast serve`.
 * - `work_key`: the result of the option `key` at the start.
 * - `dedup_key`: the unique key or the debounce key of the start. `dedup` is `unique` (insert-starts.ts), `debounce` or
 *   `closed` (debounce.ts), or null if the key no longer deduplicates starts.
 * - `is_ready`: 1 if the item is known to be due. See claim/candidates.ts.
 * - `place`: orders the items of one `startMany`.
 * - `mismatched_at_ms`: when a runner first found that its code does not match the journal.
 * - `mismatched_by`: the runners that have found such a mismatch, and leave the item to other runners. See
 *   mismatches.ts.
 * - `interruptions`: how many graceful shutdowns in a row have aborted `interrupted_step`. Only operators
 *   read it.
 * - `urgency`: among due items, the highest value is loaded first. Items with `cancel` have values from
 *   10,000, and jobs that must run their `onFailure` have values from 20,000, so both come before all other
 *   items. Those jobs bypass rate limits, but not concurrency limits.
 * - `poll_at_ms`: the time at which a runner must load the item.
 * - `reason`: the error that caused the item to compensate, become stuck or end. See `Reason`.
 * - `cause`: the group of that error if the item needs attention: it is stuck, or has failed without a
 *   business refusal. It is null for a failed child, because the parent handles that failure.
 *
 * `work_call`: one row per call of a saga's code, and per transaction or retried call of a job (see
 * `CallRow`). `lacks_handler` is 1 if the call failed because the called service has no handler for it yet.
 *
 * `work_signal`: the events sent to items. `unread_in` contains the name of the item's kind until a runner
 * has read the event. `refusal` shows operators why `s.receive` skipped the signal.
 *
 * `work_runner`: the kinds of work that each runner executes, with their `kind` as in `work`, and their
 * `limits` as JSON. A row with an empty owner records that some runner has registered the kind in the past.
 *
 * `work_rate_window`: the current window of each kind with a `rate`, and of each key with a `ratePerKey`.
 *
 * `work_schedule`: the current expression of each schedule, and its latest run. See schedule-rows.ts.
 *
 * Columns that never change come first, because PostgreSQL omits a row's unchanged prefix from the WAL if an
 * update stays on the same page.
 */
export const workTables: Ddl = ({ table, index, nameOf }, { dialect, bigint, clustered, updated }) => [
  `create table ${table('work')} (
  incarnation ${bigint} not null,
  started_at_ms ${bigint} not null,
  deadline_at_ms ${bigint},
  parent_incarnation ${bigint},
  retry_id ${bigint},
  retention_ms ${bigint},
  failure_retention_ms ${bigint},
  kept_ms ${bigint} not null default 0,
  priority integer not null default 0,
  place integer not null default 0,
  id text primary key,
  name text not null,
  kind text not null default 'saga',
  parent_id text,
  work_key text,
  dedup_key text,
  input_hash text,
  input text,
  context text,
  trace text,
  dedup text,
  input_check smallint not null default 0,
  is_erased smallint not null default 0,
  events smallint not null default 0,
  begun smallint not null default 0,
  is_ready smallint not null default 0,
  cancel smallint not null default 0,
  crashes integer not null default 0,
  interruptions integer not null default 0,
  interrupted_step text,
  mismatched_at_ms ${bigint},
  mismatched_by text,
  due_at_ms ${bigint},
  parked_at_ms ${bigint},
  claimed_at_ms ${bigint},
  epoch ${bigint} not null default 0,
  holder text,
  held_epoch ${bigint},
  ended_at_ms ${bigint},
  phase text not null,
  waits_for text,
  waits text,
  output text,
  reason text,
  cause text,
  poll_at_ms ${bigint} generated always as (case
    when phase not in ('forward', 'compensating') or held_epoch is not null then null
    when events > 0 then 0
    else due_at_ms end) ${dialect === 'postgres' ? 'stored' : 'virtual'},
  urgency integer generated always as (priority * 2 + begun + case
    when cancel = 1 then 10000
    when kind = 'job' and phase = 'compensating' then 20000
    else 0 end) stored,
  state text generated always as (case
    when phase <> 'forward' then phase
    when held_epoch is not null then 'running'
    when events > 0 then 'queued'
    when waits_for = 'retry' then 'retrying'
    when waits_for is not null then 'waiting'
    when begun = 0 and due_at_ms > started_at_ms then 'scheduled'
    else 'queued' end) stored
)${dialect === 'postgres' ? VACUUM_EARLY : ''}`,
  ...[
    ['poll', 'name, poll_at_ms', INDEXED.poll],
    ['urgency', 'name, urgency, poll_at_ms, place', INDEXED.urgency],
    ['ready', 'name, urgency, work_key, poll_at_ms, place', INDEXED.ready],
    ['unready', 'name, poll_at_ms', INDEXED.unready],
    ['deadline', 'name, deadline_at_ms', INDEXED.deadline],
    ['state', 'state, name, started_at_ms, id', INDEXED.state],
    ['timed', 'state, name, poll_at_ms', INDEXED.timed],
    ['held', 'name', INDEXED.held],
    ['key', 'work_key, started_at_ms, id', INDEXED.key],
    ['dedup_key', 'dedup_key, started_at_ms, id', INDEXED.dedupKey],
    ['parked', 'parked_at_ms', 'parked_at_ms is not null'],
    ['mismatched', 'name', INDEXED.mismatched],
    ['interrupted', 'name', INDEXED.interrupted],
    ['cause', 'name, cause, started_at_ms, id', 'cause is not null'],
    ['ended', 'ended_at_ms', 'ended_at_ms is not null'],
    ['expiry', `(${WORK_EXPIRES})`, `${WORK_EXPIRES} is not null`],
  ].map(
    ([name, columns, where]) =>
      `create index ${index(`work_${name}`)} on ${table('work')} (${columns})\n  where ${where}`,
  ),
  `create unique index ${index('work_dedup')} on ${table('work')} (name, dedup_key, ${TAKES_STARTS})
  where ${INDEXED.dedup}`,
  `create table ${table('work_call')} (
  incarnation ${bigint} not null,
  began_at_ms ${bigint} not null,
  begin_order integer not null,
  ids_drawn integer not null,
  made_after integer not null default 0,
  position text not null,
  kind text not null,
  step text not null,
  caller text,
  input_hash text,
  attempts integer not null,
  failures integer not null,
  delivery_order integer not null default 0,
  stage smallint not null,
  lacks_handler smallint not null default 0,
  outcome text,
  result text,
  error text,
  failure text,
  failed_attempts text,
  due_at_ms ${bigint},
  settled_at_ms ${bigint},
  finished_at_ms ${bigint},
  primary key (incarnation, position)
)${updated}`,
  `create table ${table('work_signal')} (
  number ${SIGNAL_NUMBER[dialect]},
  work_id text not null,
  incarnation ${bigint} not null,
  unread_in text,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms ${bigint} not null,
  refusal text,
  ${dialect === 'postgres' ? 'primary key' : 'unique'} (incarnation, name, id)
)`,
  `create index ${index('work_signal_order')} on ${table('work_signal')} (incarnation, number)`,
  `create index ${index('work_signal_unread')} on ${table('work_signal')} (unread_in, number)
  where unread_in is not null`,
  `create table ${table('work_schedule')} (
  name text primary key,
  last_tick_ms ${bigint} not null,
  cron text not null,
  timezone text not null,
  work_name text not null default '',
  runners text not null default '[]',
  run_id text,
  requested_at_ms ${bigint},
  next_at_ms ${bigint},
  paused_by text,
  is_declared smallint not null default 1,
  input_check smallint not null default 0,
  work_key text,
  input text,
  context text
)`,
  `create index ${index('work_schedule_next')} on ${table('work_schedule')} (work_name, next_at_ms)
  where ${ARMED}`,
  `create index ${index('work_schedule_kind')} on ${table('work_schedule')} (work_name, name)`,
  `create index ${index('work_schedule_declared')} on ${table('work_schedule')} (name) where is_declared = 1`,
  `create index ${index('work_schedule_tick')} on ${table('work_schedule')} (last_tick_ms)`,
  `create table ${table('work_runner')} (
  name text not null,
  owner text not null,
  kind text not null,
  limits text not null default '{}',
  primary key (name, owner)
)${clustered}`,
  `create index ${index('work_runner_owner')} on ${table('work_runner')} (owner)`,
  `create table ${table('work_rate_window')} (
  rate_key text primary key,
  window_at_ms ${bigint} not null,
  window_ms ${bigint} not null,
  used integer not null
)${clustered}`,
  `create index ${index('work_rate_window_expiry')}
  on ${table('work_rate_window')} ((window_at_ms + window_ms))`,
  ...(dialect === 'postgres'
    ? [
        `create function ${nameOf('work_assert')} (held bigint, written bigint) returns integer
language plpgsql as ${quoteBody(ASSERT)}`,
        `create function ${nameOf('work_lock_limits')} (work_name text, lock_id bigint, seen_held text[])
returns text[] language plpgsql as ${quoteBody(lockLimits(table('work')))}`,
      ]
    : []),
]

/**
 * Makes autovacuum clean `work` early. Each claim leaves a dead index entry exactly where the next poll
 * starts to read, and only a vacuum of the indexes removes it. Most rows are ended jobs, so the default
 * threshold of 20% dead rows would come too late. With less than 5%, the vacuum would read the large indexes
 * too often.
 */
const VACUUM_EARLY = ' with (autovacuum_vacuum_scale_factor = 0.05, vacuum_index_cleanup = on)'

/** The SQLSTATEs with which `work_assert` stops the COMMIT that follows it. */
export const REFUSED_CALL = { stale: '55H01', conflict: '55H02' }

const ASSERT = `begin
  if held = 0 then
    raise 'the work belongs to another runner now' using errcode = '${REFUSED_CALL.stale}';
  end if;
  if written = 0 then
    raise 'another attempt has finished the step' using errcode = '${REFUSED_CALL.conflict}';
  end if;
  return 1;
end`

/**
 * The body of `work_lock_limits`, which the quota claim calls. It takes the advisory lock of a kind's limits,
 * and returns the key of each held item of that kind. It is a function because, unlike the calling statement,
 * a function gets a new snapshot after its wait for the lock.
 *
 * In these cases it returns null, and the kind is left to the claim in claim/claim.ts:
 * - The isolation level prevents a new snapshot.
 * - The `lock_timeout` has passed. The journal's writes in the same statement must commit even if a frozen
 *   runner has the lock.
 * - An item of `seen_held`, which the calling statement sees as held, has been released or parked since. With
 *   its old snapshot, that statement would skip the item and claim a later item with the same key, out of
 *   order.
 */
const lockLimits = (table: string): string => `declare
  keys text[];
begin
  if current_setting('transaction_isolation') <> 'read committed' then
    return null;
  end if;
  begin
    perform pg_advisory_xact_lock(lock_id);
  exception when lock_not_available then
    return null;
  end;
  keys := array(
    select coalesce(work_key, '') from ${table} where state = 'running' and name = work_name
    union all select coalesce(work_key, '') from ${table} where ${INDEXED.held} and name = work_name
  );
  if (select count(poll_at_ms) > 0 from ${table} where id = any(seen_held)) then
    return null;
  end if;
  return keys;
end`

/**
 * How long an ended item is kept. A failed item (it has a `cause`) is kept for its `failure_retention_ms`, or by
 * default for at least 30 days. Any other item is kept for its `retention_ms`. That defaults to one day for a completed
 * job, and otherwise to 30 days.
 */
export const RETENTION = `(case
  when cause is not null and failure_retention_ms is not null then failure_retention_ms
  when cause is not null and retention_ms > ${WORK_RETENTION_MS} then retention_ms
  when cause is not null then ${WORK_RETENTION_MS}
  when retention_ms is not null then retention_ms
  when kind = 'job' and phase = 'completed' then ${JOB_RETENTION_MS}
  else ${WORK_RETENTION_MS} end)`

export const WORK_EXPIRES = `ended_at_ms + ${RETENTION} + kept_ms`

const ARMED = 'next_at_ms is not null and paused_by is null'

/** Matches the schedules that will run again. Uses the index `work_schedule_next`. */
export const IS_ARMED = sql.raw(ARMED)

/** Matches the items whose state becomes `queued` at their due time. */
export const IS_TIMED = inIndex('timed')

/** Matches the items that a runner executes or must load, now or later. */
export const IS_IN_FLIGHT = sql.raw("phase in ('forward', 'compensating')")

/**
 * The assignments that clear an item's waiting state. Use them if a cancellation or an operator ends the item
 * without a runner.
 */
export const NOT_PARKED = sql.raw(
  'due_at_ms = null, parked_at_ms = null, waits_for = null, waits = null, ' +
    'mismatched_at_ms = null, interruptions = 0',
)
