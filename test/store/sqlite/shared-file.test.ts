/**
 * An application opens the file of `sqlite:FILE` with its own driver. If Holdfast used another SQLite library,
 * commits would be lost. Only the project `libraries` runs this file, on a Node that has `node:sqlite`.
 */
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { openSqlite } from '#support/sqlite'
import { LONG_WAIT_MS } from '#support/time/limits'
import { installPackages } from '../../integrations/libraries/install.ts'

const PRELUDE = `
  import { holdfast, silentLog } from 'holdfast'

  const connect = (url = 'sqlite:shop.db') => holdfast(url, { log: silentLog })
  const load = (name) => import(name).then((module) => module.DatabaseSync ?? module.default)

  async function order(hf) {
    await hf.transaction((tx) => tx.execute('create table if not exists orders (dish text)'))
    for (let n = 0; n < 10; n++) await hf.transaction((tx) => tx.execute("insert into orders values ('soup')"))
  }

  /** A library that believes itself alone deletes the write-ahead log when it closes the file. */
  function report(Database) {
    const db = new Database('shop.db')
    db.exec('select count(*) from orders')
    db.close()
  }`

/** Runs a program that has every library installed, and kills it. Returns its output and the stored orders. */
function run(program: string, files: Record<string, string> = {}, { isKilled = true } = {}) {
  using folder = tempFolder('shared-file')
  const modules = folder.file('node_modules')
  mkdirSync(join(modules, 'sqlite3'), { recursive: true })
  writeFileSync(join(modules, 'sqlite3/index.js'), '') // only its name matters
  for (const name of ['holdfast', 'libsql'])
    symlinkSync(join(root, 'node_modules', name), join(modules, name))
  const newest = join(installPackages('newest').cwd, 'node_modules')
  cpSync(join(newest, 'better-sqlite3'), join(modules, 'better-sqlite3'), { recursive: true })
  const all = {
    ...files,
    'shop.mjs': isKilled ? `${program}\nprocess.kill(process.pid, 'SIGKILL')` : program,
  }
  for (const [name, text] of Object.entries(all))
    writeFileSync(folder.file(name), name.endsWith('.mjs') ? `${PRELUDE}\n${text}` : text)

  const options = { cwd: folder.path, encoding: 'utf8', timeout: LONG_WAIT_MS } as const
  const { stdout, stderr, signal, status } = spawnSync(process.execPath, ['shop.mjs'], options)
  expect(signal ?? status, stderr).toBe(isKilled ? 'SIGKILL' : 0)
  const file = openSqlite(folder.file('shop.db'))
  file.exec('create table if not exists orders (dish text)')
  const stored = file.prepare('select dish from orders').all().length
  file.close()
  return { output: stdout.split('\n').filter(Boolean), stored }
}

it.each(['libsql', 'better-sqlite3', 'node:sqlite'])(
  'loses no commit if the application loads %s before the first connection',
  (library) => {
    const result = run(`
      const hf = connect()
      const Database = await load('${library}')
      await order(hf)
      report(Database)
      await order(hf)`)
    expect(result).toEqual({ output: [], stored: 20 })
  },
)

it('uses node:sqlite if the application has only read the version of another library', () => {
  const result = run(`
    process.getBuiltinModule('node:module').createRequire(import.meta.url)('better-sqlite3/package.json')
    const hf = connect()
    await order(hf)
    report(await load('node:sqlite'))
    await order(hf)`)
  expect(result).toEqual({ output: [], stored: 20 })
})

it('uses node:sqlite if the loaded library cannot open a database', () => {
  const broken = "module.exports = function () { throw new Error('compiled for another Node') }"
  const result = run("await load('better-sqlite3'); await order(connect())", {
    'node_modules/better-sqlite3/lib/index.js': broken,
  })
  expect(result.stored).toBe(10)
})

it.each([
  ['Bun and Deno', '[]', 'Module._cache'],
  ['Jest', '[...process.moduleLoadList]', 'new Proxy(Module._cache, {})'],
])('uses node:sqlite if the runtime hides that it is loaded, as in %s', (_, list, cache) => {
  const result = run(`
    const { Module } = await import('node:module')
    Object.defineProperty(process, 'moduleLoadList', { value: ${list} })
    Module._cache = ${cache}
    const [Database] = [await load('node:sqlite'), await load('libsql')]
    const hf = connect()
    await order(hf)
    report(Database)
    await order(hf)`)
  expect(result).toEqual({ output: [], stored: 20 })
})

it('keeps its choice for later connections, and in a thread that starts later', () => {
  const thread = 'const hf = connect(); await order(hf); await hf.close()'
  const result = run(
    `await load('libsql')
    const hf = connect()
    await order(hf)
    const { Worker } = await import('node:worker_threads')
    await new Promise((resolve) => new Worker('./thread.mjs').on('exit', resolve))
    await load('node:sqlite')
    const second = connect()
    await order(second)
    await second.close()
    await order(hf)`,
    { 'thread.mjs': thread },
  )
  expect(result).toEqual({ output: [], stored: 40 })
})

it('uses the same library in the command line, which can load the code of the application', () => {
  const { stored } = run(`
    const db = new (await load('libsql'))('shop.db')
    const orderDirectly = () => db.exec("insert into orders values ('soup')")
    db.exec('pragma journal_mode = wal; create table orders (dish text)')
    orderDirectly()
    process.argv.push('migrate', '--store', 'sqlite:shop.db')
    process.exit = () => {}
    await import('./node_modules/holdfast/dist/cli/main.js')
    orderDirectly()`)
  expect(stored).toBe(2)
})

it.each([[['libsql', 'node:sqlite']], [['libsql', 'better-sqlite3']], [['sqlite3']]])(
  'uses node:sqlite if the application has loaded %j',
  (loaded) => {
    const result = run(`
    await Promise.all(${JSON.stringify(loaded)}.map(load))
    const [hf, second] = [connect(), connect()]
    await hf.migrate()
    console.log('connected')
    await order(second)
    report(await load('node:sqlite'))
    await order(hf)
    await hf.worker([]).start()
    await second.close()`)
    expect(result).toEqual({ output: ['connected'], stored: 20 })
  },
)

const ORDER_AGAIN = 'await order(hf).catch((error) => console.log(error.code, error.outcome))'

/** The application's transaction overlaps Holdfast's, and each library believes that it has the write lock. */
const overlapping = (file: string) => `
  const db = new (await load('libsql'))('${file}')
  db.exec('create table if not exists visits (n integer); begin immediate; insert into visits values (1)')
  ${ORDER_AGAIN}
  db.exec('commit')
  ${ORDER_AGAIN}`

it.each([
  ['confirms no commit', 'shop.db', { output: Array(2).fill('STORE_UNAVAILABLE not-applied'), stored: 10 }],
  ['keeps committing', 'visits.db', { output: [], stored: 30 }],
])('%s if a second library writes to %s', (_, file, expected) => {
  expect(
    run(`await load('node:sqlite'); const hf = connect(); await order(hf); ${overlapping(file)}`),
  ).toEqual(expected)
})

it("leaves the second library's commits alone when it closes", () => {
  const program = `
    await load('node:sqlite')
    const hf = connect()
    await order(hf)
    const db = new (await load('libsql'))('shop.db')
    db.exec("insert into orders values ('before')")
    await hf.close()
    db.exec("insert into orders values ('after')")`
  expect(run(program).stored).toBe(12)
})

it('confirms no commit after a library that was loaded late has deleted the log', () => {
  const result = run(`
    const hf = connect()
    await order(hf)
    report(await load('libsql'))
    ${ORDER_AGAIN}
    ${ORDER_AGAIN}`)
  expect(result).toEqual({ output: Array(2).fill('STORE_UNAVAILABLE not-applied'), stored: 10 })
})

const RUN_OTHER = "(await import('node:child_process')).execFileSync(process.execPath, ['other.mjs'])"
const COPY_FILE = "(await import('node:fs')).copyFileSync('shop.db', 'copy.db')"

it.each([
  ['keeps committing if another process closes the file', '', { output: [], stored: 20 }],
  [
    'confirms no commit if another process closes the file after this one has copied it with fs',
    COPY_FILE,
    { output: ['STORE_UNAVAILABLE not-applied'], stored: 10 },
  ],
])('%s', (_, copy, expected) => {
  const program = `
    await load('libsql')
    const hf = connect()
    await order(hf)
    ;${copy}
    ;${RUN_OTHER}
    ${ORDER_AGAIN}`
  expect(run(program, { 'other.mjs': "report(await load('libsql'))" })).toEqual(expected)
})

it.each(['libsql', 'better-sqlite3', 'node:sqlite'])(
  'keeps the new log of another process when it shuts down after a deletion, with %s',
  (library) => {
    const program = `
      await load('${library}')
      const hf = connect()
      await order(hf)
      report(await load('${library === 'libsql' ? 'node:sqlite' : 'libsql'}'))
      ;${RUN_OTHER}
      await hf.close()`
    const other = 'await order(connect()); process.exit()'
    expect(run(program, { 'other.mjs': other }, { isKilled: false }).stored).toBe(20)
  },
)

const FIFTY_ORDERS = {
  'other.mjs': 'const hf = connect(); for (let n = 0; n < 5; n++) await order(hf); await hf.close()',
}
/** Deletes the log while it has ten orders that are not in the database yet. The database has fifty. */
const DELETE_LOG = `
  ${RUN_OTHER}
  const hf = connect()
  await order(hf)
  ;${COPY_FILE}
  for (const name of ['shop.db-wal', 'shop.db-shm']) (await import('node:fs')).rmSync(name)`

it.each(['libsql', 'better-sqlite3', 'node:sqlite'])(
  'keeps the commits of a process that has come and gone since the deletion when it shuts down, with %s',
  (library) => {
    const program = `await load('${library}'); ${DELETE_LOG}; ${RUN_OTHER}; await hf.close()`
    expect(run(program, FIFTY_ORDERS, { isKilled: false }).stored).toBe(100)
  },
)

it('saves the commits of a deleted log when it shuts down, if nobody else has written', () => {
  expect(run(`;${DELETE_LOG}; await hf.close()`, FIFTY_ORDERS, { isKilled: false }).stored).toBe(60)
})

it('reports a deleted log in its health, and leaves its jobs, sagas and events to another process', () => {
  const shop = `
    const hf = connect()
    const retry = { maxAttempts: 1 }
    const write = async (tx) => void (await tx.execute("insert into orders values ('soup')"))
    const job = hf.job('bill', (_, { transaction }) => pause().then(() => transaction('bill', write)), {
      retry: { maxAttempts: 2 }, // the takeover counts as a crash
    })
    const saga = hf.saga('checkout', async (s) => {
      await s.step('pack', pause)
      await s.transaction('ship', write, { retry })
    })
    const anything = { '~standard': { version: 1, vendor: 'shop', validate: (value) => ({ value }) } }
    const topic = hf.topic('orders', { events: { paid: anything }, key: String })
    const consumer = topic.consumer('kitchen', { paid: (tx) => pause().then(() => write(tx)) }, { retry })
    const worker = hf.worker([job, saga, consumer])
    const until = async (isTrue) => {
      while (!(await isTrue())) await new Promise((resolve) => setTimeout(resolve, 10))
    }`
  const other = `
    const pause = async () => {}
    ${shop}
    await worker.start()
    await until(() => hf.transaction(async (tx) => (await tx.query('select 1 from orders')).length >= 3))
    await worker.drain()
    process.exit()`
  const result = run(
    `let [paused, isDeleted] = [0, false]
    const pause = () => (paused++, until(() => isDeleted))
    ${shop}
    await hf.migrate()
    await hf.transaction((tx) => tx.execute('create table orders (dish text)'))
    await worker.start()
    await job.start(hf, 1)
    await saga.start(hf, 1)
    await hf.transaction((tx) => topic.publish(tx, 'paid', 1))
    await until(() => paused === 3)
    report(await load('libsql'))
    isDeleted = true
    await until(() => worker.health().state !== 'working')
    console.log(worker.health().state, JSON.stringify(worker.health()).includes('log was deleted'))
    ;${RUN_OTHER}
    await hf.close()`,
    { 'other.mjs': other },
  )
  expect(result).toEqual({ output: ['waiting true'], stored: 3 })
})
