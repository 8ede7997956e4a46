/** If a race has no `setup`, the search restores the original rows. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { defineRace, explore } from '../../../src/race/index.ts'
import { openControl } from '../../../src/race/postgres/pg-control-connection.ts'
import { PgRowRestorer } from '../../../src/race/postgres/pg-restore-rows.ts'

describe('on PostgreSQL', () => {
  let db: FreshPool
  beforeAll(async () => {
    db = await freshPool()
    await db.pool.query(`
      create table country (id int primary key, name text, large text generated always as (upper(name)) stored);
      insert into country (id, name) select n, 'c' || n from generate_series(1, 5000) n;
      create table member (id int generated always as identity primary key, country int references country on delete cascade, points int default 0);
      insert into member (country) values (1), (2);
      create table log (line text);
      insert into log values ('a'), ('a'), (null);
      create function note() returns trigger language plpgsql as $$ begin insert into log values ('changed'); return null; end $$;
      create trigger noted after insert or delete on member execute function note();
      create table part (kind int, value text) partition by list (kind);
      create table part_1 partition of part for values in (1);
      insert into part values (1, 'x')`)
  })
  afterAll(() => db.drop())

  const everything = async () => {
    const tables = ['country order by id', 'member order by id', 'log order by line', 'part order by value']
    const all = await Promise.all(tables.map((table) => db.pool.query(`select * from ${table}`)))
    return all.map(({ rows }) => rows)
  }

  it.each([
    ['an update', `update member set points = 5`],
    ['a delete that cascades', 'delete from country where id = 1'],
    ['rows that are equal', `delete from log where line = 'a'`],
    ['a change in a large table', `update country set name = 'x' where id in (7, 4000)`],
    ['a partition', `update part set value = 'y'`],
    ['an empty table', 'truncate member'],
  ])('undoes %s', async (_, change) => {
    const control = await openControl(db.pool as unknown as Parameters<typeof openControl>[0])
    const state = new PgRowRestorer(control)
    const before = await everything()
    await state.restore()
    await db.pool.query(change)
    expect(await everything()).not.toEqual(before)
    await state.restore()
    expect(await everything()).toEqual(before)
    await control.end()
  })

  it('finds a lost update next to reference data, and leaves the rows as they were', async () => {
    const before = await everything()
    const add = (n: number) => async () => {
      const { rows } = await db.pool.query('select points from member where id = 1')
      await db.pool.query('update member set points = $1 where id = 1', [rows[0].points + n])
    }
    const { finding } = await explore(
      defineRace('points', { store: db.pool, tasks: { a: add(1), b: add(2) } }),
    )
    expect(finding?.difference?.changes).toMatchObject([
      { table: 'member', row: '1', columns: [{ column: 'points', is: 1, instead: 3 }] },
    ])
    expect(finding?.remedies).toContainEqual(
      expect.objectContaining({ remedy: 'row lock', result: 'removes' }),
    )
    expect(await everything()).toEqual(before)
  })

  it('finds races in a table that is too large to read in full after each run', async () => {
    const rename = (ending: string) => async () => {
      const { rows } = await db.pool.query('select name from country where id = 7')
      await db.pool.query('update country set name = $1 where id = 7', [rows[0].name + ending])
    }
    const remove = async () => {
      const { rows } = await db.pool.query('select min(id) as id from country where id > 100')
      await db.pool.query('delete from country where id = $1', [rows[0].id])
    }
    const runSearch = async (tasks: Record<string, () => unknown>) =>
      (await explore(defineRace('large', { store: db.pool, tasks }), { remedies: false })).finding?.anomaly
    expect(await runSearch({ a: rename('a'), b: rename('b') })).toBe('lost update')
    expect(await runSearch({ a: remove, b: remove })).toBeDefined()
    const add = () => db.pool.query(`update country set name = name || 'x' where id = 7`).then(() => {})
    expect(await runSearch({ a: add, b: add })).toBeUndefined()
  })
})
