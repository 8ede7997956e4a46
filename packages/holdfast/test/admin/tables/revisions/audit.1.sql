-- readable from revision 1

-- postgres
create table "holdfast_audit" (id text primary key, at_ms bigint not null, actor text not null, action_name text not null, target text not null, state text not null, totals text not null, results text not null, progress text, selection text);
create index "holdfast_audit_state" on "holdfast_audit" (state, at_ms, id);

-- sqlite
create table "holdfast_audit" (id text primary key, at_ms integer not null, actor text not null, action_name text not null, target text not null, state text not null, totals text not null, results text not null, progress text, selection text);
create index "holdfast_audit_state" on "holdfast_audit" (state, at_ms, id);
