-- readable from revision 1

-- postgres
create table "holdfast_effect" (scope text not null, id text not null, phase text not null, epoch bigint not null, result text, recorded_at_ms bigint not null, primary key (scope, id, phase));
create index "holdfast_effect_recorded" on "holdfast_effect" using brin (recorded_at_ms) with (pages_per_range = 32);

-- sqlite
create table "holdfast_effect" (scope text not null, id text not null, phase text not null, epoch integer not null, result text, recorded_at_ms integer not null, primary key (scope, id, phase)) without rowid;
create index "holdfast_effect_recorded" on "holdfast_effect" (scope, recorded_at_ms);
