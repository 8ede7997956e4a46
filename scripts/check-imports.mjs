/**
 * Enforces the import rule in docs/architecture.md. Also reports code outside src/cli that writes to the
 * console, reads the environment, exits the process or imports a driver.
 */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { filesUnder, root } from './tool.mjs'

const contracts = ['store', 'broker', 'core']
const base = ['lease', 'effects', 'fence', 'worker', ...contracts]
const pure = ['causality', 'history', 'id']
const capabilities = ['participant', 'version', 'outbox', 'inbox', 'saga', 'two-phase', 'lock', 'replica']
/** Maps each part of src to the other parts that it may import. Permissions are not transitive. */
const MAY_IMPORT = {
  core: [],
  causality: ['core'],
  history: ['core'],
  id: ['lease', 'worker', 'store', 'core'], // a counter or an instance number may come from a store
  store: ['core'],
  worker: ['core'],
  broker: ['core'],
  dialect: ['store', 'core'],
  'broker-kind': ['broker', 'core'],
  'store-queue': ['fence', 'worker', ...contracts], // a broker that keeps its messages in a store
  lease: ['worker', ...contracts],
  effects: contracts,
  fence: contracts,
  thrift: ['core'], // the wire format
  participant: ['thrift', ...base],
  version: base,
  outbox: base,
  inbox: ['outbox', ...base],
  'two-phase': ['inbox', 'outbox', ...base],
  saga: ['two-phase', 'participant', 'inbox', 'outbox', ...base],
  lock: base,
  replica: ['causality', 'version', 'inbox', 'outbox', ...base], // sends changes through outbox and inbox
  metrics: ['worker', 'store', 'core'],
  opentelemetry: ['metrics', 'store', 'core'],
  tables: [...capabilities, ...pure, ...base, 'store-queue'],
  managed: ['tables', 'inbox', 'outbox', 'store-queue', ...base], // an outbox with its relay and consumers
  operations: [...capabilities, ...base, 'store-queue'],
  server: ['operations', 'thrift', ...capabilities, ...pure, ...base],
  nestjs: ['managed', 'inbox', ...base],
  race: ['history', 'store', 'core'],
  studio: ['operations', 'store', 'core'],
  hunt: ['race', 'history', 'core'],
  testing: [...capabilities, ...pure, ...base, 'dialect', 'broker-kind', 'store-queue', 'race', 'index'],
  index: [...capabilities, ...pure, ...base, 'race', 'managed'],
  cli: 'everything but testing',
}

/** Exceptions for single files. Do not re-export these files from an index, which would create a cycle. */
const FILE_MAY_IMPORT = {
  'src/worker/run-partitions.ts': ['lease', 'store'], // leases partitions while a worker runs
}

function partOf(path) {
  const [first, second] = path.replace(/^src\//, '').split('/')
  if (first === 'index.ts') return 'index'
  if (first === 'store' && ['sqlite', 'postgres', 'mysql'].includes(second)) return 'dialect'
  if (first === 'broker' && second === 'store-queue') return 'store-queue'
  if (first === 'broker' && ['nats', 'rabbitmq', 'kafka', 'redis'].includes(second)) return 'broker-kind'
  return first
}

/**
 * Returns the folder that a file belongs to. Imports within that folder are always allowed. Each dialect and
 * each broker counts as a separate folder.
 */
function unitOf(path) {
  return ['dialect', 'broker-kind'].includes(partOf(path))
    ? posix.dirname(path).split('/').slice(0, 3).join('/')
    : partOf(path)
}

const IMPORT =
  /^[ \t]*(?:import|export)\s+(?:[\w$*{},\s]+?\sfrom\s+)?['"]([^'"\n]+)['"]|\bimport\(\s*['"]([^'"\n]+)['"]/gm
const ONLY_CLI = [
  [/\bconsole\s*\./g, 'only src/cli may use the console; use the injected log', ['src/core/log.ts']],
  [
    /\bprocess\s*\.\s*(?:env|exit|argv)\b/g,
    'only src/cli may use process.env, process.exit and process.argv',
  ],
]

/**
 * Background work must use the timers and back-off of src/worker, so that it all starts, retries and stops in
 * the same way. The files in TIMING_FILES are exempt, because they only retry or time out a single call.
 */
const TIMING = /\b(?:setTimeout|setInterval|backoffMs)\b|\bnode:timers\b/g
const TIMING_FOLDERS = ['core', 'worker', 'race', 'hunt', 'testing']
const TIMING_FILES = {
  'src/store/run-transaction.ts': 'retries one transaction',
  'src/store/deadline.ts': 'limits one transaction',
  'src/store/sqlite/sqlite-join.ts': 'waits for the end of one transaction',
  'src/store/listener.ts': 'reopens the connection for notifications',
  'src/store/postgres/postgres-urgent.ts': 'retries one connection, for which statements wait',
  'src/version/merge.ts': 'retries one update',
  'src/lock/acquire.ts': 'retries one acquire',
  'src/lock/withdraw.ts': 'retries one withdrawal',
  'src/lock/renewal.ts': 'renews one lock, which often lives for milliseconds',
  'src/saga/active-calls.ts': 'ends one sleep of a saga',
  'src/saga/single-attempt.ts': 'limits one attempt',
  'src/saga/calls/transaction.ts': 'retries one call',
  'src/saga/execute.ts': 'limits the code of one aborted saga',
  'src/saga/journal.ts': 'retries one batch of calls, for which their sagas wait',
  'src/saga/late-attempts.ts': 'forgets one abandoned attempt',
  'src/saga/retry-policy.ts': 'retries one call',
  'src/saga/saga-run.ts': 'parks one saga',
  'src/saga/cancellation.ts': 'cancels one saga at its deadline',
  'src/saga/start.ts': 'retries one start',
  'src/two-phase/two-phase.ts': 'retries one two-phase transaction',
  'src/two-phase/coordinator.ts': 'retries one decision',
}

/** Entry points of child processes. Like src/cli, they may use the console and `process`. */
const PROGRAMS = ['src/hunt/agent/main.ts']

/** Replaces comments with spaces, which preserves positions. May also blank a string that contains `//`. */
function withoutComments(text) {
  return text.replace(/\/\*[\s\S]*?\*\/|(?<![:'"`\\])\/\/[^\n]*/g, (comment) =>
    comment.replace(/[^\n]/g, ' '),
  )
}

// biome-ignore lint/complexity/noExcessiveCognitiveComplexity: temporary, until the layer rules are rewritten
function importViolation(path, specifier) {
  const from = partOf(path)
  if (!specifier.startsWith('.')) {
    if (specifier.startsWith('node:') || from === 'cli') return undefined
    if (specifier === 'croner' && path === 'src/saga/recurring.ts') return undefined // a regular dependency
    // This import is for types only. check-exports.mjs verifies that the entry point loads without it.
    if (specifier === '@opentelemetry/api' && from === 'opentelemetry') return undefined
    if (from === 'nestjs' && specifier.startsWith('@nestjs/')) return undefined // for dependency injection
    if (specifier === 'valibot') return undefined // declares options
    return 'only src/cli may import this package; the application must pass its driver in'
  }
  const target = posix.join(posix.dirname(path), specifier)
  if (!target.startsWith('src/')) return 'the imported file is outside src'
  const to = partOf(target)
  if (to === 'testing' && from !== 'testing') return 'nothing in src imports testing'
  if (from === 'testing' && to !== 'testing' && to !== 'core' && posix.basename(target) !== 'index.ts') {
    return 'testing imports public indexes only'
  }
  if (from === 'cli') return undefined
  if (from === to) {
    return unitOf(path) === unitOf(target) ? undefined : `${unitOf(path)} must not import ${unitOf(target)}`
  }
  if (FILE_MAY_IMPORT[path]?.includes(to)) return undefined
  const allowed = MAY_IMPORT[from]
  if (allowed === undefined) return `add src/${from} to MAY_IMPORT in scripts/check-imports.mjs`
  return allowed.includes(to) ? undefined : `${from} must not import ${to}`
}

// The browser app is bundled, and its own tsconfig.json keeps server code out of it.
const files = filesUnder('src', '.ts').filter((path) => !path.startsWith('src/studio/app/'))

const offenders = files.flatMap((path) => {
  const text = withoutComments(readFileSync(join(root, path), 'utf8'))
  const at = (index) => `${path}:${text.slice(0, index).split('\n').length}`
  const imports = [...text.matchAll(IMPORT)].flatMap((match) => {
    const specifier = match[1] ?? match[2]
    const reason = importViolation(path, specifier)
    const index = match.index + match[0].indexOf(specifier)
    return reason === undefined ? [] : [`${at(index)}  '${specifier}': ${reason}`]
  })
  if (partOf(path) === 'cli') return imports
  const mayTime = TIMING_FOLDERS.includes(path.split('/')[1]) || TIMING_FILES[path] !== undefined
  const timers = mayTime ? [] : [...text.matchAll(TIMING)]
  return [
    ...imports,
    ...timers.map(({ index }) => `${at(index)}  timers and back-off belong to src/worker`),
    ...(PROGRAMS.includes(path) ? [] : ONLY_CLI).flatMap(([pattern, reason, exceptions = []]) =>
      exceptions.includes(path)
        ? []
        : [...text.matchAll(pattern)].map(({ index }) => `${at(index)}  ${reason}`),
    ),
  ]
})

for (const offender of offenders) console.error(offender)
process.exit(offenders.length > 0 ? 1 : 0)
