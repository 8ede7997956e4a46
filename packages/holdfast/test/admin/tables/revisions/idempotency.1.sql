-- readable from revision 1

-- postgres
create table "holdfast_idempotency_record" (scope text not null, id text not null, phase text not null, epoch bigint not null, result text, recorded_at_ms bigint not null, primary key (scope, id, phase));
create index "holdfast_idempotency_record_recorded" on "holdfast_idempotency_record" using brin (recorded_at_ms) with (pages_per_range = 32);

-- sqlite
create table "holdfast_idempotency_record" (scope text not null, id text not null, phase text not null, epoch integer not null, result text, recorded_at_ms integer not null, primary key (scope, id, phase)) without rowid;
create index "holdfast_idempotency_record_recorded" on "holdfast_idempotency_record" (scope, recorded_at_ms);
