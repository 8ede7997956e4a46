-- readable from revision 1

-- postgres
create table "holdfast_two_phase_log" (name text primary key, id text not null, verified text not null default '{}', pruned_before_ms bigint not null default 0);
create table "holdfast_two_phase" (id text primary key, log text not null, decision text not null, participants text not null, decided_by text not null, begun_at_ms bigint not null, decided_at_ms bigint not null, finished_at_ms bigint, lost_in text, xid bigint);
create index "holdfast_two_phase_open" on "holdfast_two_phase" (log, begun_at_ms, id) where finished_at_ms is null;
create index "holdfast_two_phase_finished" on "holdfast_two_phase" (log, decision, begun_at_ms, id) where finished_at_ms is not null;
create table "holdfast_two_phase_receipt" (log text not null, participant text not null, begun_at_ms bigint not null, id text not null, primary key (log, participant, begun_at_ms, id));
create table "holdfast_two_phase_pruned" (log text not null, participant text not null, before_ms bigint not null, primary key (log, participant));

-- sqlite
create table "holdfast_two_phase_log" (name text primary key, id text not null, verified text not null default '{}', pruned_before_ms integer not null default 0) without rowid;
create table "holdfast_two_phase" (id text primary key, log text not null, decision text not null, participants text not null, decided_by text not null, begun_at_ms integer not null, decided_at_ms integer not null, finished_at_ms integer, lost_in text, xid integer) without rowid;
create index "holdfast_two_phase_open" on "holdfast_two_phase" (log, begun_at_ms, id) where finished_at_ms is null;
create index "holdfast_two_phase_finished" on "holdfast_two_phase" (log, decision, begun_at_ms, id) where finished_at_ms is not null;
create table "holdfast_two_phase_receipt" (log text not null, participant text not null, begun_at_ms integer not null, id text not null, primary key (log, participant, begun_at_ms, id)) without rowid;
create table "holdfast_two_phase_pruned" (log text not null, participant text not null, before_ms integer not null, primary key (log, participant)) without rowid;
