/**
 * Keeps imports pointing one way. Prints each import that does not, and what only the command line may do: write to
 * the console, read the environment, end the process, import a driver.
 */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { filesUnder, root } from './tool.mjs'

/** Part of src → the parts that it may import. A part imports itself freely; the table lists what is reached, whole. */
const contracts = ['store', 'broker', 'core']
const base = ['lease', 'effects', 'fence', 'worker', ...contracts]
const pure = ['causality', 'history', 'id']
const capabilities = ['participant', 'version', 'outbox', 'inbox', 'saga', 'two-phase', 'lock', 'replica']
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
  'store-queue': ['fence', 'worker', ...contracts], // a broker made of a store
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
  replica: ['causality', 'version', 'inbox', 'outbox', ...base], // changes travel by outbox and inbox; If-Match is read once
  metrics: ['worker', 'store', 'core'],
  opentelemetry: ['metrics', 'store', 'core'],
  tables: [...capabilities, ...pure, ...base, 'store-queue'],
  managed: ['tables', 'inbox', 'outbox', 'store-queue', ...base], // an outbox with its relay and consumers
  operations: [...capabilities, ...base, 'store-queue'],
  server: ['operations', 'thrift', ...capabilities, ...pure, ...base],
  nestjs: ['managed', 'inbox', ...base],
  race: ['history', 'dialect', 'store', 'core'], // a SQLite handle as the store has it
  studio: ['operations', 'store', 'core'],
  hunt: ['race', 'history', 'core'],
  testing: [...capabilities, ...pure, ...base, 'dialect', 'broker-kind', 'store-queue', 'race', 'index'],
  index: [...capabilities, ...pure, ...base, 'race', 'managed'],
  cli: 'everything but testing',
}

/** Files that import more than their part. `lease` imports `worker`, so these are reached by their own path only. */
const FILE_MAY_IMPORT = {
  'src/worker/run-partitions.ts': ['lease', 'store'], // leased partitions within the life of a background part
}

function partOf(path) {
  const [first, second] = path.replace(/^src\//, '').split('/')
  if (first === 'index.ts') return 'index'
  if (first === 'store' && ['sqlite', 'postgres', 'mysql'].includes(second)) return 'dialect'
  if (first === 'broker' && second === 'store-queue') return 'store-queue'
  if (first === 'broker' && ['nats', 'rabbitmq', 'kafka', 'redis'].includes(second)) return 'broker-kind'
  return first
}

/** The folder that may be imported within one part: dialects and broker kinds do not import their siblings. */
function unitOf(path) {
  return ['dialect', 'broker-kind'].includes(partOf(path))
    ? posix.dirname(path).split('/').slice(0, 3).join('/')
    : partOf(path)
}

const IMPORT =
  /^[ \t]*(?:import|export)\s+(?:[\w$*{},\s]+?\sfrom\s+)?['"]([^'"\n]+)['"]|\bimport\(\s*['"]([^'"\n]+)['"]/gm
const ONLY_CLI = [
  [/\bconsole\s*\./g, 'console belongs to src/cli; use the injected log', ['src/core/log.ts']],
  [/\bprocess\s*\.\s*(?:env|exit|argv)\b/g, 'the environment and the process belong to src/cli'],
]

/**
 * Timers and back-off belong to the worker engine, so that all background work starts, retries and stops in the same way.
 * These files retry or limit one call, for which somebody waits.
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

/** Programs of their own, started by a part: what of the process is theirs to end. */
const PROGRAMS = ['src/race/workers/child.ts', 'src/hunt/agent/main.ts']

/** Comments become blanks of the same length, so that positions stay. Good enough: `//` inside strings hides no import. */
function withoutComments(text) {
  return text.replace(/\/\*[\s\S]*?\*\/|(?<![:'"`\\])\/\/[^\n]*/g, (comment) =>
    comment.replace(/[^\n]/g, ' '),
  )
}

function whyNot(path, specifier) {
  const from = partOf(path)
  if (!specifier.startsWith('.')) {
    if (specifier.startsWith('node:') || from === 'cli') return undefined
    if (specifier === 'croner' && path === 'src/saga/recurring.ts') return undefined // a dependency of the package
    if (specifier === '@opentelemetry/api' && from === 'opentelemetry') return undefined // types only: check-exports loads the entry without it
    if (from === 'nestjs' && specifier.startsWith('@nestjs/')) return undefined // injects by the framework's classes
    if (specifier === 'valibot') return undefined // declares options
    return 'a package is imported only by src/cli; the application passes its driver in'
  }
  const target = posix.join(posix.dirname(path), specifier)
  if (!target.startsWith('src/')) return 'leaves src'
  const to = partOf(target)
  if (to === 'testing' && from !== 'testing') return 'nothing in src imports testing'
  if (from === 'testing' && to !== 'testing' && to !== 'core' && posix.basename(target) !== 'index.ts') {
    return 'testing imports public indexes only'
  }
  if (from === 'cli') return undefined
  if (from === to) {
    return unitOf(path) === unitOf(target)
      ? undefined
      : `${unitOf(path)} and ${unitOf(target)} do not know each other`
  }
  if (FILE_MAY_IMPORT[path]?.includes(to)) return undefined
  const allowed = MAY_IMPORT[from]
  if (allowed === undefined) return `src/${from} has no line in the table of scripts/check-imports.mjs`
  return allowed.includes(to) ? undefined : `${from} does not import ${to}`
}

// The browser app is bundled, and its own tsconfig.json keeps server code out of it.
const files = filesUnder('src', '.ts').filter((path) => !path.startsWith('src/studio/app/'))

const offenders = files.flatMap((path) => {
  const text = withoutComments(readFileSync(join(root, path), 'utf8'))
  const at = (index) => `${path}:${text.slice(0, index).split('\n').length}`
  const imports = [...text.matchAll(IMPORT)].flatMap((match) => {
    const specifier = match[1] ?? match[2]
    const reason = whyNot(path, specifier)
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
