import { describe, expect, it } from 'vitest'
import { serializable } from '../../src/race/remedy/statement-rewriters.ts'
import {
  comparedColumns,
  forUpdate,
  insertTarget,
  whyNotPlain,
  withColumn,
  withCondition,
} from '../../src/sql/sql-text.ts'

describe('a SELECT to which FOR UPDATE can be added', () => {
  it.each([
    'select balance from account where id = $1',
    'SELECT "Account"."id" AS "id" FROM "account" "Account" WHERE "Account"."id" = $1 ORDER BY id, name LIMIT 1;',
    `select * from note where text = 'select count(*) from x, y group by z'`,
    'select id -- from a, b\n from account',
  ])('%s', (text) => {
    expect(whyNotPlain(text)).toBeUndefined()
  })

  it.each([
    ['select count(*) from booking', 'it aggregates rows'],
    ['select room, 1 from booking group by room', 'it aggregates rows'],
    ['select distinct room from booking', 'it aggregates rows'],
    ['select 1 union select 2 from a', 'it contains several SELECTs'],
    ['select id from a where b in (select b from c)', 'it contains several SELECTs'],
    ['select a.id from a join b on a.id = b.id', 'it reads several tables'],
    ['select a.id from a, b where a.id = b.id', 'it reads several tables'],
    ['select id from a for share', 'it already locks its rows'],
    ['select now()', 'it does not read a table'],
    ['select 1 from a; select 2 from b', 'it contains several statements'],
    ['with x as (select 1) select 1 from x', 'it is not a SELECT'],
    ['update a set b = 1', 'it is not a SELECT'],
  ])('rejects "%s" because %s', (text, why) => {
    expect(whyNotPlain(text)).toBe(why)
  })
})

describe('rewriting a statement', () => {
  it.each([
    [forUpdate('select 1 from a;'), 'select 1 from a for update'],
    [withColumn(`select 'from', b from a where c`, 'v'), `select 'from', b, v from a where c`],
    [
      withCondition('update a set b = 1 where c = 1 or d = 2', 'v'),
      'update a set b = 1 where (c = 1 or d = 2) and v',
    ],
    [
      withCondition(`update a set b = 'where' where c = 'returning' returning *`, 'v'),
      `update a set b = 'where' where (c = 'returning') and v returning *`,
    ],
    [withCondition('update a set b = 1;', 'v'), 'update a set b = 1 where v;'],
    [withCondition('update a set b = 1 returning b', 'v'), 'update a set b = 1 where v returning b'],
    [serializable('begin'), 'begin isolation level serializable'],
    [serializable('BEGIN;'), 'BEGIN isolation level serializable;'],
    [
      serializable('start transaction isolation level repeatable read read only'),
      'start transaction isolation level serializable read only',
    ],
    [
      serializable('SET TRANSACTION ISOLATION LEVEL READ COMMITTED'),
      'SET TRANSACTION isolation level serializable',
    ],
    [serializable('set transaction read only'), 'set transaction read only'],
    [serializable('commit'), 'commit'],
  ])('%s', (changed, wanted) => {
    expect(changed).toBe(wanted)
  })

  it('returns undefined for a text with several statements', () => {
    expect(withCondition('update a set b = 1 where c = 1; select 1', 'v')).toBeUndefined()
  })
})

describe('candidate columns for a unique key', () => {
  it.each([
    ['email = $1', ['email']],
    [`("member"."Email" = $1) AND member.team = 'a and b' and n = -1.5`, ['"Email"', 'team', 'n']],
  ])('%s', (where, columns) => {
    expect(comparedColumns(where)).toEqual(columns)
  })

  it.each(['lower(email) = $1', 'n > 3', 'a = b', 'a = 1 or b = 2', ''])('rejects "%s"', (where) => {
    expect(comparedColumns(where)).toBeUndefined()
  })

  it.each([
    [
      'insert into "Member" ("Email", team) values ($1, $2)',
      { table: '"Member"', columns: ['email', 'team'] },
    ],
    ['INSERT INTO shop.member AS m SELECT 1', { table: 'shop.member', columns: undefined }],
    ['update a set b = 1', undefined],
  ])('%s', (text, target) => {
    expect(insertTarget(text)).toEqual(target)
  })
})
