import { beforeAll, describe, expect, it } from 'vitest'
import { analyze, isOpenAfter } from '../../src/sql/analyze.ts'
import { checkedKey } from '../../src/sql/conditions.ts'
import { abbreviated, shapeOf, withoutComments, withValues } from '../../src/sql/format.ts'
import { loadSqlParser } from '../../src/sql/parser.ts'
import {
  whyNotLockable,
  withRowLocks,
  withSerializable,
  withVersionColumn,
  withVersionCondition,
} from '../../src/sql/rewrite.ts'

beforeAll(loadSqlParser)

describe('a row lock', () => {
  it.each([
    [
      'select b from a where c = $1 order by d limit 1;',
      'SELECT b FROM a WHERE c = $1 ORDER BY d LIMIT 1 FOR NO KEY UPDATE',
    ],
    [
      'select 1 from a x left join b on true',
      'SELECT 1 FROM a AS x LEFT JOIN b ON true FOR NO KEY UPDATE OF x',
    ],
    [
      'with x as (select b from a) select b from x',
      'WITH x AS (SELECT b FROM a FOR NO KEY UPDATE) SELECT b FROM x',
    ],
    [`select '余'; select b from a`, `select '余';\nSELECT b FROM a FOR NO KEY UPDATE`],
  ])('is added to %s', (text, locked) => expect(withRowLocks(text)).toBe(locked))

  it.each([
    ['select count(*) from booking', 'it aggregates rows'],
    ['select room, 1 from booking group by room', 'it aggregates rows'],
    ['select distinct room from booking', 'it aggregates rows'],
    ['select id from a for share', 'it already locks its rows'],
    ['select withdraw(1)', 'it does not read a table itself'],
  ])('cannot be added to "%s" because %s', (text, why) => expect(whyNotLockable(text)).toBe(why))
})

it('adds a version check', () => {
  expect(withVersionColumn(`select 'from', b from a`, 'v')).toMatch(
    /^SELECT 'from', b, .*xmin.* AS v FROM a$/,
  )
  expect(withVersionCondition('update a x set b = 1 where c = 1 or d = 2 returning b', '7')).toBe(
    `UPDATE a AS x SET b = 1 WHERE (c = 1 OR d = 2) AND x.xmin = '7' RETURNING b`,
  )
  expect(withVersionCondition('update a set b = 1; select 1', '7')).toBe('update a set b = 1; select 1')
})

it.each([
  ['begin', 'BEGIN ISOLATION LEVEL SERIALIZABLE'],
  [
    'start transaction isolation level repeatable read read only',
    /^START TRANSACTION ISOLATION LEVEL SERIALIZABLE,? READ ONLY$/,
  ],
  ['set transaction isolation level read committed', 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE'],
  ['set transaction read only', 'set transaction read only'],
])('makes "%s" serializable', (text, changed) => expect(withSerializable(text)).toMatch(changed))

it.each([
  [`("m"."Email" = $1) and m.team = 'a and b' and -1.5 = n`, { columns: ['"Email"', 'team', 'n'] }],
  ['lower(email) = lower($1) and gone is null', { columns: ['lower(email)'], where: 'gone is null' }],
  ['email = $1 and m.is_active', { columns: ['email'], where: 'is_active' }],
  ['n > 3', undefined],
  ['a = b', undefined],
  ['a = 1 or b = 2', undefined],
])('derives a unique key from %s', (where, key) => {
  expect(checkedKey(analyze(`select from m where ${where}`)[0]?.references[0]?.condition)).toEqual(key)
})

it.each([
  ['/* x */ BEGIN', false, true],
  ['begin; select 1; end', false, false],
  ['rollback to savepoint a', true, true],
  ['commit and chain', true, true],
  [`commit prepared 'a'`, true, true],
  [`prepare transaction 'a'`, true, false],
  [`select 'commit'`, true, true],
])('tracks the transaction through %s', (text, before, after) =>
  expect(isOpenAfter({ text }, before)).toBe(after),
)

it('formats statements without touching their literals', () => {
  expect(withoutComments(`/* a /* b */ */ select '余--', $$/*$$ -- c`)).toBe(`select '余--', $$/*$$`)
  expect(withValues(`select '$1', $1`, ['7'])).toBe(`select '$1', 7`)
  expect(shapeOf(`select a1 from t where b in (1, -2, 'x')`)).toBe(
    shapeOf('select a1  from t where b in ($1)'),
  )
  expect(abbreviated(`select ${'long_name, '.repeat(6)} extract(year from d) from t`)).toBe('select … from t')
})
