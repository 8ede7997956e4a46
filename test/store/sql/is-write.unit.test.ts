import { expect, it } from 'vitest'
import { isWrite } from '../../../src/store/sql/is-write.ts'
import { mayWrite } from '../../../src/store/sql/may-write.ts'

it.each([
  'INSERT INTO a VALUES (1)',
  '-- why\n/* who */ delete from a',
  'with b as (select 1) update only "a" as c set n = 1',
  'with b as (update a set n = 1 returning n) select * from b',
  'with b as materialized (delete from a returning n) select * from b',
  'begin; truncate a; commit',
  'copy a from stdin',
  'merge into a using b on true when matched then do nothing',
])('recognizes the write %j', (text) => expect(isWrite(text)).toBe(true))

it.each([
  "select 'x; delete from a'",
  'select "update" from a for update',
  'with b as (select * from a where n in (1) for no key update) select (replace(n, 1, 2)) from b',
  'copy (select * from a) to stdout',
  'explain update a set n = 1',
  'create table if not exists a (n int references b on delete cascade)',
  'create trigger t after insert on a begin select 1; delete from b; end',
])('does not treat %j as a write', (text) => expect(isWrite(text)).toBe(false))

it.each([
  'select credit(1)',
  'select * from bank . "Credit" (1)',
  'select bank.count(1)',
  'with b as (select 1) select count(*), credit/* why */(n) from b',
  '(select credit(1))',
  'set role clerk; CALL book(1)',
  'do $$ begin end $$',
  'explain analyze select 1',
])('asks the server about %j', (text) => expect(mayWrite(text)).toBe(true))

it.each([
  'select count(*), coalesce(sum(n), 0) from a where n in (1, 2) and (exists (select 1) or n = any($1))',
  "select 'credit(1)' -- call book(1)",
  "select nextval('ticket'), pg_advisory_xact_lock(1)",
  'select * from a for update',
  'create index on a (lower(name))',
  'commit',
])('sends %j at once', (text) => expect(mayWrite(text)).toBe(false))
