/**
 * The same lost update, written in many forms of SQL. For each form, hunt must confirm the race, classify it as a
 * lost update, and find a remedy that passes its trial.
 * @module-tag slow
 */
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { application } from './project.ts'

/** `@` stands for a separate table, so that the routes do not race with each other. */
const READ = 'select balance from @ where id = $1'
const WRITE = 'update @ set balance = $2 where id = $1'

const SPELLINGS: Readonly<Record<string, { read?: string; write?: string; schema?: string }>> = {
  comma_join: { read: 'select a.balance from owner o, @ a where a.owner = o.name and a.id = $1' },
  inner_join: { read: 'select a.balance from @ a join owner o on o.name = a.owner where a.id = $1' },
  union_all: { read: '(select balance from @ where id = $1) union all (select 0 where false)' },
  extract_from: { read: 'select extract(year from opened) as y, balance from @ where id = $1' },
  aliased: { write: 'update @ a set balance = $2 where a.id = $1' },
  merged: {
    write:
      'merge into @ a using (select $1::text as id) s on a.id = s.id when matched then update set balance = $2',
  },
  subscript: {
    read: `select data['n']::int as balance from @ where id = $1`,
    write: `update @ set data['n'] = to_jsonb($2::int), note = 'x' where id = $1`,
  },
  quoted: {
    read: 'select "余额" as balance from @ where id = $1',
    write: `update @ set "余额" = $2, note = 'x' where id = $1`,
  },
  upsert: {
    write:
      'insert into @ (id, balance) values ($1, $2) on conflict (id) do update set balance = excluded.balance',
  },
  with_queries: {
    read: 'with found as (select * from @ where id = $1) select balance from found',
    write: `with done as (${WRITE} returning id) select * from done`,
  },
  viewed: {
    schema: 'create view @_view as select id as key, balance as money from @',
    read: 'select money as balance from @_view where key = $1',
  },
  triggered: {
    schema: `create table @_log (id text, amount int);
      create function @_apply() returns trigger language plpgsql as
        $$ begin update @ set balance = new.amount where id = new.id; return null; end $$;
      create trigger apply before insert on @_log for each row execute function @_apply()`,
    write: 'insert into @_log values ($1, $2)',
  },
  called: {
    schema: `create function @_get(text) returns int stable language sql as '${READ}'`,
    read: 'select @_get($1) as balance',
  },
  several: {
    read: `select 1; /* from owner */ select balance from public."@" where id = 'ada'`,
    write: `begin; update @ set balance = :balance where id = 'ada'; commit`,
  },
}

it('finds, classifies and fixes the lost update in each form of SQL', async () => {
  const entries = Object.entries(SPELLINGS)
  const schemas = entries.map(([name, { schema = '' }]) =>
    `create table @ (id text primary key, owner text, opened date, note text, balance int, "余额" int, data jsonb);
     ${schema}`.replaceAll('@', name),
  )
  const routes = entries.map(([name, { read = READ, write = WRITE }]) => [
    `POST /${name}`,
    `const [{ balance }] = await q(${JSON.stringify(read)}, ${read.includes('$1') ? `['ada']` : '[]'})
     await q(${JSON.stringify(write)}.replace(':balance', balance - 30), ${write.includes('$1') ? `['ada', balance - 30]` : '[]'})`.replaceAll(
      '@',
      name,
    ),
  ])
  const { hunt } = await application(`create table owner as select 'ada' as name; ${schemas.join(';')}`, {
    routes: Object.fromEntries(routes),
    client: `for (const route of Object.keys(routes)) {
      const table = route.split('/')[1]
      await q(\`delete from \${table}; insert into \${table} values ('ada', 'ada', '2020-01-01', '', 100, 100, '{"n": 100}')\`)
      await send(route)
    }`,
  })
  const { out, all } = await hunt('--json')
  const races: HuntFinding[] = JSON.parse(out).races
  expect(Object.fromEntries(races.map(({ pair, ...race }) => [pair[0].split('/')[1], race])), all).toEqual(
    Object.fromEntries(
      entries.map(([name]) => [
        name,
        expect.objectContaining({
          anomaly: 'lost update',
          difference: expect.stringMatching(/ ada: (balance|余额|data\.n) is 70 instead of 40$/),
          // This wording appears only after a successful trial. The `called` route needs SERIALIZABLE, because hunt
          // cannot add a lock to a SELECT inside a database function.
          remedy: expect.stringMatching(
            name === 'called'
              ? /^SERIALIZABLE with retry, in one/
              : new RegExp(`^a row lock on .*${name}.* at app.mjs:\\d+ .* that follow\\), or`),
          ),
        }),
      ]),
    ),
  )
})
