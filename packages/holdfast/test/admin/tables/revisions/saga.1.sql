-- readable from revision 1

-- postgres
create table "holdfast_saga" (
  id text primary key,
  incarnation bigint not null,
  name text not null,
  partition_name text not null,
  state text not null,
  due_at_ms bigint,
  events integer not null default 0,
  held_epoch bigint,
  queued integer not null default 0,
  begun integer not null default 0,
  crashes integer not null default 0,
  cancel integer not null default 0,
  priority integer not null default 0,
  started_at_ms bigint not null,
  deadline_at_ms bigint,
  ended_at_ms bigint,
  parent_id text,
  parent_incarnation bigint,
  flow_key text,
  input_hash text,
  input text,
  continues text,
  context text,
  output text,
  reason text,
  poll_at_ms bigint generated always as (case
    when state not in ('running', 'compensating') or held_epoch is not null or queued = 1 then null
    when events > 0 then 0
    when begun = 0 and due_at_ms <= started_at_ms then due_at_ms - priority * 1000000000000
    else due_at_ms end) stored,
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
);
create index "holdfast_saga_poll" on "holdfast_saga" (partition_name, poll_at_ms) where poll_at_ms is not null;
create index "holdfast_saga_unfinished" on "holdfast_saga" (partition_name, held_epoch) where ended_at_ms is null;
create index "holdfast_saga_flow_key" on "holdfast_saga" (name, flow_key) where flow_key is not null and held_epoch is not null;
create index "holdfast_saga_queued" on "holdfast_saga" (name, started_at_ms) where queued = 1;
create index "holdfast_saga_stuck" on "holdfast_saga" (name) where state = 'stuck';
create index "holdfast_saga_status" on "holdfast_saga" (status, name, started_at_ms, id) where status is not null;
create index "holdfast_saga_ended" on "holdfast_saga" (ended_at_ms) where ended_at_ms is not null;
create table "holdfast_saga_call" (
  incarnation bigint not null,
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
  due_at_ms bigint,
  began_at_ms bigint not null,
  settled_at_ms bigint,
  finished_at_ms bigint,
  caller text,
  primary key (incarnation, position)
);
create table "holdfast_saga_signal" (
  number bigint generated always as identity primary key,
  saga_id text not null,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms bigint not null,
  unique (saga_id, name, id)
);
create table "holdfast_saga_schedule" (name text primary key, last_tick_ms bigint not null);
create table "holdfast_saga_flow" (flow_key text primary key, window_at_ms bigint not null, used integer not null);

-- sqlite
create table "holdfast_saga" (
  id text primary key,
  incarnation integer not null,
  name text not null,
  partition_name text not null,
  state text not null,
  due_at_ms integer,
  events integer not null default 0,
  held_epoch integer,
  queued integer not null default 0,
  begun integer not null default 0,
  crashes integer not null default 0,
  cancel integer not null default 0,
  priority integer not null default 0,
  started_at_ms integer not null,
  deadline_at_ms integer,
  ended_at_ms integer,
  parent_id text,
  parent_incarnation integer,
  flow_key text,
  input_hash text,
  input text,
  continues text,
  context text,
  output text,
  reason text,
  poll_at_ms integer generated always as (case
    when state not in ('running', 'compensating') or held_epoch is not null or queued = 1 then null
    when events > 0 then 0
    when begun = 0 and due_at_ms <= started_at_ms then due_at_ms - priority * 1000000000000
    else due_at_ms end) virtual,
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
);
create index "holdfast_saga_poll" on "holdfast_saga" (partition_name, poll_at_ms) where poll_at_ms is not null;
create index "holdfast_saga_unfinished" on "holdfast_saga" (partition_name, held_epoch) where ended_at_ms is null;
create index "holdfast_saga_flow_key" on "holdfast_saga" (name, flow_key) where flow_key is not null and held_epoch is not null;
create index "holdfast_saga_queued" on "holdfast_saga" (name, started_at_ms) where queued = 1;
create index "holdfast_saga_stuck" on "holdfast_saga" (name) where state = 'stuck';
create index "holdfast_saga_status" on "holdfast_saga" (status, name, started_at_ms, id) where status is not null;
create index "holdfast_saga_ended" on "holdfast_saga" (ended_at_ms) where ended_at_ms is not null;
create table "holdfast_saga_call" (
  incarnation integer not null,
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
  due_at_ms integer,
  began_at_ms integer not null,
  settled_at_ms integer,
  finished_at_ms integer,
  caller text,
  primary key (incarnation, position)
) without rowid;
create table "holdfast_saga_signal" (
  number integer primary key autoincrement,
  saga_id text not null,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms integer not null,
  unique (saga_id, name, id)
);
create table "holdfast_saga_schedule" (name text primary key, last_tick_ms integer not null) without rowid;
create table "holdfast_saga_flow" (flow_key text primary key, window_at_ms integer not null, used integer not null) without rowid;
