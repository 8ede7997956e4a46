/**
 * `node scripts/slow-tests.mjs COMMIT` prints the slow test files of the folders that have changed since the
 * current branch left COMMIT, including uncommitted changes. `.ci/run --since COMMIT` runs them.
 *
 * It selects by path, because the import graph misses the programs that tests start as child processes.
 */
import { execFileSync } from 'node:child_process'

const HOLDFAST = 'packages/holdfast/test'
const DEVTOOLS = 'packages/devtools/test'

/** A top folder of a package selects the test folder of the same name. These paths select other tests too. */
const RELATED_TESTS = [
  [/^packages\/holdfast\/src\/(core|store|primitives|api)\//, HOLDFAST, 'test/idle', 'test/shards'],
  [/^packages\/holdfast\/src\/(messaging|work|admin|migrations)\//, 'test/idle'],
  [/^packages\/holdfast\/src\/(core\/time|primitives|messaging|work|cli\/serve)\//, 'test/leaks'],
  [/^packages\/holdfast\/src\/(store|api\/adapter)\//, `${DEVTOOLS}/race`],
  [/^packages\/holdfast\/src\/migrations\//, `${HOLDFAST}/store`],
  [/^packages\/holdfast\/src\/admin\//, `${HOLDFAST}/studio`, 'test/docs/troubleshooting'],
  [/^packages\/holdfast\/src\/shards\//, 'test/shards', 'test/docs/across-shards'],
  [/^packages\/holdfast\/src\/(participant|cli\/serve|integrations\/thrift-server)\//, 'test/python'],
  [/^packages\/devtools\/(src|example)\//, `${DEVTOOLS}/cli`, 'test/python/hunt'],
  [/^packages\/devtools\/src\/(sql|postgres)\//, DEVTOOLS],
  [/^clients\/python\//, 'test/python'],
  [
    /^docs\/(how-to|tutorial|reference)\//,
    'test/docs',
    'test/python/guides',
    `${HOLDFAST}/messaging/broker/kafka/guide`,
  ],
  [
    /^docs\/how-to\/scaling\/|^packages\/holdfast\/src\/cli\/import\//,
    `${HOLDFAST}/messaging/broker/kafka/growth`,
  ],
  [/^examples\//, 'test/examples'],
  [/^examples\/food-delivery\//, 'test/demo'],
  [/^scripts\/(build|prepack)|package\.json$/, 'test/package'],
  [/^test\/(support|contracts)\/|^vitest\.config\.ts$|^package-lock\.json$/, 'packages', 'test'],
]

const git = (...args) => execFileSync('git', args, { encoding: 'utf8' }).split('\n').filter(Boolean)

function testFoldersOf(path) {
  const own = /^(?:packages\/\w+\/(?:src|test)|test)\/(?:[^/]+\/)?/.exec(path)?.[0].replace('/src/', '/test/')
  const related = RELATED_TESTS.flatMap(([pattern, ...folders]) => (pattern.test(path) ? folders : []))
  return own === undefined ? related : [own, ...related]
}

const changed = [
  ...git('diff', '--name-only', '--no-renames', '--merge-base', process.argv[2]),
  ...git('ls-files', '--others', '--exclude-standard'),
]
const folders = changed.flatMap(testFoldersOf)
for (const file of git('grep', '--untracked', '-l', '@module-tag slow', '--', '*.test.ts'))
  if (folders.some((folder) => file.startsWith(folder))) console.log(file)
