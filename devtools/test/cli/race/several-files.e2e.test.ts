/** Tests `holdfast race` with folders and several races: output formats and protection of the database. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest'
import { type TempFolder, tempFolder } from '#support/files'
import { type FreshPool, freshPool } from '#support/postgres'
import { raceCommand } from '../../../src/cli/race/command.ts'
import type { RaceReport } from '../../../src/race/index.ts'

let db: FreshPool
let folder: TempFolder
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query('create table account (balance int); create table visit (n serial)')
  folder = tempFolder('race-files')
  mkdirSync(folder.file('races/node_modules'), { recursive: true })
  writeFileSync(folder.file('races/two.race.mjs'), TWO)
  writeFileSync(folder.file('races/broken.race.mjs'), `import './missing.mjs'`)
  writeFileSync(
    folder.file('races/node_modules/other.race.mjs'),
    'throw new Error("not a race of this project")',
  )
  writeFileSync(folder.file('races/helper.mjs'), 'throw new Error("not a race file")')
})
afterAll(async () => {
  folder.remove()
  await db.drop()
})
beforeEach(() => db.pool.query('truncate account, visit'))

const TWO = `
  import { defineRace } from ${JSON.stringify(fileURLToPath(import.meta.resolve('../../../src/race/index.ts')))}
  import pg from ${JSON.stringify(fileURLToPath(import.meta.resolve('pg')))}
  const pool = new pg.Pool({ connectionString: process.env.RACE_FILES_URL })
  const setup = (db) => db.query('delete from account; insert into account values (100)')
  const add = (n) => async () => {
    const { rows } = await pool.query('select balance from account')
    await pool.query('update account set balance = $1', [rows[0].balance + n])
  }
  const visit = () => pool.query('insert into visit default values').then(() => {})
  export default [
    defineRace("Ann's deposits", { store: pool, setup, tasks: { a: add(1), b: add(2) } }),
    defineRace('large deposits', { store: pool, setup, tasks: { a: add(1000), b: add(2000) } }),
    defineRace('visits that nothing undoes', { store: pool, setup: () => {}, tasks: { a: visit, b: visit } }),
  ]`

interface Data {
  readonly ok: boolean
  readonly races: readonly RaceReport[]
  readonly failures: readonly { readonly file: string; readonly race?: string; readonly message: string }[]
}

async function run(
  paths: readonly string[],
  values: Record<string, string | boolean> = {},
  env: Record<string, string> = {},
) {
  process.env.RACE_FILES_URL = db.url
  const errors: string[] = []
  const io = { out: () => {}, err: (text: string) => void errors.push(text), colour: false, env }
  const given = { values: { 'no-remedies': true, ...values }, positionals: paths.map(folder.file), io }
  const { exitCode, text, data } = await raceCommand.run(given)
  return { exitCode, text: text.join('\n'), err: errors.join(''), data: data as Data }
}

it('searches all race files in a folder, and reports failed searches with the other results', async () => {
  const out = folder.file('races.xml')
  const { exitCode, text, err, data } = await run(['races'], { junit: out }, { GITHUB_ACTIONS: 'true' })
  expect(exitCode).toBe(1)
  expect(data.races.map(({ name }) => name)).toEqual(["Ann's deposits", 'large deposits'])
  expect(data.failures.map(({ race }) => race)).toEqual([undefined, 'visits that nothing undoes'])
  expect(text).toMatch(/visits that nothing undoes: NOT SEARCHED\n.*visit/)
  expect(text).toMatch(/broken\.race\.mjs: NOT SEARCHED\n.*missing\.mjs/)
  expect(text).toContain(`database: "${new URL(db.url).pathname.slice(1)}" on `)

  const xml = readFileSync(out, 'utf8')
  expect(xml).toContain('tests="3" failures="2" errors="1"')
  expect(xml).toContain('<failure type="lost update" message="account: balance is 101 instead of 103">')
  expect(xml.match(/<error /g)).toHaveLength(2)
  expect(err).toMatch(
    /::error file=\S+two\.race\.mjs,line=\d+,title=Ann's deposits%3A lost update::account: /,
  )

  // The database is empty again, so the next run does not need --store.
  const { rows } = await db.pool.query(
    'select (select count(*) from account) + (select count(*) from visit) as n',
  )
  expect(rows).toEqual([{ n: '0' }])
})

let copies = 0
/** Writes a new copy of the race file, because modules are cached and each run closes the file's pool. */
function copy(): string {
  copies += 1
  writeFileSync(folder.file(`${copies}.mjs`), TWO)
  return `${copies}.mjs`
}

it('prints a replay that works for one race among several', async () => {
  const found = await run([copy()])
  const line = /replay: .*--only '(.*deposits)' --replay (\S+)/.exec(found.text.replace(`'\\''`, `'`)) ?? []
  expect(line[1]).toBe("Ann's deposits")
  const again = await run([copy()], { only: line[1] as string, replay: line[2] as string })
  expect(again.data.races).toMatchObject([{ name: "Ann's deposits", ok: false }])
  await expect(run([copy()], { replay: 'r1:ab' })).rejects.toThrow('--only NAME')
  await expect(run([copy()], { only: 'none' })).rejects.toThrow(`choose "Ann's deposits", `)
})

it('does not touch a database with rows unless --store names it', async () => {
  await db.pool.query('insert into account select generate_series(1, 50)')
  await expect(run([copy()])).rejects.toMatchObject({
    code: 'DATABASE_NOT_EMPTY',
    message: expect.stringMatching(/holds rows \(account\).*--store/),
  })
  const count = async () => (await db.pool.query('select count(*)::int as n from account')).rows[0].n
  expect(await count()).toBe(50)
  const { data } = await run([copy()], { only: 'large deposits', store: db.url })
  expect(data.races).toMatchObject([{ ok: false }])
  expect(await count()).toBe(1)
})
