import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { defaultExclude, defineConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'

/** In tests, each entry point of package.json resolves to its source file. */
const { exports } = JSON.parse(readFileSync(new URL('./package.json', import.meta.url), 'utf8')) as {
  exports: Record<string, { default?: string }>
}
const alias = Object.entries(exports).flatMap(([entry, { default: built }]) => {
  if (built === undefined) return []
  const source = built.replace('./dist/', './src/').replace(/\.js$/, '.ts')
  return {
    find: new RegExp(`^holdfast${entry.slice(1)}$`),
    replacement: fileURLToPath(new URL(source, import.meta.url)),
  }
})

// Drizzle imports better-sqlite3. libsql has the same interface and installs without a compiler.
const withLibsql = [...alias, { find: 'better-sqlite3', replacement: 'libsql' }]

// These limits only stop tests that hang. They are generous, so that tests also pass on a busy machine.
const shared = {
  testTimeout: 240_000,
  hookTimeout: 240_000,
  expect: { poll: { timeout: 120_000, interval: 10 } },
  retry: 0,
  pool: 'forks',
} as const

/** Starts fault and e2e tests first. They take longest, and would otherwise run alone at the end. */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const isLong = ({ moduleId }: TestSpecification): boolean => /\.(fault|e2e)\.test\.ts$/.test(moduleId)
    const sorted = await super.sort(files)
    return [...sorted.filter(isLong), ...sorted.filter((file) => !isLong(file))]
  }
}

/** The tests with databases, brokers and processes. */
export const systems = {
  resolve: { alias: withLibsql },
  test: {
    ...shared,
    name: 'systems',
    server: { deps: { inline: ['drizzle-orm'] } },
    include: ['test/**/*.{db,fault,e2e}.test.ts'],
    exclude: [...defaultExclude, 'test/python/**', 'test/kafka/**'],
    globalSetup: 'test/support/global-setup.ts',
  },
}

const unit = {
  resolve: { alias },
  // Tests of pure code can share loaded modules. Loading them again took a third of the processor time.
  test: { ...shared, name: 'unit', include: ['test/**/*.unit.test.ts'], isolate: false },
}

/** `npm test` uses the mode `quick`, and `npm run test:long` uses `long`. Without a mode, both sets run. */
function projectsOf(mode: string) {
  const only = (pattern: string) => ({ ...systems, test: { ...systems.test, include: [pattern] } })
  if (mode === 'quick') return [unit, only('test/**/*.db.test.ts')]
  if (mode === 'long') return [only('test/**/*.{fault,e2e}.test.ts')]
  return [unit, systems]
}

export default defineConfig(({ mode }) => ({
  test: {
    // CI has two cores. A third worker helps, because many tests wait for leases or for processes to start.
    maxWorkers: 3,
    // Holdfast writes warnings to the console by default, and most tests cause some.
    silent: 'passed-only',
    sequence: { sequencer: LongestFirst },
    projects: projectsOf(mode),
  },
}))
