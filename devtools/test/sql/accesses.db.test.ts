import { afterAll, beforeAll, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { accessesOf } from '../../src/sql/accesses.ts'
import { readSqlCatalog, type SqlCatalog } from '../../src/sql/catalog.ts'
import { loadSqlParser } from '../../src/sql/parser.ts'

let db: FreshPool
let catalog: SqlCatalog
beforeAll(async () => {
  db = await freshPool()
  // BEGIN ATOMIC function bodies require PostgreSQL 14 or later.
  const { rows } = await db.pool.query('show server_version_num')
  const body = (text: string) =>
    Number(rows[0].server_version_num) < 140_000 ? `as $$ ${text} $$` : `begin atomic ${text}; end`
  await db.pool.query(`
    create table account (id text primary key, balance int);
    create table entry (amount int);
    create table event (day int) partition by list (day);
    create table event_1 partition of event for values in (1);
    create view wallet as select id as owner, balance as money from account;
    create view purse as select * from wallet;
    create function book() returns trigger language plpgsql as $$ declare total int; begin
      total := (select sum(amount) from entry); update account set balance = total; return new; end $$;
    create trigger book after insert on entry for each row execute function book();
    create function balance_of(text) returns int stable language sql as 'select balance from account where id = $1';
    create function reset() returns void language sql ${body('update account set balance = 0')};
    create function dynamic() returns void language plpgsql as $$ begin execute 'select 1'; end $$;
    create function endless() returns int language plpgsql as $$ begin return endless(); end $$`)
  await loadSqlParser()
  catalog = await readSqlCatalog(db.pool)
})
afterAll(() => db.drop())

it.each([
  ['select balance from account where id = $1', 'read account id=ada'],
  [`select balance from public.account where 'ada'::text = id`, 'read account id=ada'],
  [`select balance from account where id = $1 or id = 'bob'`, 'read account'],
  ['select 1 from entry e, account a where a.id in ($1)', 'read entry; read account id=ada'],
  ['select extract(year from now())', ''],
  ['with account as (select 1) select * from account', ''],
  ['with account as (select * from account) select * from account', 'read account'],
  [
    'with gone as (delete from account where id = $1 returning *) select * from gone',
    'delete account id=ada',
  ],
  [`update account set id = 'x' where id = $1`, 'update account id'],
  ['insert into account (id, balance) values ($1, 0)', 'insert account id=ada balance=0'],
  [
    'insert into account (id, balance) values ($1, 0) on conflict (id) do update set balance = 1',
    'upsert account id=ada',
  ],
  [
    'merge into account a using entry on a.id = $1 when matched then update set balance = 1',
    'read entry; update account id=ada balance',
  ],
  ['update purse set money = 1 where owner = $1', 'update account id=ada balance'],
  ['insert into entry values (1)', 'insert entry; read entry; update account balance'],
  ['delete from entry', 'delete entry'],
  [`select balance_of('bob'), $1`, 'read account'],
  ['select reset()', 'update account balance'],
  ['do $$ begin perform reset(); end $$', 'update account balance'],
  ['select endless()', ''],
  ['delete from event_1', 'delete event'],
  ['begin; select * from entry; commit', 'read entry'],
  ['select dynamic()', 'read *; update *'],
  ['execute prepared_earlier', 'read *; update *'],
  ['this is not SQL', 'read *; update *'],
])('%s', (text, expected) => {
  const accesses = accessesOf({ text, values: ['ada'] }, catalog).map(({ kind, table, keys, sets = [] }) =>
    [kind, table, ...[...keys].map((key) => key.join('=')), ...sets].join(' '),
  )
  expect(accesses.join('; ')).toBe(expected)
})
