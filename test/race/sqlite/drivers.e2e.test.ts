/**
 * Tests five well-known races and their repaired versions with each SQLite driver, in a temporary project.
 * The node:sqlite cases run under Node versions that include that module.
 */
import { spawnSync } from 'node:child_process'
import { copyFileSync, existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { beforeAll, describe, expect, it } from 'vitest'
import type { RaceReport } from '../../../src/race/index.ts'
import { tempFolder } from '../../support/files.ts'
import { INSTALL_MS, nodeBinary } from '../../support/node-binary.ts'

const root = fileURLToPath(new URL('../../..', import.meta.url))
const { DATABASE_URL: _, ...environment } = process.env
const drivers = process.env.HOLDFAST_TEST_DRIVERS
const here = process.versions.node.split('.')[0] as string

/** One hook searches all races of the file, which takes minutes on a busy machine. */
const SEARCH_MS = 600_000

interface Driver {
  readonly name: string
  readonly node: string
  /** The folder whose node_modules contains the driver. */
  readonly packages?: string
  readonly exported: string
  /** A regular expression that selects races by name. */
  readonly only: string
  /** Additional command-line arguments. */
  readonly args?: readonly string[]
}

const all: readonly Driver[] = [
  { name: 'libsql', node: here, packages: root, exported: 'default', only: '' },
  ...(drivers
    ? [{ name: 'better-sqlite3', node: here, packages: drivers, exported: 'default', only: '^[^:]*$' }]
    : []),
  { name: 'node:sqlite', node: '22', exported: 'DatabaseSync', only: '^[^:]*$' },
  {
    name: 'node:sqlite',
    node: '24',
    exported: 'DatabaseSync',
    only: '^lost update',
    args: ['--store', 'sqlite:scratch.db'],
  },
]

function explore({ name, node, packages, exported, only, args = [] }: Driver, races = 'five'): RaceReport[] {
  using folder = tempFolder('race-drivers')
  mkdirSync(folder.file('node_modules'))
  symlinkSync(root, folder.file('node_modules/holdfast'))
  if (packages !== undefined)
    symlinkSync(join(packages, 'node_modules', name), folder.file(`node_modules/${name}`))
  writeFileSync(folder.file('package.json'), '{ "type": "module" }\n')
  writeFileSync(folder.file('driver.mjs'), `export { ${exported} as Database } from '${name}'\n`)
  // One driver uses a .ts file, to check that the threads can load TypeScript.
  const file = name === 'libsql' ? `${races}.race.ts` : `${races}.race.mjs`
  if (file.endsWith('.ts')) symlinkSync(join(root, 'node_modules/tsx'), folder.file('node_modules/tsx'))
  copyFileSync(new URL(`${races}.race.mjs`, import.meta.url), folder.file(file))
  const { stdout, stderr } = spawnSync(
    nodeBinary(node),
    [join(root, 'dist/cli/main.js'), 'race', file, '--json', '--no-remedies', ...args],
    { cwd: folder.path, encoding: 'utf8', env: { ...environment, RACE_ONLY: only, NODE_NO_WARNINGS: '1' } },
  )
  expect(stderr).toBe('')
  expect(existsSync(folder.file(args.includes('--store') ? 'scratch.db' : 'bank.db'))).toBe(true)
  return JSON.parse(stdout).races
}

describe.each(all)('$name on Node $node', (driver) => {
  let reports: readonly RaceReport[] = []
  beforeAll(() => {
    reports = explore(driver)
  }, INSTALL_MS + SEARCH_MS)

  it('finds and classifies each race within 50 schedules', () => {
    const broken = reports.filter(({ name }) => !name.includes(','))
    expect(broken.map(({ finding }) => finding?.anomaly)).toEqual(
      broken.map(({ name }) => name.replace('holdfast: ', '')),
    )
    for (const { coverage } of broken) expect(coverage.schedules).toBeLessThanOrEqual(50)
    expect(broken.length).toBeGreaterThan(0)
  })

  it('finds no race in the repaired versions', () => {
    const repaired = reports.filter(({ name }) => name.includes(','))
    expect(repaired.length).toBeGreaterThanOrEqual(reports.length / 2)
    for (const { name, finding, coverage } of repaired) {
      expect(finding?.explanation, name).toBeUndefined()
      // With two transactions per task, there are too many schedules to run them all.
      if (!name.includes('updateVersioned')) expect(coverage.exhaustive, name).toBe(true)
      expect(coverage.outcomes, name).toBeGreaterThan(name.startsWith('deadlock') ? 0 : 1)
    }
  })
})

it.each(all.map((driver) => ({ ...driver, args: driver.args ? ['--workers', '2'] : [] })))(
  'distinguishes generated ids from other numbers, whatever the column names: $name on Node $node $args',
  (driver) => {
    const reports = explore(driver, 'ids')
    expect(reports).toHaveLength(13)
    for (const { name, ok, finding, coverage } of reports) {
      if (name.startsWith('race')) expect(finding?.preemptions, name).toBeGreaterThan(0)
      else expect([finding?.difference, ok, coverage.exhaustive], name).toEqual([undefined, true, true])
    }
  },
  INSTALL_MS + SEARCH_MS,
)
