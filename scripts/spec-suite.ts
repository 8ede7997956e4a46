/**
 * Runs PostgreSQL's own isolation specs and compares the output byte for byte.
 *
 * Usage: `npm run spec-suite -- [--folder FOLDER] [NAME...]`. FOLDER has the layout of src/test/isolation in
 * PostgreSQL 15.
 *
 * Uses Debian's PostgreSQL 15 if it is installed. Other versions print different messages for some specs.
 * Outputs that differ are saved in .cache/spec-suite. Exits with 1 if fewer than HOLDFAST_SPEC_MIN specs
 * match (default 114).
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import pg from 'pg'
import { runSpecFile } from '../src/cli/race/run-spec.ts'
import { startPostgres } from '../test/support/postgres-server.ts'

const DEBIAN_15 = '/usr/lib/postgresql/15/bin'
const DATABASE = 'isolation_regression'
/** The settings that PostgreSQL's regression test driver applies to its database. */
const DATABASE_SETTINGS = {
  lc_messages: 'C',
  lc_monetary: 'C',
  lc_numeric: 'C',
  lc_time: 'C',
  bytea_output: 'hex',
  timezone_abbreviations: 'Default',
}

const shared = fileURLToPath(new URL('../../shared/histories/postgres-isolation/pg15', import.meta.url))
const { values, positionals } = parseArgs({ options: { folder: { type: 'string' } }, allowPositionals: true })
const folder = values.folder ?? shared
const actual = fileURLToPath(new URL('../.cache/spec-suite', import.meta.url))

if (!existsSync(folder)) {
  console.log(`missing: there is no folder ${folder}`)
  process.exit(1)
}
mkdirSync(actual, { recursive: true })
const server = await startPostgres({}, existsSync(DEBIAN_15) ? DEBIAN_15 : undefined)
process.once('exit', server.killSync)
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))

const url = new URL(server.url)
const version = await createDatabase()
url.pathname = `/${DATABASE}`

const names = positionals.length > 0 ? positionals : inOrder()
const began = performance.now()
const totals = { permutations: 0, waits: 0 }
const mismatches: string[] = []
for (const name of names) {
  const output = await outputOf(name)
  if (expectedOf(name).includes(output)) continue
  mismatches.push(name)
  writeFileSync(join(actual, `${name}.out`), output)
  console.log(`  DIFFERS ${name}`)
}
const matched = names.length - mismatches.length
const seconds = ((performance.now() - began) / 1000).toFixed(1)
console.log(
  `${matched}/${names.length} specs print the expected bytes on PostgreSQL ${version}, ` +
    `${totals.permutations} permutations, ${totals.waits} waits, ${seconds} s`,
)
if (mismatches.length > 0)
  console.log(`the outputs that differ are in .cache/spec-suite: ${mismatches.join(', ')}`)
await server.stop()
process.exit(matched >= Math.min(names.length, Number(process.env.HOLDFAST_SPEC_MIN ?? 114)) ? 0 : 1)

async function createDatabase(): Promise<string> {
  const admin = new pg.Client({ connectionString: url.href })
  await admin.connect()
  await admin.query(`create database ${DATABASE} template template0`)
  for (const [name, value] of Object.entries(DATABASE_SETTINGS)) {
    await admin.query(`alter database ${DATABASE} set ${name} to '${value}'`)
  }
  const { rows } = await admin.query('show server_version')
  await admin.end()
  return rows[0].server_version
}

/** Returns the specs in the order of `isolation_schedule`, followed by the specs that it does not list. */
function inOrder(): string[] {
  const all = readdirSync(join(folder, 'specs')).map((file) => file.replace(/\.spec$/, ''))
  const schedule = [...readFileSync(join(folder, 'isolation_schedule'), 'utf8').matchAll(/^test: (\S+)/gm)]
  return [...new Set([...schedule.map(([, name]) => name as string), ...all])].filter((name) =>
    all.includes(name),
  )
}

async function outputOf(name: string): Promise<string> {
  let output = ''
  const write = (text: string) => {
    output += text
  }
  try {
    const run = await runSpecFile({
      file: join(folder, 'specs', `${name}.spec`),
      client: (options) => new pg.Client({ connectionString: url.href, ...options }),
      env: {},
      out: write,
      err: write,
    })
    totals.permutations += run.permutations
    totals.waits += run.waits
  } catch (error) {
    write(`${(error as Error).message}\n`)
  }
  return output
}

/** Returns all expected outputs of a spec. As in PostgreSQL's test suite, matching any of them is enough. */
function expectedOf(name: string): string[] {
  return ['', '_1', '_2', '_3']
    .map((variant) => join(folder, 'expected', `${name}${variant}.out`))
    .filter((path) => existsSync(path))
    .map((path) => readFileSync(path, 'utf8'))
}
