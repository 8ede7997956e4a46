/** Checks that the lists in the reference pages match the code. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { postgres } from '#support/store-engines'
import { failpointNames } from '../../../src/core/diagnostics/failpoint-names.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { printMigrations } from '../../../src/store/migrations/print-migrations.ts'
import { readBlocks } from './blocks.ts'
import { EXCERPTS } from './excerpts.ts'

const root = fileURLToPath(new URL('../../..', import.meta.url))
const page = (name: string): string => readFileSync(join(root, 'docs', name), 'utf8')

const sourceFiles = ['src', 'devtools/src'].flatMap((name) => {
  const folder = join(root, name)
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts'))
    .map((file) => join(folder, file))
})

const never = (): never => {
  throw new Error('does not connect')
}
const tables = [
  ...new Set(
    printMigrations(postgres({ connect: never }), migrations)
      .split('\n')
      .flatMap(
        (statement) => /create table (?:if not exists )?(?:"public"\.)?"(\w+)"/.exec(statement)?.[1] ?? [],
      ),
  ),
]

it('errors.md lists each error code once, including codes outside the error table', () => {
  const codes = sourceFiles
    .flatMap((file) => [
      ...readFileSync(file, 'utf8').matchAll(/readonly code = '(\w+)'|new CliError\(\s*'(\w+)'/g),
    ])
    .map(([, ours, cli]) => (ours ?? cli) as string)
  expect(codes.length).toBeGreaterThan(20)
  const listed = [...page('failures/errors.md').matchAll(/^\| `([A-Z_]+)` \|/gm)].map(([, code]) => code)
  expect(listed).toEqual([...new Set(listed)])
  expect(listed).toEqual(expect.arrayContaining([...new Set(codes)]))
})

it('failpointNames lists each failpoint exactly once', () => {
  const sources = sourceFiles
    .filter((file) => !file.endsWith('core/diagnostics/failpoint.ts'))
    .map((file) => readFileSync(file, 'utf8'))
  const places = /\b(?:failpoint|branchFailpoint)\((?:[^()']*, )?'([^']+)'/g
  const names = sources.flatMap((text) => [...text.matchAll(places)].map(([, name]) => name as string))
  expect(names.length).toBeGreaterThan(40)
  expect([...failpointNames].sort()).toEqual([...new Set(names)].sort())
})

it.each(['reference/tables.md', 'production/uninstall.md'])('%s names every table', (name) => {
  const text = page(name).replace(/drop (function|sequence) [^;]*;/g, '') // sql.db.test.ts checks these
  const named = new Set(text.match(/\bholdfast_[a-z_]*[a-z]\b/g))
  const onlyOnSqlite = 'holdfast_replica_epoch'
  expect([...named].filter((n) => !n.endsWith('_seq')).sort()).toEqual([...tables, onlyOnSqlite].sort())
})

it('race.md lists all fields and options of a race', () => {
  const source = readFileSync(join(root, 'devtools/src/race/race.ts'), 'utf8')
  const lists = source.matchAll(/v\.object\(\{.*?\} satisfies/gs)
  const allowed = [...lists].map(([list]) => [...list.matchAll(/^ +(\w+): v\./gm)].map(([, name]) => name))
  expect(allowed).toHaveLength(2)
  const [options = ''] = page('../devtools/docs/race.md').split('## Running it')
  const listed = [...options.matchAll(/^\| `(\w+)` \|/gm)].map(([, name]) => name)
  expect(listed.sort()).toEqual(allowed.flat().sort())
})

it('README.md states the correct number of tables', () => {
  expect(readFileSync(join(root, 'README.md'), 'utf8')).toContain(` ${tables.length} tables`)
})

// scripts/check-docs.mjs checks that each link still finds its test.
it('guarantees.md links each promise to a test', () => {
  const promises = page('get-started/guarantees.md')
    .replace(/^## Durability.*?(?=^## )|^\*\*Not guaranteed:.*?\n\n/gms, '')
    .match(/^- (?!\*Limit).*(\n {2}.*)*/gm)
  expect(promises?.filter((promise) => !/\[test\]\(\S+#:~:text=/.test(promise))).toEqual([])
})

/** The tests of these pages find the programs by the text before them, or by what they import. */
const RUN_WITHOUT_FILE_NAMES = [
  'essentials/jobs',
  'essentials/transactions',
  'get-started/first-outbox',
  'get-started/order-event-saga',
  'locks-and-ids/locks',
  'services/replicas',
  'services/two-phase-tutorial',
  'testing/first-race',
]

it('each complete program of the manual has a file name for followGuide, or is in excerpts.ts', () => {
  const unrun = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' })
    .flatMap((file) => /^(?!design|contributing|scaling)(.+\/.+)\.md$/.exec(file)?.[1] ?? [])
    .filter((name) => !RUN_WITHOUT_FILE_NAMES.includes(name))
    .flatMap((name) => readBlocks(page(`${name}.md`)).map((block) => ({ name, ...block })))
    .filter(({ info, text }) => /^[jt]s$/.test(info) && !/^\/\/ [\w.-]+\.\w+\n/.test(text))
    .filter(({ name, text }) => !EXCERPTS.some((one) => one.page === name && text.includes(one.block)))
  expect(unrun).toEqual([])
})
