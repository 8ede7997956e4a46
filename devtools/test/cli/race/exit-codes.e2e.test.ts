/**
 * For any race file, exit code 1 must mean "race found" and exit code 0 must mean "no race found".
 * @module-tag slow
 */

import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { type TempFolder, tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { runHoldfast } from '../../../../test/cli/process.ts'

let folder: TempFolder
beforeAll(() => {
  folder = tempFolder('endings')
  mkdirSync(folder.file('node_modules'))
  linkPackages(folder.path)
  symlinkSync(join(root, 'node_modules/pg'), folder.file('node_modules/pg'))
})
afterAll(() => folder.remove())

/** Returns a race file whose tasks read and write one row. Alice runs `between` after her read. */
const withdraw = (between: string, rest = '') => `
  import { defineRace } from 'holdfast-devtools'
  import pg from 'pg'
  const pool = new pg.Pool()
  const setup = (on) => on.query('create table if not exists account (balance int); delete from account; insert into account values (100)')
  const take = async (name, amount) => {
    const { rows } = await pool.query('select balance from account')
    if (name === 'alice') { ${between} }
    await pool.query('update account set balance = $1', [rows[0].balance - amount])
  }
  export default defineRace('withdraw', { store: pool, setup, tasks: { alice: () => take('alice', 1), bob: () => take('bob', 2) }, ${rest} })`

interface Ending {
  /** The content of the race file, or undefined if the file should not exist. */
  readonly file: string | undefined
  readonly args?: readonly string[]
  /** Null if a signal ends the process. */
  readonly code: number | null
  readonly error?: string
  /** A pattern that standard error must match. */
  readonly says?: RegExp
}

const endings: Record<string, Ending> = {
  'a race that is found': { file: withdraw(''), code: 1 },
  'a schedule that is clean': { file: withdraw(''), args: ['--replay', 'r1:a3b3'], code: 0 },
  'a missing file': { file: undefined, code: 64, error: 'USAGE' },
  'a file that exports no race': { file: 'export default 1', code: 64, error: 'USAGE' },
  'an unknown option': { file: '', args: ['--nothing'], code: 64, error: 'USAGE' },
  'a race with a wrong option': {
    file: withdraw('', 'options: { schedules: -1 }'),
    code: 64,
    error: 'CONFIG_INVALID',
  },
  'a syntax error': {
    file: '\nexport default {',
    code: 2,
    error: 'MODULE_UNREADABLE',
    says: /cannot be loaded: Unexpected end of input\n {4}at .*\.mjs:2\n$/,
  },
  'a module that throws': {
    file: "function load() { throw new Error('no\\nsettings') }\nload()",
    code: 2,
    error: 'MODULE_UNREADABLE',
    says: /cannot be loaded: no; settings\n {4}at load \(.*\.mjs:1:25\)\n {4}at .*\.mjs:2:1\n$/,
  },
  'a module that throws undefined': { file: 'throw undefined', code: 2, error: 'MODULE_UNREADABLE' },
  'a race of one task': {
    file: "import { defineRace } from 'holdfast-devtools'\nexport default defineRace('one', { store: {}, tasks: { a() {} } })",
    code: 2,
    error: 'MODULE_UNREADABLE',
    says: /tasks must be two to five functions, got 1\n {4}at file:.*\.mjs:2/,
  },
  'a module that ends the process': {
    file: "console.error('here')\nprocess.exit(0)",
    code: 2,
    error: 'RACE_ENDED',
    says: /process\.exit\(0\) was called .*\n {4}at file:.*\.mjs:2:9\n$/,
  },
  'a top-level await that never resolves': {
    file: 'await new Promise(() => {})',
    code: 2,
    error: 'RACE_ENDED',
    says: /top-level await in the race file never resolves\n$/,
  },
  'an uncaught exception while the file loads': {
    file: "setTimeout(() => { throw new Error('later') }, 1)\nawait new Promise(() => setInterval(() => {}, 1000))",
    code: 2,
    error: 'UNEXPECTED',
    says: /later.*\n {4}at .*\.mjs:1:26/,
  },
  'a setup that fails': {
    file: withdraw('').replace('create table', 'create tabel'),
    code: 2,
    error: 'RACE_SETUP_FAILED',
  },
  'a task that awaits a promise that never resolves': {
    file: withdraw('await new Promise(() => {})'),
    code: 2,
    error: 'RACE_UNCONTROLLED_AWAIT',
  },
  'a task that ends the process': {
    file: withdraw('process.exit(0)'),
    code: 2,
    error: 'RACE_ENDED',
    says: /process\.exit\(0\) was called .*\n {4}at take \(file:.*\.mjs:8:/,
  },
  'a page that cannot be written': {
    file: withdraw(''),
    args: ['--html', '/nowhere/race.html'],
    code: 2,
    error: 'HTML_UNWRITABLE',
  },
  'a malformed schedule': {
    file: withdraw(''),
    args: ['--replay', 'x'],
    code: 64,
    error: 'CONFIG_INVALID',
  },
  'a module with an endless loop': {
    file: 'for (;;);',
    args: ['--spin-seconds', '1'],
    code: null,
    error: 'RACE_SPINNING',
    says: /the file, `setup` or `invariant` has blocked the event loop for 1000 ms/,
  },
  'a task with an endless loop': {
    file: withdraw('\nfor (;;);'),
    args: ['--spin-seconds', '1'],
    code: null,
    error: 'RACE_SPINNING',
    says: /race "withdraw": task alice has blocked the event loop for 1000 ms/,
  },
  'a task that calls nextTick forever': {
    file: withdraw('\nawait new Promise(() => { const f = () => process.nextTick(f); f() })'),
    args: ['--spin-seconds', '1'],
    code: null,
    error: 'RACE_SPINNING',
    says: /task alice has blocked the event loop/,
  },
  'a task with an endless loop of awaits': {
    file: withdraw('\nfor (;;) await null'),
    args: ['--spin-seconds', '1'],
    code: null,
    error: 'RACE_SPINNING',
    says: /task alice has blocked the event loop/,
  },
}

it.concurrent.for(Object.entries(endings))('%s', async ([name, ending], { expect }) => {
  const path = folder.file(`${name.replaceAll(/\W+/g, '-')}.mjs`)
  if (ending.file !== undefined) writeFileSync(path, ending.file)
  // Each case needs its own database, because a search compares all tables.
  await using db = ending.file?.includes('pg.Pool') ? await freshDatabase() : undefined
  const url = new URL(db?.url ?? 'postgres://nobody:x@127.0.0.1:1/none')
  const env = {
    PGHOST: url.hostname,
    PGPORT: url.port,
    PGUSER: url.username,
    PGPASSWORD: url.password,
    PGDATABASE: url.pathname.slice(1),
  }
  const args = ['race', path, '--json', '--no-remedies', ...(ending.args ?? [])]
  const { code, out, err } = await runHoldfast(args, { cwd: folder.path, env })
  const error = (JSON.parse(out) as { error?: { code: string } }).error?.code
  expect({ code, error, err }).toEqual({
    code: ending.code,
    error: ending.error,
    err: ending.says === undefined ? expect.anything() : expect.stringMatching(ending.says),
  })
})

it('covers exit codes 0, 1, 2 and 64, and termination by a signal', () => {
  expect(new Set(Object.values(endings).map(({ code }) => code))).toEqual(new Set([0, 1, 2, 64, null]))
})
