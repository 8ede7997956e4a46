import { beforeAll, expect, it } from 'vitest'
import { propose } from '../../../src/race/remedy/propose.ts'
import type { ReportedStep } from '../../../src/race/report/report.ts'
import { EMPTY_CATALOG } from '../../../src/sql/catalog.ts'
import { loadSqlParser } from '../../../src/sql/parser.ts'

beforeAll(loadSqlParser)

const catalog = {
  ...EMPTY_CATALOG,
  primaryKeys: [{ table: 'coupon', column: 'code' }],
  foreignKeys: [{ table: 'page', column: 'author', parent: 'users', parentColumn: 'id' }],
}

it.each([
  ['page', 'where author = 1', ['users']],
  ['page', 'where user_id = 1', ['users']],
  ['page', 'join users on users.id = author where users.id = 1', ['users']],
  ['redemption', "where code = 'sale'", ['coupon']],
  ['page', 'where author = 2', []],
  ['page', 'where team_id = 1', []],
  ['page', 'where id = 1', []],
  ['users', "where name = 'bob'", []],
])('for an existence check on %s %s, proposes locks on %j', (table, condition, locked) => {
  const statements = [
    { text: 'select id from session where id = 1', rows: [{ id: 1 }] },
    { text: 'select id from users where id = 1', rows: [{ id: 1 }] },
    { text: "select uses from coupon where code = 'sale'", rows: [{ uses: 1 }] },
    { text: `select from ${table} ${condition}`, rows: [] },
    { text: `insert into ${table} default values`, rows: [] },
  ]
  const steps = statements.map(({ text, rows }, at) => ({
    kind: 'statement',
    task: 'A',
    number: at + 1,
    text,
    values: [],
    writes: [],
    result: { rows, rowCount: rows.length },
  })) as unknown as ReportedStep[]
  const [lock] = propose(
    { anomaly: 'check-then-insert', steps, responsible: [4, 5], deadlock: undefined },
    ['A'],
    catalog,
  )
  const changes = lock !== undefined && 'trials' in lock ? lock.trials.map(({ change }) => change) : []
  expect(changes).toEqual(locked.map((parent) => expect.stringContaining(`a row lock on ${parent} (`)))
})
