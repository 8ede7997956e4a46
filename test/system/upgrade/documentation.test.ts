/**
 * Runs the previous release's own tests of its README and tutorials. They run in a copy of its commit, whose
 * pages have had the changelog's upgrade steps, and whose packages are those of this checkout.
 * @module-tag slow
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { beforeAll, expect, inject, it, type TestContext } from 'vitest'
import type { JsonTestResults } from 'vitest/node'
import { root } from '#support/checkout'
import { CACHE, extractRelease, PREVIOUS, usersEnv } from './previous-release.ts'
import { upgraded } from './upgrade-steps.ts'

const copy = join(CACHE, 'documentation')
const inCopy = (path: string): string => join(copy, path)

/** What the tutorials install. The release's own list also has its linters, which are slow to install. */
const PYTHON_PACKAGES =
  'alembic asyncpg django fastapi gunicorn psycopg[binary] sqlalchemy[asyncio] thriftpy2 uvicorn'

const OMITTED = new RegExp(
  [
    'works off a backlog', // follows no page
    'installs the Python package from the same Git URL', // would install the copy
    "(?<!checkout'?) prints the output that it shows", // of these guides, only `checkout` is a tutorial
  ].join('|'),
)

/** The old tests had the machine to themselves, but here they share it with the other tests of the upgrade. */
const OLD_TEST_MS = 1_200_000

beforeAll(() => {
  mkdirSync(copy, { recursive: true })
  // .cache has the virtual environment of Python.
  for (const name of readdirSync(copy)) if (name !== '.cache') rmSync(inCopy(name), { recursive: true })
  extractRelease(PREVIOUS.commit, copy)
  applyUpgradeSteps()
  linkNewPackages()
  packNewPackages()
  writeFileSync(inCopy('clients/python/requirements-test.txt'), PYTHON_PACKAGES.replaceAll(' ', '\n'))
})

it.concurrent.for(Object.entries(PREVIOUS.documentationTests))(
  "passes the previous release's tests of its pages in the project %s",
  { timeout: 2 * OLD_TEST_MS },
  async ([project, files], context) => {
    expect(files).not.toEqual([])
    const { code, output, report } = await runOldTests(project, files, context)
    expect(code, output).toBe(0)
    const { testResults }: JsonTestResults = JSON.parse(readFileSync(report, 'utf8'))
    expect(testResults.map(({ name }) => relative(copy, name)).sort()).toEqual([...files].sort())
    for (const { assertionResults } of testResults) {
      const wanted = assertionResults.filter(({ title }) => !OMITTED.test(title))
      expect([...new Set(wanted.map(({ status }) => status))]).toEqual(['passed'])
    }
  },
)

function applyUpgradeSteps(): void {
  // The test of the microservices tutorial compares the page's programs with that example.
  const inFolders = ['docs/tutorial', 'examples/microservices'].flatMap((folder) =>
    readdirSync(inCopy(folder)).map((name) => `${folder}/${name}`),
  )
  for (const path of ['README.md', 'clients/python/README.md', ...inFolders].map(inCopy))
    writeFileSync(path, upgraded(readFileSync(path, 'utf8')))
}

/** The copy is never built, so a program that it starts can only find the new packages. */
function linkNewPackages(): void {
  mkdirSync(inCopy('node_modules'))
  for (const name of readdirSync(join(root, 'node_modules'))) {
    if (/^\.(vite|cache)/.test(name)) continue // caches of the run that is in progress
    const target =
      name === 'holdfast-test-support' ? inCopy('test/support') : join(root, 'node_modules', name)
    symlinkSync(target, inCopy(`node_modules/${name}`))
  }
  symlinkSync(join(root, 'dist'), inCopy('dist'))
  rmSync(inCopy('clients/python/src'), { recursive: true })
  symlinkSync(join(root, 'clients/python/src'), inCopy('clients/python/src'))
}

/**
 * The README would install the copy from Git, and pack it. It gets this checkout's tarballs instead, under the names that
 * it installs. The step `readme` tests the installation from Git.
 */
function packNewPackages(): void {
  const folder = inCopy('tarballs')
  mkdirSync(folder)
  const options = { cwd: root, env: usersEnv(), stdio: 'pipe' } as const
  execFileSync('npm', ['pack', '--pack-destination', folder, '.', './devtools'], options)
  for (const name of readdirSync(folder))
    renameSync(join(folder, name), join(folder, name.replace(/\d.*(?=\.tgz$)/, PREVIOUS.version)))
  let readme = readFileSync(inCopy('README.md'), 'utf8')
  for (const [command, replacement] of [
    [/git\+file:\/\/\$HOLDFAST/, `$HOLDFAST/holdfast-${PREVIOUS.version}.tgz`],
    [/(?<=^```sh locate\n)/m, `cp "${folder}"/*.tgz .\n`],
    [/(?<=^```sh pack\n).*/m, 'true'],
  ] as const) {
    expect(readme).toMatch(command)
    readme = readme.replace(command, () => replacement)
  }
  writeFileSync(inCopy('README.md'), readme)
  // The README's test commits the files of its repository, which would otherwise be this checkout.
  execFileSync('git', ['init', '--quiet'], { ...options, cwd: copy })
  writeFileSync(inCopy('.git/info/exclude'), '/*\n!/README.md\n')
}

async function runOldTests(project: string, files: readonly string[], { onTestFinished }: TestContext) {
  const report = inCopy(`${project}.json`)
  const args = [
    ...['node_modules/vitest/vitest.mjs', 'run', `--project=${project}`, ...files],
    ...[`--testNamePattern=^(?!.*(${OMITTED.source}))`, '--reporter=minimal', '--reporter=json'],
    `--testTimeout=${OLD_TEST_MS}`,
    `--outputFile.json=${report}`,
  ]
  const env = { ...usersEnv(), HOLDFAST_TEST_POSTGRES_URL: inject('postgresUrl') }
  const child = spawn(process.execPath, args, { cwd: copy, env, stdio: ['ignore', 'pipe', 'pipe'] })
  onTestFinished(() => void child.kill())
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += String(text)))
  const [code] = await once(child, 'close')
  return { code, output, report }
}
