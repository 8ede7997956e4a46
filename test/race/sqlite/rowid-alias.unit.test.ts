import { afterAll, afterEach, expect, it } from 'vitest'
import { findSqliteTables } from '../../../src/race/sqlite/rows.ts'
import { SqliteState } from '../../../src/race/sqlite/sqlite-state.ts'
import { openSqlite } from '../../support/sqlite.ts'

const db = openSqlite(':memory:')
afterEach(() => void db.exec('drop table item'))
afterAll(() => void db.close())

it.each(['(a integer, b, primary key (a, b))', '(a integer primary key desc, b)'])(
  'restores the rowids of %s',
  (shape) => {
    db.exec(`create table item ${shape}; insert into item (rowid, a, b) values (5, 2, 2), (9, 1, 1)`)
    const read = () => db.prepare('select rowid, * from item order by rowid').all()
    const before = read()
    const state = new SqliteState(db)
    state.restore()
    db.exec('delete from item')
    state.end()
    expect(read()).toEqual(before)
  },
)

it.each([
  ['(a integer primary key, b unique)', ['a']],
  ['(a integer primary key desc)', []],
  ['(a integer primary key) without rowid', []],
])('finds the generated ids of %s', (shape, own) => {
  db.exec(`create table item ${shape}`)
  expect(findSqliteTables(db).ids).toMatchObject([{ own }])
})
