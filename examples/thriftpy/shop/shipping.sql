create table shipments (order_id text not null, city text not null);
create index on shipments (order_id);
