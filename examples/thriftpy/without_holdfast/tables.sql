create table requests (key text primary key, result jsonb);
create table orders (id text primary key, state text not null);
create table leases (name text primary key, expires_at timestamptz not null);
