import { randomUUID } from 'node:crypto'
import { DatabaseSync } from 'node:sqlite'
import { type Holdfast, holdfast, type OwnTransaction, sql } from 'holdfast'
import { type Connection, defineQueue, defineWorker } from 'plainjob'
import { benchTopic } from '../lib/topic.ts'

/** Begins to work through `numbers`, and calls `done` after each. Returns a function that closes the file. */
export type Run = (
  file: string,
  numbers: readonly number[],
  done: () => void,
) => Promise<() => Promise<unknown>>

const write = (tx: OwnTransaction, n: number, step = 0) =>
  tx.execute(sql`insert into effect values (${n}, ${step})`)
const startsOf = (numbers: readonly number[]) => numbers.map((input) => ({ input }))
const INSERT = 'insert into effect values (?, ?)'

function onHoldfast(
  begin: (hf: Holdfast<OwnTransaction>, numbers: readonly number[], done: () => void) => Promise<unknown>,
): Run {
  return async (file, numbers, done) => {
    const hf = holdfast(`sqlite:${file}`)
    await hf.migrate()
    await begin(hf, numbers, done)
    return () => hf.close()
  }
}

function open(file: string): DatabaseSync {
  const db = new DatabaseSync(file)
  db.exec('pragma synchronous = full')
  return db
}

/** `prepare` returns the statements of one item, which commit together. */
function byHand(
  tables: string,
  prepare: (db: DatabaseSync, numbers: readonly number[]) => (n: number) => void,
): Run {
  return async (file, numbers, done) => {
    const db = open(file)
    db.exec(tables)
    const run = prepare(db, numbers)
    for (const n of numbers) {
      db.exec('begin immediate')
      run(n)
      db.exec('commit')
      done()
    }
    return async () => db.close()
  }
}

/** Takes each item from a table in the transaction that writes its row. It has no retries, and no second worker. */
const queueByHand = byHand('create table item (n integer primary key)', (db, numbers) => {
  db.prepare('insert into item select value from json_each(?)').run(JSON.stringify(numbers))
  const take = db.prepare('delete from item where n = (select min(n) from item) returning n')
  const insert = db.prepare(INSERT)
  return () => insert.run(Number(take.get()?.n), 0)
})

/** A job's write commits by itself, so it may repeat after a crash. */
const onPlainjob: Run = async (file, numbers, done) => {
  const db = open(file)
  const logger = { debug() {}, info() {}, warn() {}, error: console.error }
  const queue = defineQueue({ connection: connectionOf(db, file), logger })
  db.exec('pragma synchronous = full') // plainjob has turned it down
  const insert = db.prepare(INSERT)
  queue.addMany('write', [...numbers])
  const work = ({ data }: { data: string }) => {
    insert.run(Number(data), 0)
    done()
  }
  const worker = defineWorker('write', work, { queue, logger })
  const working = worker.start()
  return () => Promise.all([worker.stop(), working]).then(() => queue.close())
}

/** Adapts `node:sqlite` to the methods of better-sqlite3 that plainjob calls. */
function connectionOf(db: DatabaseSync, filename: string): Connection {
  const inTransaction =
    (begin: string, work: (...given: unknown[]) => unknown) =>
    (...given: unknown[]) => {
      db.exec(begin)
      const result = work(...given)
      db.exec('commit')
      return result
    }
  return {
    driver: 'better-sqlite3',
    filename,
    pragma: (text) => db.exec(`pragma ${text}`),
    exec: (text) => db.exec(text),
    prepare: (text) => db.prepare(text) as never,
    transaction: (work) =>
      Object.assign(inTransaction('begin', work), {
        immediate: inTransaction('begin immediate', work),
      }) as never,
    close: () => db.close(),
  }
}

export const CASES: Readonly<Record<string, Readonly<Record<string, Run>>>> = {
  jobs: {
    holdfast: onHoldfast(async (hf, numbers, done) => {
      const job = hf.job('write', (n: number, { transaction }) =>
        transaction('write', (tx) => write(tx, n)).then(done),
      )
      await job.startMany(hf, startsOf(numbers))
      await hf.worker([job]).start()
    }),
    'holdfast (batches)': onHoldfast(async (hf, numbers, done) => {
      const job = hf.batchJob('write', async (tx, batch: readonly number[]) => {
        for (const n of batch) await write(tx, n).then(done)
      })
      await job.startMany(hf, startsOf(numbers))
      await hf.worker([job]).start()
    }),
    plainjob: onPlainjob,
    'by hand': queueByHand,
  },
  events: {
    holdfast: onHoldfast(async (hf, numbers, done) => {
      const topic = benchTopic(hf, 'orders')
      const consumer = topic.consumer('write', {
        sent: (tx, { value }) => write(tx, Number(value)).then(done),
      })
      await topic.publishMany(
        hf,
        numbers.map((value) => ({ type: 'sent', data: { key: `key ${value % 1_000}`, value } })),
      )
      await hf.worker([consumer]).start()
    }),
    'by hand': queueByHand,
  },
  sagas: {
    holdfast: onHoldfast(async (hf, numbers, done) => {
      const saga = hf.saga('write', async (s, n: number) => {
        for (const step of [0, 1, 2]) await s.transaction(`step ${step}`, (tx) => write(tx, n, step))
        done()
      })
      await saga.startMany(hf, startsOf(numbers))
      await hf.worker([saga]).start()
    }),
    async 'by hand'(file, numbers, done) {
      const db = open(file)
      db.exec('create table journal (saga integer, step integer, primary key (saga, step))')
      const statements = [db.prepare(INSERT), db.prepare('insert into journal values (?, ?)')]
      for (const n of numbers) {
        for (const step of [0, 1, 2]) {
          db.exec('begin immediate')
          for (const statement of statements) statement.run(n, step)
          db.exec('commit')
        }
        done()
      }
      return async () => db.close()
    },
  },
  once: {
    holdfast: onHoldfast(async (hf, numbers, done) => {
      for (const n of numbers)
        await hf
          .once({ scope: 'shop', idempotencyKey: randomUUID(), input: n }, (tx) => write(tx, n))
          .then(done)
    }),
    'by hand': byHand('create table request (key text primary key, input text, result text)', (db) => {
      const record = db.prepare('insert into request values (?, ?, null) on conflict do nothing')
      const finish = db.prepare('update request set result = ? where key = ?')
      const insert = db.prepare(INSERT)
      return (n) => {
        const key = randomUUID()
        record.run(key, String(n))
        finish.run(String(insert.run(n, 0).changes), key)
      }
    }),
  },
}
