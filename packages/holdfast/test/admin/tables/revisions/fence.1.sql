-- readable from revision 1

-- postgres
create table "holdfast_fence" (resource text primary key, token bigint not null, holder text not null) with (fillfactor = 50);

-- sqlite
create table "holdfast_fence" (resource text primary key, token integer not null, holder text not null) without rowid;
