import { expect, it } from 'vitest'
import { isWrite } from '../../../src/store/sql/is-write.ts'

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
