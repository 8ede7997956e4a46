// Stores generated ids in columns with unrelated names, and other numbers in columns that are named like ids.
import { race } from 'holdfast/race'
import { Database } from './driver.mjs'

const db = new Database('bank.db')
db.exec(`pragma busy_timeout = 5000; pragma journal_mode = wal; pragma synchronous = off; pragma foreign_keys = on;
  create table if not exists person (name text primary key);
  create table if not exists foo (n integer primary key, who text);
  create table if not exists counted (n integer primary key autoincrement, who text);
  create table if not exists hidden (who text primary key);
  create table if not exists "strict one" (n integer primary key,
    who text not null unique references person check (who in ('ann', 'ben')), bytes blob not null default x'00') strict;
  create table if not exists drawn (n text primary key default (hex(randomblob(8))), who text);
  create table if not exists audit (n integer primary key, line text);
  create table if not exists note (label text primary key, thing) without rowid;
  create table if not exists tally (foo_id int, last text);
  create trigger if not exists audited after insert on "strict one" begin insert into audit (line) values ('row ' || new.n); end`)

const setup = (on) =>
  on.query(`begin; delete from foo; delete from counted; delete from hidden; delete from "strict one"; delete from audit;
    delete from drawn; delete from note; delete from tally; insert or ignore into person values ('ann'), ('ben');
    insert into counted (who) values ('old'); insert into tally values (0, null); insert into note values ('count', 0); commit`)

const run = (text, ...values) => db.prepare(text).run(...values)
const one = (text, ...values) => db.prepare(text).get(...values).n
const insert = (table, who) => Number(run(`insert into ${table} (who) values (?)`, who).lastInsertRowid)
const note = (label, thing) => void run('replace into note values (?, ?)', label, thing)

/** Makes a task record that it ran last. That row decides which serial order the run is compared with. */
const clean = (task) => (who) => {
  const value = task(who)
  run('update tally set last = ?', who)
  return value
}

const tasks = {
  'clean: column': clean((who) => note(who, insert('foo', who))),
  'clean: text and JSON': clean((who) => {
    const n = insert('foo', who)
    note(
      who,
      JSON.stringify({ link: `/foo/${n}/page/1`, code: `F${String(n).padStart(5, '0')}`, [n]: [n, 2] }),
    )
  }),
  'clean: returned': clean((who) => [one('insert into foo (who) values (?) returning n', who), 1]),
  'clean: AUTOINCREMENT': clean((who) => note(who, insert('counted', who))),
  'clean: rowid without a column': clean((who) => insert('hidden', who)),
  'clean: constraints and a trigger': clean((who) => insert('"strict one"', who)),
  'clean: last_insert_rowid() and changes()': clean((who) => {
    insert('foo', who)
    run('insert into audit (line) select ? || last_insert_rowid() where changes() = 1', who)
  }),
  'clean: two tables in one column': (who) => {
    const [a, b] = [insert('foo', who), insert('hidden', who)]
    run('insert into note values (?, ?), (?, ?)', `${who} foo`, a, `${who} hidden`, b)
  },
  'clean: random default': clean((who) =>
    note(who, one('insert into drawn (who) values (?) returning n', who)),
  ),
  'race: random id of the other task': (who) => {
    insert('drawn', who)
    note(who, one('select n from drawn order by rowid desc limit 1'))
  },
  'race: counter named like an id': () => {
    insert('foo', 'same')
    run('update tally set foo_id = ?', one('select foo_id as n from tally') + 1)
  },
  'race: counter in a column with ids': () => {
    run(`insert into note values ('foo ' || last_insert_rowid(), ?)`, insert('foo', 'same'))
    note('count', one(`select thing as n from note where label = 'count'`) + 1)
  },
  'race: id of the other task': (who) => {
    insert('foo', who)
    note(who, one('select max(n) as n from foo'))
  },
}

export default Object.entries(tasks).map(([name, task]) =>
  race(name, {
    store: db,
    setup,
    tasks: { ann: () => task('ann'), ben: () => task('ben') },
    options: { remedies: false },
  }),
)
