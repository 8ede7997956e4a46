create table orders (id uuid primary key, amount_cents integer not null, invoiced boolean not null default false);
create table invoices (id serial primary key, order_id uuid not null, amount_cents integer not null);
