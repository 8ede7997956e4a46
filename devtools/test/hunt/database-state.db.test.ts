import { expect, it } from 'vitest'
import { freshPool } from '#support/postgres'
import { readDatabaseState, writeDatabaseState } from '../../src/hunt/database-state.ts'
import { openControl } from '../../src/race/postgres/pg-control-connection.ts'

it('restores every value and sequence exactly', async () => {
  await using database = await freshPool()
  const client = await openControl(database.pool as never)
  try {
    await client.query(String.raw`
      create table "Odd one" (id int generated always as identity primary key, twice int generated always as (id * 2) stored,
        r text, j json, b bytea, n numeric, f float8, a text[], t timestamptz, c char(3));
      create table child (parent int references "Odd one" on delete cascade) partition by list (parent);
      create table rest partition of child default;
      insert into "Odd one" (r, j, b, n, f, a, t, c)
        values ('it''s \ "ü"', 'null', '\x00ff', 12345678901234567890.10, 0.1::float8 + 0.2, '{a,NULL}', now(), 'x');
      insert into child values (1), (1)`)
    const dump = async () =>
      (await client.query('select o::text, last_value from "Odd one" o, child, "Odd one_id_seq"')).rows
    const cache = new Map()
    const [before, state] = [await dump(), await readDatabaseState(client, cache)]
    await client.query('delete from "Odd one"; insert into "Odd one" default values')
    await writeDatabaseState(client, state, cache)
    expect(await dump()).toEqual(before)
  } finally {
    await client.end()
  }
})
