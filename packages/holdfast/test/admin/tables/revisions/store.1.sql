-- readable from revision 1

-- postgres
create table "holdfast_witness" (id text primary key, decision text not null, decided_at_ms bigint not null);
create index "holdfast_witness_decided" on "holdfast_witness" (decided_at_ms);

-- sqlite
create table "holdfast_witness" (id text primary key, decision text not null, decided_at_ms integer not null) without rowid;
create index "holdfast_witness_decided" on "holdfast_witness" (decided_at_ms);
