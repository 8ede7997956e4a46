-- readable from revision 1

-- postgres
create table "holdfast_lease" (scope text not null, name text not null, owner text not null, epoch bigint not null, until_ms bigint not null, ttl_ms bigint not null default 10000, primary key (scope, name)) with (fillfactor = 50);

-- sqlite
create table "holdfast_lease" (scope text not null, name text not null, owner text not null, epoch integer not null, until_ms integer not null, ttl_ms integer not null default 10000, primary key (scope, name)) without rowid;
