-- readable from revision 1

-- postgres
create table "holdfast_two_phase_log" (name text primary key, id text not null);
create table "holdfast_two_phase" (id text primary key, log text not null, decision text not null, participants text not null, decided_by text not null, decided_at_ms bigint not null, finished_at_ms bigint);

-- sqlite
create table "holdfast_two_phase_log" (name text primary key, id text not null) without rowid;
create table "holdfast_two_phase" (id text primary key, log text not null, decision text not null, participants text not null, decided_by text not null, decided_at_ms integer not null, finished_at_ms integer) without rowid;
