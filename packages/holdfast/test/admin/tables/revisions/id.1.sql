-- readable from revision 1

-- postgres
create table "holdfast_id_counter" (name text not null, instance integer not null, next_sequence bigint not null, primary key (name, instance)) with (fillfactor = 50);

-- sqlite
create table "holdfast_id_counter" (name text not null, instance integer not null, next_sequence integer not null, primary key (name, instance)) without rowid;
