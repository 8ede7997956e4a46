-- readable from revision 1

-- postgres
create table "holdfast_replica_record" (
  collection text not null,
  record_key text not null,
  vector text not null,
  siblings text not null,
  dead integer not null,
  bucket integer not null,
  digest bigint not null,
  changed_at_ms bigint not null,
  primary key (collection, record_key)
);
create index "holdfast_replica_record_bucket" on "holdfast_replica_record" (bucket, collection, record_key, digest);
create index "holdfast_replica_record_dead" on "holdfast_replica_record" (changed_at_ms) where dead = 1;
create table "holdfast_replica_member" (
  replica text primary key,
  is_self integer not null default 0,
  settings text,
  uses_broker integer,
  count_floor bigint not null default 0,
  heard_at_ms bigint,
  pulled_at_ms bigint,
  has_ours_at_ms bigint
);
create unique index "holdfast_replica_member_self" on "holdfast_replica_member" (is_self) where is_self = 1;
create table "holdfast_replica_conflict" (
  id text primary key,
  collection text not null,
  record_key text not null,
  policy text not null,
  sides text not null,
  decision text not null,
  at_ms bigint not null
);
create index "holdfast_replica_conflict_at" on "holdfast_replica_conflict" (at_ms, id);
create index "holdfast_replica_conflict_of" on "holdfast_replica_conflict" (collection, at_ms, id);
create index "holdfast_replica_conflict_key" on "holdfast_replica_conflict" (record_key, at_ms, id);
create table "holdfast_replica_ack" (change_id text not null, replica text not null, at_ms bigint not null, primary key (change_id, replica));
create index "holdfast_replica_ack_at" on "holdfast_replica_ack" (at_ms);

-- sqlite
create table "holdfast_replica_record" (
  collection text not null,
  record_key text not null,
  vector text not null,
  siblings text not null,
  dead integer not null,
  bucket integer not null,
  digest integer not null,
  changed_at_ms integer not null,
  primary key (collection, record_key)
);
create index "holdfast_replica_record_bucket" on "holdfast_replica_record" (bucket, collection, record_key, digest);
create index "holdfast_replica_record_dead" on "holdfast_replica_record" (changed_at_ms) where dead = 1;
create table "holdfast_replica_member" (
  replica text primary key,
  is_self integer not null default 0,
  settings text,
  uses_broker integer,
  count_floor integer not null default 0,
  heard_at_ms integer,
  pulled_at_ms integer,
  has_ours_at_ms integer
) without rowid;
create unique index "holdfast_replica_member_self" on "holdfast_replica_member" (is_self) where is_self = 1;
create table "holdfast_replica_conflict" (
  id text primary key,
  collection text not null,
  record_key text not null,
  policy text not null,
  sides text not null,
  decision text not null,
  at_ms integer not null
) without rowid;
create index "holdfast_replica_conflict_at" on "holdfast_replica_conflict" (at_ms, id);
create index "holdfast_replica_conflict_of" on "holdfast_replica_conflict" (collection, at_ms, id);
create index "holdfast_replica_conflict_key" on "holdfast_replica_conflict" (record_key, at_ms, id);
create table "holdfast_replica_ack" (change_id text not null, replica text not null, at_ms integer not null, primary key (change_id, replica)) without rowid;
create index "holdfast_replica_ack_at" on "holdfast_replica_ack" (at_ms);
