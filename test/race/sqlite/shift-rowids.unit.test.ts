import { afterAll, beforeEach, expect, it } from 'vitest'
import { SHIFTED_MIN } from '../../../src/race/id-places.ts'
import { withShiftedRowids } from '../../../src/race/sqlite/shift-rowids.ts'
import { inTransaction } from '../../../src/store/sqlite/sqlite-client.ts'
import { openSqlite } from '../../support/sqlite.ts'

const db = openSqlite(':memory:')
db.exec(`pragma foreign_keys = on;
  create table owner (id integer primary key);
  create table entry (id integer primary key, amount int not null check (amount < 10),
    owner int not null references owner deferrable initially deferred);
  create trigger kept before delete on entry when old.amount > 1 begin select raise(abort, 'kept'); end;
  insert into owner values (1)`)
beforeEach(() => void db.exec('delete from entry'))
afterAll(() => void db.close())

const shifted = (text: string) => withShiftedRowids(db, text, () => db.exec(text))
const state = () => ({
  rows: db.prepare('select id from entry').all(),
  schema: db.prepare('select sql from sqlite_master order by name').all(),
  open: inTransaction(db),
})

it('leaves only the row of the statement, with a high id', () => {
  const before = state()
  shifted('insert into entry values (null, 1, 1)')
  expect(state()).toEqual({ ...before, rows: [{ id: SHIFTED_MIN + 1 }] })
})

it.each([
  ['insert into entry values (null, 10, 1)', /CHECK/],
  ['insert or rollback into entry values (null, null, 1)', /NOT NULL/],
  ['insert into entry values (null, 1, 2)', /FOREIGN KEY/],
])('leaves nothing if the statement fails: %s', (text, error) => {
  const before = state()
  expect(() => shifted(text)).toThrow(error)
  expect(state()).toEqual(before)
})
