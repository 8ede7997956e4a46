create table accounts (name text primary key, cents bigint not null);
create table transfers (order_id text not null, cents bigint not null, state text not null);
create index on transfers (order_id);
