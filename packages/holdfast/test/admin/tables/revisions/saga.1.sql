-- readable from revision 1

-- postgres
create table "holdfast_saga" (
  incarnation bigint not null,
  started_at_ms bigint not null,
  deadline_at_ms bigint,
  parent_incarnation bigint,
  priority integer not null default 0,
  id text primary key,
  name text not null,
  partition_name text not null,
  parent_id text,
  flow_key text,
  debounce_key text,
  input_hash text,
  input text,
  continues text,
  context text,
  events smallint not null default 0,
  begun smallint not null default 0,
  crashes integer not null default 0,
  cancel smallint not null default 0,
  due_at_ms bigint,
  held_epoch bigint,
  ended_at_ms bigint,
  state text not null,
  output text,
  reason text,
  poll_at_ms bigint generated always as (case
    when state not in ('running', 'compensating') or held_epoch is not null then null
    when events > 0 then 0
    else due_at_ms end) stored,
  urgency integer generated always as (cancel * 10000 + priority * 2 + begun) stored,
  cause text generated always as (case
    when (state = 'stuck' or (state = 'failed' and parent_id is null)) and reason like '{"group":"%'
    then substr(reason, 11, 10) end) stored,
  status text generated always as (state || case
    when ended_at_ms is not null then ''
    when state = 'stuck' then '/operator'
    when held_epoch is not null then '/step'
    when reason like '%retry of %' then '/retry'
    when reason like '%the reply to "%' then '/reply'
    when reason like '%signal "%' then '/signal'
    when reason like '%saga "%' then '/child'
    when reason like 'sleep "%' or (begun = 0 and due_at_ms > started_at_ms) then '/timer'
    when flow_key is not null then '/queue'
    else '/runner' end) stored
) with (fillfactor = 50);
create index "holdfast_saga_poll" on "holdfast_saga" (partition_name, poll_at_ms) where poll_at_ms is not null and urgency >= 0;
create index "holdfast_saga_flow_key" on "holdfast_saga" (name, flow_key) where flow_key is not null and held_epoch is not null;
create index "holdfast_saga_urgency" on "holdfast_saga" (partition_name, urgency, poll_at_ms) where poll_at_ms is not null;
create index "holdfast_saga_limited" on "holdfast_saga" (name, urgency, flow_key, poll_at_ms) where poll_at_ms is not null and flow_key is not null;
create unique index "holdfast_saga_debounce" on "holdfast_saga" (name, debounce_key, nullif(begun, 1)) where debounce_key is not null and ended_at_ms is null;
create index "holdfast_saga_cause" on "holdfast_saga" (name, cause, started_at_ms, id) where cause is not null;
create index "holdfast_saga_status" on "holdfast_saga" (status, name, started_at_ms, id) where status is not null;
create index "holdfast_saga_ended" on "holdfast_saga" (ended_at_ms) where ended_at_ms is not null;
create table "holdfast_saga_call" (
  incarnation bigint not null,
  began_at_ms bigint not null,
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
  outcome text,
  result text,
  error text,
  due_at_ms bigint,
  settled_at_ms bigint,
  finished_at_ms bigint,
  primary key (incarnation, position)
) with (fillfactor = 50);
create table "holdfast_saga_signal" (
  number bigint generated always as identity primary key,
  saga_id text not null,
  incarnation bigint not null,
  unread_in text,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms bigint not null,
  unique (incarnation, name, id)
);
create index "holdfast_saga_signal_unread" on "holdfast_saga_signal" (unread_in, number) where unread_in is not null;
create table "holdfast_saga_schedule" (name text primary key, last_tick_ms bigint not null, cron text not null, timezone text not null);
create table "holdfast_saga_flow" (flow_key text primary key, window_at_ms bigint not null, used integer not null);

-- sqlite
create table "holdfast_saga" (
  incarnation integer not null,
  started_at_ms integer not null,
  deadline_at_ms integer,
  parent_incarnation integer,
  priority integer not null default 0,
  id text primary key,
  name text not null,
  partition_name text not null,
  parent_id text,
  flow_key text,
  debounce_key text,
  input_hash text,
  input text,
  continues text,
  context text,
  events smallint not null default 0,
  begun smallint not null default 0,
  crashes integer not null default 0,
  cancel smallint not null default 0,
  due_at_ms integer,
  held_epoch integer,
  ended_at_ms integer,
  state text not null,
  output text,
  reason text,
  poll_at_ms integer generated always as (case
    when state not in ('running', 'compensating') or held_epoch is not null then null
    when events > 0 then 0
    else due_at_ms end) virtual,
  urgency integer generated always as (cancel * 10000 + priority * 2 + begun) stored,
  cause text generated always as (case
    when (state = 'stuck' or (state = 'failed' and parent_id is null)) and reason like '{"group":"%'
    then substr(reason, 11, 10) end) stored,
  status text generated always as (state || case
    when ended_at_ms is not null then ''
    when state = 'stuck' then '/operator'
    when held_epoch is not null then '/step'
    when reason like '%retry of %' then '/retry'
    when reason like '%the reply to "%' then '/reply'
    when reason like '%signal "%' then '/signal'
    when reason like '%saga "%' then '/child'
    when reason like 'sleep "%' or (begun = 0 and due_at_ms > started_at_ms) then '/timer'
    when flow_key is not null then '/queue'
    else '/runner' end) stored
);
create index "holdfast_saga_poll" on "holdfast_saga" (partition_name, poll_at_ms) where poll_at_ms is not null and urgency >= 0;
create index "holdfast_saga_flow_key" on "holdfast_saga" (name, flow_key) where flow_key is not null and held_epoch is not null;
create index "holdfast_saga_urgency" on "holdfast_saga" (partition_name, urgency, poll_at_ms) where poll_at_ms is not null;
create index "holdfast_saga_limited" on "holdfast_saga" (name, urgency, flow_key, poll_at_ms) where poll_at_ms is not null and flow_key is not null;
create unique index "holdfast_saga_debounce" on "holdfast_saga" (name, debounce_key, nullif(begun, 1)) where debounce_key is not null and ended_at_ms is null;
create index "holdfast_saga_cause" on "holdfast_saga" (name, cause, started_at_ms, id) where cause is not null;
create index "holdfast_saga_status" on "holdfast_saga" (status, name, started_at_ms, id) where status is not null;
create index "holdfast_saga_ended" on "holdfast_saga" (ended_at_ms) where ended_at_ms is not null;
create table "holdfast_saga_call" (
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
  outcome text,
  result text,
  error text,
  due_at_ms integer,
  settled_at_ms integer,
  finished_at_ms integer,
  primary key (incarnation, position)
) without rowid;
create table "holdfast_saga_signal" (
  number integer primary key autoincrement,
  saga_id text not null,
  incarnation integer not null,
  unread_in text,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms integer not null,
  unique (incarnation, name, id)
);
create index "holdfast_saga_signal_unread" on "holdfast_saga_signal" (unread_in, number) where unread_in is not null;
create table "holdfast_saga_schedule" (name text primary key, last_tick_ms integer not null, cron text not null, timezone text not null) without rowid;
create table "holdfast_saga_flow" (flow_key text primary key, window_at_ms integer not null, used integer not null) without rowid;
