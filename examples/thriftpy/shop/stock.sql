create table items (name text primary key, available integer not null);
create table prices (item text primary key, cents bigint not null, version bigint not null default 1);
create table reservations (order_id text not null, item text not null);
create index on reservations (order_id);
create table purchases (item text not null, quantity integer not null);
