/**
 * `node scripts/slow-tests.mjs COMMIT` prints the slow test files of the folders that have changed since the
 * current branch left COMMIT, including uncommitted changes. `.ci/run --since COMMIT` runs them.
 *
 * It selects by path, because the import graph misses the programs that tests start as child processes.
 */
import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'

const HOLDFAST = 'test'
const DEVTOOLS = 'devtools/test'
const LIBRARY_TESTS = readdirSync(HOLDFAST)
  .filter((name) => name !== 'system')
  .map((name) => `${HOLDFAST}/${name}`)

/** A top folder of a package selects the test folder of the same name. These paths select other tests too. */
const RELATED_TESTS = [
  [/^src\/(core|store|primitives|api)\//, ...LIBRARY_TESTS, 'test/system/idle'],
  [/^src\/(messaging|work|admin|migrations)\//, 'test/system/idle'],
  [/^src\/(messaging|work|integrations\/libraries)\//, `${HOLDFAST}/api`],
  [/^src\/api\/|^clients\/python\/src\/|^CHANGELOG\.md$/, 'test/system/upgrade/documentation'],
  [/^src\/(core\/time|primitives|messaging|work|cli\/serve)\//, 'test/system/leaks'],
  [/^src\/(store|api\/adapter)\//, `${DEVTOOLS}/race`],
  [/^src\/migrations\//, `${HOLDFAST}/store`],
  [/^src\/admin\//, `${HOLDFAST}/studio`, 'test/system/docs/troubleshooting'],
  [/^src\/shards\//, 'test/shards', 'test/system/docs/across-shards'],
  [/^src\/(participant|cli\/serve|integrations\/thrift-server)\//, 'test/system/python'],
  [/^devtools\/(src|example)\//, `${DEVTOOLS}/cli`, 'test/system/python/hunt'],
  [/^devtools\/src\/(sql|postgres)\//, DEVTOOLS],
  [/^clients\/python\//, 'test/system/python'],
  [
    /^docs\/(?!contributing|design|images)[\w-]+\//,
    'test/system/docs',
    'test/system/python/guides',
    `${HOLDFAST}/messaging/broker/kafka/guide`,
  ],
  [/^docs\/scaling\/|^src\/cli\/import\//, `${HOLDFAST}/messaging/broker/kafka/growth`],
  [/^examples\//, 'test/system/examples'],
  [/^examples\/food-delivery\//, 'test/system/demo'],
  [/^scripts\/(build|prepack)|package\.json$|^\.npmrc$|^docs\/get-started\/install/, 'test/system/package'],
  [/^test\/(support|contracts)\/|^vitest\.config\.ts$|^package-lock\.json$/, DEVTOOLS, HOLDFAST],
]

const git = (...args) => execFileSync('git', args, { encoding: 'utf8' }).split('\n').filter(Boolean)

function testFoldersOf(path) {
  const own = /^(?:devtools\/)?(?:src|test(?:\/system)?)\/(?:[^/]+\/)?/
    .exec(path)?.[0]
    .replace('src/', 'test/')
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
