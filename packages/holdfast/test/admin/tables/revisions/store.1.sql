-- readable from revision 1

-- postgres
create table "holdfast_commit_marker" (id text primary key, decision text not null, decided_at_ms bigint not null);
create index "holdfast_commit_marker_decided" on "holdfast_commit_marker" (decided_at_ms);

-- sqlite
create table "holdfast_commit_marker" (id text primary key, decision text not null, decided_at_ms integer not null) without rowid;
create index "holdfast_commit_marker_decided" on "holdfast_commit_marker" (decided_at_ms);
