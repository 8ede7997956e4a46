/**
 * Schema version 1 on SQLite. It is released, so only its comments may change. 1.postgres.ts describes the
 * tables. `without rowid` stores the rows in the order of their primary key.
 */
export default [
  `create table if not exists "holdfast_lease" (
  scope text not null,
  name text not null,
  owner text not null,
  epoch integer not null,
  until_ms integer not null,
  ttl_ms integer not null default 10000,
  heartbeat text,
  vacated_at_ms integer,
  primary key (scope, name)
) without rowid`,
  `create index if not exists "holdfast_lease_member" on "holdfast_lease" (name) where name = owner`,

  `create table if not exists "holdfast_heartbeat" (
  id text not null,
  beat integer not null,
  until_ms integer not null,
  ttl_ms integer not null,
  primary key (id, beat)
)`,

  `create table if not exists "holdfast_idempotency_record" (
  scope text not null,
  id text not null,
  phase text not null,
  epoch integer not null,
  result text,
  recorded_at_ms integer not null,
  retention_ms integer not null default 604800000,
  primary key (scope, id, phase)
) without rowid`,
  `create index if not exists "holdfast_idempotency_record_expiry" on "holdfast_idempotency_record" ((recorded_at_ms + retention_ms))
  where scope not like 'participant/work/%'`,
  `create index if not exists "holdfast_idempotency_record_barrier" on "holdfast_idempotency_record" (scope, (recorded_at_ms + retention_ms))
  where scope like 'participant/work/%'`,

  `create table if not exists "holdfast_fence" (
  resource text primary key,
  token integer not null,
  holder text not null
) without rowid`,

  /**
   * SQLite has only one writer, so the name and the row id are enough as a key. AUTOINCREMENT keeps SQLite from
   * reusing the sequence number of a deleted row, because a parked message may still have that number.
   */
  `create table if not exists "holdfast_outbox" (
  sequence integer primary key autoincrement,
  name text not null,
  partition_no integer not null,
  has_random_id integer not null default 0,
  published_at_ms integer not null default (cast((julianday('now') - 2440587.5) * 86400000.0 as integer)),
  ready_at_ms integer,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text
)`,
  `create index if not exists "holdfast_outbox_name" on "holdfast_outbox" (name)`,

  `create table if not exists "holdfast_outbox_later" (
  id integer primary key autoincrement,
  name text not null,
  partition_no integer not null,
  due_at_ms integer not null,
  published_at_ms integer not null default (cast((julianday('now') - 2440587.5) * 86400000.0 as integer)),
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text
)`,
  `create index if not exists "holdfast_outbox_later_due" on "holdfast_outbox_later" (partition_no, name, due_at_ms, id)`,
  `create index if not exists "holdfast_outbox_later_message" on "holdfast_outbox_later" (message_id)`,

  `create table if not exists "holdfast_outbox_parked" (
  name text not null,
  partition_no integer not null,
  sequence integer not null,
  key_queue text not null,
  attempts integer not null,
  published_at_ms integer not null,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text,
  error text,
  primary key (partition_no, sequence)
)`,
  `create index if not exists "holdfast_outbox_parked_key_queue"
  on "holdfast_outbox_parked" (key_queue, name, sequence)`,

  `create table if not exists "holdfast_outbox_key_queue" (
  key_queue text not null,
  name text not null,
  partition_no integer not null,
  due_at_ms integer not null,
  primary key (key_queue, name)
)`,
  `create index if not exists "holdfast_outbox_key_queue_due"
  on "holdfast_outbox_key_queue" (partition_no, name, due_at_ms)`,

  `create table if not exists "holdfast_dead_letter" (
  id text primary key,
  source text not null,
  partition_no integer,
  attempts integer not null,
  retry_requested integer not null default 0,
  requested_at_ms integer,
  is_overtaken integer not null default 0,
  failed_at_ms integer not null default (cast((julianday('now') - 2440587.5) * 86400000.0 as integer)),
  published_at_ms integer,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text,
  reason text not null,
  cause text not null default '',
  error text
)`,
  `create index if not exists "holdfast_dead_letter_source" on "holdfast_dead_letter" (source, failed_at_ms, id)`,
  `create index if not exists "holdfast_dead_letter_topic" on "holdfast_dead_letter" (topic, failed_at_ms, id)`,
  `create index if not exists "holdfast_dead_letter_cause" on "holdfast_dead_letter" (topic, cause, failed_at_ms, id)`,
  `create index if not exists "holdfast_dead_letter_key"
  on "holdfast_dead_letter" (substr(message_key, 1, 200), failed_at_ms, id)`,
  `create index if not exists "holdfast_dead_letter_retry" on "holdfast_dead_letter" (source, topic, failed_at_ms)
  where retry_requested = 1`,
  `create index if not exists "holdfast_dead_letter_in_order" on "holdfast_dead_letter" (source, topic, partition_no)
  where is_overtaken = 0`,

  `create table if not exists "holdfast_inbox_attempt" (
  scope text not null,
  id text not null,
  phase text not null,
  attempts integer not null,
  started_at_ms integer not null,
  primary key (scope, id, phase)
) without rowid`,
  `create index if not exists "holdfast_inbox_attempt_started" on "holdfast_inbox_attempt" (started_at_ms)`,

  `create table if not exists "holdfast_inbox_session" (
  scope text not null,
  partition_no integer not null,
  owner text not null,
  primary key (scope, partition_no)
)`,

  `create table if not exists "holdfast_inbox_parked" (
  scope text not null,
  topic text not null,
  partition_no integer not null,
  key_queue text not null,
  sequence integer not null,
  attempt integer not null,
  parked_at_ms integer not null,
  due_at_ms integer not null,
  published_at_ms text not null,
  message_id text not null,
  message_key text,
  headers text not null,
  payload text not null,
  error text,
  is_delay_asked smallint not null default 0,
  lacks_handler smallint not null default 0,
  request text,
  primary key (message_id, scope, topic)
)`,
  `create index if not exists "holdfast_inbox_parked_key_queue"
  on "holdfast_inbox_parked" (partition_no, scope, topic, key_queue, sequence)`,
  `create index if not exists "holdfast_inbox_parked_request" on "holdfast_inbox_parked" (scope) where request is not null`,

  `create table if not exists "holdfast_queue_head" (
  id integer primary key,
  next_offset integer not null default 0,
  broker text
) without rowid`,

  `create table if not exists "holdfast_queue_topic" (
  topic text primary key,
  removed integer not null,
  first_offset integer not null default 0
)`,
  `create index if not exists "holdfast_queue_topic_swept" on "holdfast_queue_topic" (topic) where first_offset > 0`,

  `create table if not exists "holdfast_queue_group" (
  id integer primary key,
  topic text not null,
  group_name text not null,
  partitions integer not null,
  store_mark text,
  rejected_mark text,
  unique (topic, group_name)
)`,

  `create table if not exists "holdfast_consumer" (
  topic text not null,
  name text not null,
  group_name text not null,
  renames integer not null default 0,
  deployed_at_ms integer,
  removed_at_offset integer,
  takeovers integer not null default 0,
  other_store_mark text,
  rejected_at_ms integer,
  uses_broker smallint not null default 0,
  primary key (topic, name)
)`,

  `create table if not exists "holdfast_queue_message" (
  log_offset integer not null,
  published_at_ms integer not null,
  appended_at_ms integer not null,
  partition_no smallint not null,
  has_random_id smallint not null default 0,
  topic text not null,
  message_id text not null,
  message_key text,
  payload text not null,
  headers text,
  expires_at_ms integer,
  primary key (topic, log_offset)
) without rowid`,
  `create index if not exists "holdfast_queue_message_end" on "holdfast_queue_message" (topic, expires_at_ms)
  where expires_at_ms is not null`,

  `create table if not exists "holdfast_queue_pending" (
  group_id integer not null,
  log_offset integer not null,
  appended_at_ms integer not null,
  partition_no integer not null,
  primary key (group_id, partition_no, log_offset)
) without rowid`,

  `create table if not exists "holdfast_two_phase_log" (
  name text primary key,
  id text not null,
  verified text not null default '{}',
  pruned_before_ms integer not null default 0
) without rowid`,

  `create table if not exists "holdfast_two_phase" (
  id text primary key,
  log text not null,
  decision text not null,
  participants text not null,
  decided_by text not null,
  begun_at_ms integer not null,
  decided_at_ms integer not null,
  finished_at_ms integer,
  lost_in text,
  xid integer,
  retention_ms integer not null default 3600000
) without rowid`,
  `create index if not exists "holdfast_two_phase_open" on "holdfast_two_phase" (log, begun_at_ms, id)
  where finished_at_ms is null`,
  `create index if not exists "holdfast_two_phase_finished" on "holdfast_two_phase" (log, decision, begun_at_ms, id)
  where finished_at_ms is not null`,
  `create index if not exists "holdfast_two_phase_expiry" on "holdfast_two_phase" ((begun_at_ms + retention_ms))
  where decision = 'abort' and finished_at_ms is not null`,

  `create table if not exists "holdfast_two_phase_receipt" (
  log text not null,
  participant text not null,
  begun_at_ms integer not null,
  id text not null,
  primary key (log, participant, begun_at_ms, id)
) without rowid`,

  `create table if not exists "holdfast_two_phase_pruned" (
  log text not null,
  participant text not null,
  before_ms integer not null,
  primary key (log, participant)
) without rowid`,

  `create table if not exists "holdfast_lock" (
  name text primary key,
  token integer not null,
  entries text not null,
  changed_ms integer not null,
  listed_hour integer not null default 0
) without rowid`,
  `create index if not exists "holdfast_lock_held" on "holdfast_lock" (listed_hour)`,

  `create table if not exists "holdfast_id_counter" (
  name text not null,
  instance integer not null,
  next_sequence integer not null,
  server_run integer,
  primary key (name, instance)
) without rowid`,

  `create table if not exists "holdfast_work" (
  incarnation integer not null,
  started_at_ms integer not null,
  deadline_at_ms integer,
  parent_incarnation integer,
  retry_id integer,
  retention_ms integer,
  failure_retention_ms integer,
  kept_ms integer not null default 0,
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
  mismatched_at_ms integer,
  mismatched_by text,
  due_at_ms integer,
  parked_at_ms integer,
  claimed_at_ms integer,
  epoch integer not null default 0,
  holder text,
  held_epoch integer,
  ended_at_ms integer,
  phase text not null,
  waits_for text,
  waits text,
  output text,
  reason text,
  cause text,
  poll_at_ms integer generated always as (case
    when phase not in ('forward', 'compensating') or held_epoch is not null then null
    when events > 0 then 0
    else due_at_ms end) virtual,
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
)`,
  `create index if not exists "holdfast_work_poll" on "holdfast_work" (name, poll_at_ms)
  where poll_at_ms is not null and urgency >= 0`,
  `create index if not exists "holdfast_work_urgency" on "holdfast_work" (name, urgency, poll_at_ms, place)
  where poll_at_ms is not null and priority >= 0`,
  `create index if not exists "holdfast_work_ready" on "holdfast_work" (name, urgency, work_key, poll_at_ms, place)
  where poll_at_ms is not null and work_key is not null and is_ready = 1`,
  `create index if not exists "holdfast_work_unready" on "holdfast_work" (name, poll_at_ms)
  where poll_at_ms is not null and work_key is not null and is_ready = 0`,
  `create index if not exists "holdfast_work_deadline" on "holdfast_work" (name, deadline_at_ms)
  where deadline_at_ms is not null and poll_at_ms is not null and urgency < 10000 and (begun = 1 or coalesce(dedup, 'unique') = 'unique')`,
  `create index if not exists "holdfast_work_state" on "holdfast_work" (state, name, started_at_ms, id)
  where state is not null`,
  `create index if not exists "holdfast_work_timed" on "holdfast_work" (state, name, poll_at_ms)
  where state in ('scheduled', 'waiting')`,
  `create index if not exists "holdfast_work_held" on "holdfast_work" (name)
  where held_epoch is not null and phase <> 'forward'`,
  `create index if not exists "holdfast_work_key" on "holdfast_work" (work_key, started_at_ms, id)
  where work_key > ''`,
  `create index if not exists "holdfast_work_dedup_key" on "holdfast_work" (dedup_key, started_at_ms, id)
  where dedup_key > ''`,
  `create index if not exists "holdfast_work_parked" on "holdfast_work" (parked_at_ms)
  where parked_at_ms is not null`,
  `create index if not exists "holdfast_work_mismatched" on "holdfast_work" (name)
  where mismatched_at_ms is not null`,
  `create index if not exists "holdfast_work_interrupted" on "holdfast_work" (name)
  where interruptions >= 3`,
  `create index if not exists "holdfast_work_cause" on "holdfast_work" (name, cause, started_at_ms, id)
  where cause is not null`,
  `create index if not exists "holdfast_work_ended" on "holdfast_work" (ended_at_ms)
  where ended_at_ms is not null`,
  `create index if not exists "holdfast_work_expiry" on "holdfast_work" ((ended_at_ms + (case
  when cause is not null and failure_retention_ms is not null then failure_retention_ms
  when cause is not null and retention_ms > 2592000000 then retention_ms
  when cause is not null then 2592000000
  when retention_ms is not null then retention_ms
  when kind = 'job' and phase = 'completed' then 86400000
  else 2592000000 end) + kept_ms))
  where ended_at_ms + (case
  when cause is not null and failure_retention_ms is not null then failure_retention_ms
  when cause is not null and retention_ms > 2592000000 then retention_ms
  when cause is not null then 2592000000
  when retention_ms is not null then retention_ms
  when kind = 'job' and phase = 'completed' then 86400000
  else 2592000000 end) + kept_ms is not null`,
  `create unique index if not exists "holdfast_work_dedup" on "holdfast_work" (name, dedup_key, (case when dedup = 'unique' then 0 when dedup = 'debounce' and begun = 0 then 1 end))
  where dedup is not null and ended_at_ms is null`,

  `create table if not exists "holdfast_work_call" (
  incarnation integer not null,
  began_at_ms integer not null,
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
  due_at_ms integer,
  settled_at_ms integer,
  finished_at_ms integer,
  primary key (incarnation, position)
) without rowid`,

  `create table if not exists "holdfast_work_signal" (
  number integer primary key,
  work_id text not null,
  incarnation integer not null,
  unread_in text,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms integer not null,
  refusal text,
  unique (incarnation, name, id)
)`,
  `create index if not exists "holdfast_work_signal_order" on "holdfast_work_signal" (incarnation, number)`,
  `create index if not exists "holdfast_work_signal_unread" on "holdfast_work_signal" (unread_in, number)
  where unread_in is not null`,

  `create table if not exists "holdfast_work_schedule" (
  name text primary key,
  last_tick_ms integer not null,
  cron text not null,
  timezone text not null,
  work_name text not null default '',
  runners text not null default '[]',
  run_id text,
  requested_at_ms integer,
  next_at_ms integer,
  paused_by text,
  is_declared smallint not null default 1,
  input_check smallint not null default 0,
  work_key text,
  input text,
  context text
)`,
  `create index if not exists "holdfast_work_schedule_next" on "holdfast_work_schedule" (work_name, next_at_ms)
  where next_at_ms is not null and paused_by is null`,
  `create index if not exists "holdfast_work_schedule_kind" on "holdfast_work_schedule" (work_name, name)`,
  `create index if not exists "holdfast_work_schedule_declared" on "holdfast_work_schedule" (name) where is_declared = 1`,
  `create index if not exists "holdfast_work_schedule_tick" on "holdfast_work_schedule" (last_tick_ms)`,

  `create table if not exists "holdfast_work_runner" (
  name text not null,
  owner text not null,
  kind text not null,
  limits text not null default '{}',
  primary key (name, owner)
) without rowid`,
  `create index if not exists "holdfast_work_runner_owner" on "holdfast_work_runner" (owner)`,

  `create table if not exists "holdfast_work_rate_window" (
  rate_key text primary key,
  window_at_ms integer not null,
  window_ms integer not null,
  used integer not null
) without rowid`,
  `create index if not exists "holdfast_work_rate_window_expiry"
  on "holdfast_work_rate_window" ((window_at_ms + window_ms))`,

  `create table if not exists "holdfast_work_request" (
  number integer primary key,
  request_id text not null unique,
  requested_at_ms integer not null default (cast((julianday('now') - 2440587.5) * 86400000.0 as integer)),
  name text not null constraint name_has_1_to_150_characters check (length(name) between 1 and 150),
  id text constraint id_has_1_to_380_characters
    check (length(id) between 1 and 380),
  input text constraint input_has_at_most_1_mib check (length(cast(input as blob)) <= 1048576),
  trace text,
  priority integer constraint priority_is_0_to_1000 check (priority between 0 and 1000),
  delay_ms integer constraint delay_is_at_most_10_years check (delay_ms <= 315576000000),
  total_timeout_ms integer constraint total_timeout_is_1_ms_to_10_years
    check (total_timeout_ms between 1 and 315576000000)
)`,
  `create index if not exists "holdfast_work_request_order" on "holdfast_work_request" (name, number)`,
  `create index if not exists "holdfast_work_request_id" on "holdfast_work_request" ((coalesce(id, request_id)))`,

  `create table if not exists "holdfast_replica_record" (
  collection text not null,
  record_key text not null,
  vector text not null,
  siblings text not null,
  dead integer not null,
  key_hash integer not null,
  digest integer not null,
  changed_at_ms integer not null,
  retention_ms integer not null default 0,
  primary key (collection, record_key)
)`,
  `create index if not exists "holdfast_replica_record_hash" on "holdfast_replica_record" (key_hash, digest)`,
  `create index if not exists "holdfast_replica_record_changed" on "holdfast_replica_record" (changed_at_ms)`,
  `create index if not exists "holdfast_replica_record_dead" on "holdfast_replica_record" ((changed_at_ms + retention_ms))
  where dead = 1`,

  `create table if not exists "holdfast_replica_member" (
  replica text primary key,
  is_self integer not null default 0,
  settings text,
  uses_broker integer,
  max_age_ms integer,
  count_floor integer not null default 0,
  heard_at_ms integer,
  pulled_at_ms integer,
  has_ours_at_ms integer,
  has_all_at_ms integer
) without rowid`,
  `create unique index if not exists "holdfast_replica_member_self" on "holdfast_replica_member" (is_self)
  where is_self = 1`,

  `create table if not exists "holdfast_replica_conflict" (
  id text primary key,
  collection text not null,
  record_key text not null,
  policy text not null,
  sides text not null,
  decision text not null,
  at_ms integer not null,
  retention_ms integer not null default 2592000000
) without rowid`,
  `create index if not exists "holdfast_replica_conflict_at" on "holdfast_replica_conflict" (at_ms, id)`,
  `create index if not exists "holdfast_replica_conflict_of" on "holdfast_replica_conflict" (collection, at_ms, id)`,
  `create index if not exists "holdfast_replica_conflict_key" on "holdfast_replica_conflict" (record_key, at_ms, id)`,
  `create index if not exists "holdfast_replica_conflict_expiry" on "holdfast_replica_conflict" ((at_ms + retention_ms))`,

  `create table if not exists "holdfast_replica_ack" (
  change_id text not null,
  replica text not null,
  at_ms integer not null,
  primary key (change_id, replica)
) without rowid`,
  `create index if not exists "holdfast_replica_ack_at" on "holdfast_replica_ack" (at_ms)`,

  /** One row per process that writes under a writer's name (see replication/replica/writer-name.ts). */
  `create table if not exists "holdfast_replica_epoch" (id text primary key, changes integer not null)`,

  `create table if not exists "holdfast_replica_sum" (
  bucket integer primary key,
  records integer not null,
  digests integer not null
) without rowid`,

  `create table if not exists "holdfast_replica_change" (
  leaf integer not null,
  records integer not null,
  digest integer not null
)`,
  `create trigger if not exists "holdfast_replica_count_insert" after insert on "holdfast_replica_record"
  begin insert into "holdfast_replica_change"
    values (new.key_hash >> 36, 1, (new.digest & 1099511627775)); end`,
  `create trigger if not exists "holdfast_replica_count_update" after update on "holdfast_replica_record"
  begin insert into "holdfast_replica_change"
    values (old.key_hash >> 36, -1, -(old.digest & 1099511627775)); insert into "holdfast_replica_change"
    values (new.key_hash >> 36, 1, (new.digest & 1099511627775)); end`,
  `create trigger if not exists "holdfast_replica_count_delete" after delete on "holdfast_replica_record"
  begin insert into "holdfast_replica_change"
    values (old.key_hash >> 36, -1, -(old.digest & 1099511627775)); end`,

  `create table if not exists "holdfast_audit" (
  id text primary key,
  at_ms integer not null,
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
  `create index if not exists "holdfast_audit_state" on "holdfast_audit" (state, at_ms, id)`,

  `create table if not exists "holdfast_history" (
  at_ms integer not null,
  scope text not null,
  handled integer not null,
  retried integer not null,
  failed integer not null,
  longest_wait integer not null,
  backlog integer,
  counted_by text,
  primary key (scope, at_ms)
)`,
  `create index if not exists "holdfast_history_expiry" on "holdfast_history" (at_ms)`,

  `create table if not exists "holdfast_placement" (subject text primary key, value text not null) without rowid`,
]
