create table shows (id text primary key, seats integer not null);
create table orders (
  id uuid primary key,
  show text not null,
  seats integer not null,
  state text not null default 'new',
  placed_at timestamptz not null default now()
);
create table tickets (id serial primary key, order_id uuid not null);
create table reports (day timestamptz primary key, tickets integer not null);
insert into shows values ('hamlet', 10000);
