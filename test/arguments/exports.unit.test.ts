/**
 * Calls every exported function with invalid arguments, as JavaScript callers can. Each call must throw a
 * HoldfastError with the outcome `not-applied` before it does any work. Add a row for each new export.
 */
import { readFileSync } from 'node:fs'
import * as openTelemetry from '@opentelemetry/api'
import {
  createLocks,
  createOutbox,
  createParticipant,
  createReplica,
  gCounter,
  memoryCounter,
  outboxTables,
  saga,
} from 'holdfast/legacy'
import { defineRace } from 'holdfast-devtools'
import { pairOperations } from 'holdfast-devtools/check'
import { describe, expect, it } from 'vitest'
import {
  type Argument,
  anything,
  Exempt,
  findValidationGaps,
  may,
  methodsOf,
  must,
  NOTHING,
  options,
  type Row,
  required,
} from './rows.ts'
import { broker, driver, store, tx } from './stubs.ts'

const fn = must(() => {}, 'a function')
const text = (right: string): Argument => must(right, 'a text')
const STORE = must(store)
const TX = must(tx)
const STAMP = { wallMs: 1, logical: 0, replica: 'a' }
const VECTOR = new Map([['a', 1]])
const LEASE = { scope: 's', name: 'n', owner: 'o', epoch: 1n }
const EVENTS = [
  { process: 0, type: 'invoke', f: 'read', value: null },
  { process: 0, type: 'ok', f: 'read', value: 1 },
]
const VERDICT = { verdict: 'valid', model: 'register', operations: 1, anomalies: [], seconds: 0 }
const REPORT = { name: 'r', tasks: ['a', 'b'], ok: true }
const STEP = { number: 1, task: 'a', text: 'select 1', values: [] }
const RACE = defineRace('r', {
  store: driver as never,
  tasks: { a: async () => {}, b: async () => {} },
} as never)
const CALL = { saga: 's', step: 'a', phase: 'do', epoch: 1n }
const PARTICIPANT = createParticipant(store)
const OUTBOX = createOutbox(store)
const SAGA = saga('s', async () => {})
const REPLICA = createReplica(store, {
  id: 'a',
  members: ['a', 'b'],
  collections: { notes: { merge: 'last-writer-wins' } },
})
const LOCK = { mode: 'exclusive', name: 'n', token: 1n, holder: 'h' }
const KIT = { describe: () => {}, it: () => {} }
const SUITE = [must(KIT), text('suite'), must(async () => {}, 'a function')]
const JSON_TEXT = '{"type":"ok"}'
const HEADERS = { 'holdfast-saga': 's', 'holdfast-step': 'a' }

const TYPE_GUARD = new Exempt('a predicate that accepts any value')
const A_MODEL = new Exempt('only the checker calls a model, with validated operations')
const A_DIALECT = new Exempt('only Holdfast calls the methods of a dialect')

/** Keyed by entry point, then by export name. Methods of exported objects are written as `object.method`. */
const ROWS: Readonly<Record<string, Readonly<Record<string, Row>>>> = {
  holdfast: {
    isHoldfastError: TYPE_GUARD,
    backgroundGroup: [must({ part: { start() {}, stop() {}, health() {} } })],
    defineTopics: [must({ t: {} }, 'an empty object', 'a bare object')],
    managedOutbox: [STORE, options()],
    migrate: [STORE, must([outboxTables], 'an array'), options()],
    sql: [must(Object.assign(['select 1'], { raw: ['select 1'] }), 'an array'), anything()],
    'sql.ident': [text('t')],
    'sql.names': [must(['a'], 'an array')],
    'sql.raw': [text('select 1')],
    'sql.join': [must([], 'an array'), may(', ', 'a text')],
    Sql: [must([], 'an array')],
    'systemClock.now': NOTHING,
    'systemClock.monotonic': NOTHING,
    'systemClock.random': NOTHING,
    'systemClock.sleep': new Exempt('callers validate their durations'),
    'silentLog.debug': NOTHING,
    'silentLog.info': NOTHING,
    'silentLog.warn': NOTHING,
    'silentLog.error': NOTHING,
  },
  'holdfast/broker': {
    directBroker: [required({ handle: () => {} })],
    partitionOf: [text('k'), must(8)],
    partitionOfMessage: [must({ id: 'i', key: null }), must(8)],
  },
  'holdfast/causality': {
    incrementVector: [must(VECTOR), text('a')],
    compareHlcTimestamps: [must(STAMP), must(STAMP)],
    compareVectors: [must(VECTOR), must(VECTOR)],
    compareVersions: [
      must({ dot: { replica: 'a', count: 1 }, past: VECTOR }),
      must({ dot: { replica: 'a', count: 1 }, past: VECTOR }),
    ],
    decodeHlcTimestamp: [must('000000000001-0000-a')],
    decodeVector: [must([], 'an array')],
    emptyVector: new Exempt('a Map'),
    dottedVersion: [text('a'), must({ past: VECTOR, known: VECTOR })],
    encodeHlcTimestamp: [must(STAMP)],
    encodeVector: [must(VECTOR)],
    createHybridClock: [required({ replica: 'a' })],
    includesDot: [must(VECTOR), must({ replica: 'a', count: 1 })],
    lastWriterWins: NOTHING,
    mergeVectors: [must(VECTOR), must(VECTOR)],
    mergeable: [required({ kind: 'mine', empty: 0, merge: Math.max }, 'empty')],
    multiValue: NOTHING,
    nextDot: [must(VECTOR), text('a')],
    observedRemoveMap: [must(gCounter)],
    observedRemoveSet: NOTHING,
    sameState: [must(gCounter), must(VECTOR, 'left out'), must(new Map())],
    'gCounter.merge': [must(VECTOR), must(VECTOR)],
    'gCounter.compare': [must(VECTOR), must(VECTOR)],
    'gCounter.encode': [must(VECTOR)],
    'gCounter.decode': [must([], 'an array')],
    'gCounter.increment': [must(VECTOR), text('a'), may(1)],
    'gCounter.total': [must(VECTOR)],
    'pnCounter.merge': [must({ ups: VECTOR, downs: VECTOR }), must({ ups: VECTOR, downs: VECTOR })],
    'pnCounter.compare': [must({ ups: VECTOR, downs: VECTOR }), must({ ups: VECTOR, downs: VECTOR })],
    'pnCounter.encode': [must({ ups: VECTOR, downs: VECTOR })],
    'pnCounter.decode': [must({ ups: [], downs: [] })],
    'pnCounter.add': [must({ ups: VECTOR, downs: VECTOR }), text('a'), must(1)],
    'pnCounter.total': [must({ ups: VECTOR, downs: VECTOR })],
  },
  'holdfast/effects': {
    once: [TX, required({ scope: 's', id: 'i' }), fn],
    pruneEffects: [STORE, required({ scope: 's', olderThanMs: 1 })],
    recordEffect: [TX, required({ scope: 's', id: 'i' })],
    recordEffects: [TX, required({ scope: 's', ids: ['i'] })],
    storeEffectResult: [TX, must({ scope: 's', id: 'i' }), must('{}', 'a text', 'null')],
  },
  'holdfast/etcd': { etcdLocks: [must(driver), options()] },
  'holdfast/fence': {
    fence: [TX, must(LOCK, 'an array')],
    fenceSql: [STORE],
    fencingHeader: [must(LOCK)],
    fencingMiddleware: [options()],
    readFencingHeader: [must('1; name="n"; holder="h"')],
  },
  'holdfast-devtools/check': {
    TransactionHistoryBuilder: NOTHING,
    checkDelivery: [must([], 'an array'), options()],
    checkHistory: [must({ events: EVENTS }), required({ model: 'register' }, 'initial')],
    checkLinearizable: [
      must(pairOperations(EVENTS as never), 'an array'),
      required({ model: 'register' }, 'initial'),
    ],
    checkTransactions: [must(EVENTS, 'an array'), required({ model: 'rw-register' })],
    drawAnomaly: [must({ type: 'lost', explanation: '', operations: [] })],
    htmlReport: [must(VERDICT), required({ title: 't' })],
    pairOperations: [must(EVENTS, 'an array'), options()],
    parseEdnHistory: [text('')],
    parseJsonLines: [text(JSON_TEXT)],
    parsePorcupine: [text('')],
    parseText: [text('')],
    record: [must(driver), required({ versions: { account: 'version' } })],
    transactionsFromJsonLines: [must([], 'an array'), must('list-append')],
    transactionsFromOperations: [must(EVENTS, 'an array'), must('rw-register')],
    counter: A_MODEL,
    fencedLock: A_MODEL,
    lock: A_MODEL,
    mutex: A_MODEL,
    queue: A_MODEL,
    unorderedQueue: A_MODEL,
    set: A_MODEL,
    stack: A_MODEL,
    register: [anything()],
    casRegister: [anything()],
    kv: [anything()],
  },
  'holdfast/id': {
    bigintsAsText: new Exempt('a replacer, which JSON.stringify calls with any key and value'),
    feistel: [may({ key: 1n })],
    fileCounter: [must('/tmp/ids')],
    defineIdType: [must('ORD'), options()],
    inspectFileCounter: [must('/tmp/no/such/ids')],
    leasedInstance: [STORE, options()],
    memoryCounter: NOTHING,
    multiplicative: [may({ multiplier: 3n, offset: 0n })],
    permutedIds: [required({ instance: 0, source: memoryCounter() })],
    readId: [must('1'), may('decimal')],
    storeCounter: [STORE, options()],
    'decimal.encode': [must(1n)],
    'decimal.encodeChecked': [must(1n)],
    'decimal.decode': [must('1')],
    'decimal.decodeChecked': [must('1')],
    'base62.encode': [must(1n)],
    'base62.encodeChecked': [must(1n)],
    'base62.decode': [must('00000000001')],
    'base62.decodeChecked': [must('000000000012')],
    'crockford32.encode': [must(1n)],
    'crockford32.encodeChecked': [must(1n)],
    'crockford32.decode': [must('0000000000001')],
    'crockford32.decodeChecked': [must('00000000000011')],
  },
  'holdfast/inbox': { createInbox: [STORE, options()] },
  'holdfast/lease': {
    acquireLease: [STORE, required({ scope: 's', name: 'n', owner: 'o', ttlMs: 1_000 })],
    keepLeases: [STORE, required({ scope: 's', names: ['n'], onGained: () => {} })],
    listLeases: [STORE, options()],
    releaseLease: [STORE, must(LEASE), options()],
    renewLeases: [STORE, required({ scope: 's', owner: 'o', ttlMs: 1_000 })],
  },
  'holdfast/lock': {
    createLocks: [STORE, options()],
    election: [must(createLocks(store)), must('leader'), options()],
    storeLocks: [STORE, options()],
  },
  'holdfast/metrics': { createMetrics: [STORE, options()] },
  'holdfast/kafka': { kafka: [must(driver), required({ bootstrapBrokers: ['localhost:9092'] })] },
  'holdfast/nats': { nats: [must({ jetstream: driver, headers: () => {} }), options()] },
  'holdfast/opentelemetry': { instrument: [must(openTelemetry), options()] },
  'holdfast/nestjs': {
    Consume: [text('billing'), must({ topic: 't' }, 'an empty object', 'a bare object')],
    HoldfastHealthIndicator: new Exempt('the module creates it'),
    HoldfastModule: NOTHING,
    HoldfastOutbox: NOTHING,
    HoldfastStore: NOTHING,
  },
  'holdfast/outbox': {
    createOutbox: [STORE, options()],
    deadLetters: [STORE],
  },
  'holdfast/participant': {
    ConformanceClient: [must('http://localhost', 'a text'), must(1_000, 'a number')],
    callStep: [must('http://localhost/step'), required(CALL, 'input')],
    callThriftStep: [must('thrift://localhost:1/step'), required(CALL, 'input')],
    checkParticipant: [must('http://localhost'), options()],
    createParticipant: [STORE, options()],
    expressStep: [must(PARTICIPANT), required({ do: () => {} })],
    fastifyStep: [must(PARTICIPANT), must('/charge', 'a text'), required({ do: () => {} })],
    honoStep: [must(PARTICIPANT), required({ do: () => {} })],
    stepHeaders: [must(CALL)],
  },
  'holdfast/postgres': {
    postgres: [must(driver), options()],
    postgresDialect: A_DIALECT,
  },
  'holdfast-devtools': {
    'hunt.operation': [text('settle'), fn],
    accessOf: [must(STEP)],
    assertSerializable: [must(RACE), options()],
    decodeSchedule: [must('r1:a'), must(2)],
    diagnose: [must([], 'an array'), may([], 'an array')],
    encodeSchedule: [must([0], 'an array')],
    explore: [must(RACE), options()],
    race: [must('r'), required({ tasks: { a: () => {}, b: () => {} } }, 'store')],
    raceHtml: [must([], 'an array'), required({ title: 't' })],
    renderReport: [must(REPORT), options({ width: 100 })],
    yieldPoint: [text('file')],
    'raceMatchers.toBeSerializable': [must(RACE), options()],
  },
  'holdfast/rabbitmq': { rabbitmq: [must(driver), options()] },
  'holdfast/redis': { redisGuard: [must(driver), options()], redisLocks: [must(driver), options()] },
  'holdfast/replica': {
    handlePeerRequest: [must(REPLICA), text('{}')],
    handleRecordRequest: [
      must({ replica: REPLICA, store, collection: 'notes' }),
      must({ method: 'GET', key: 'k', header: () => undefined }),
    ],
    collection: new Exempt('only infers types; createReplica validates the argument'),
    createReplica: [
      STORE,
      required({ id: 'a', members: ['a', 'b'], collections: { notes: { merge: 'last-writer-wins' } } }),
    ],
    etagOf: [must({ context: 'c' })],
    httpPeer: [required({ url: 'http://localhost/peer' })],
    listConflicts: [STORE, options()],
    readIfMatch: [may('"c"', 'null')],
    readReplicaStatus: [STORE, may('default')],
    showConflict: [STORE, text('i')],
  },
  'holdfast/saga': {
    checkUpgrade: [STORE, must([SAGA], 'an array')],
    deliverReply: [TX, must({ id: 'i', headers: HEADERS, payload: 1 })],
    replyToSaga: [
      TX,
      must(OUTBOX),
      must({ headers: HEADERS }),
      required({ topic: 't', payload: 1 }, 'payload'),
    ],
    saga: [must('s'), fn, options()],
    sagaHandle: [STORE, must('i')],
    sagaOperations: [STORE],
    sagaRunner: [STORE, required({ sagas: [SAGA] })],
  },
  'holdfast/server': { serveThrift: [STORE, required({ port: 0 })] },
  'holdfast/sqlite': { sqlite: [required({ open: () => driver })], sqliteDialect: A_DIALECT },
  'holdfast/store': {
    compileSql: [must(store.table('outbox')), must(store.dialect)],
    createStore: [
      must({ dialect: store.dialect, begin: () => {}, adopt: () => {}, close: () => {} }),
      must({}, 'an empty object', 'a bare object'),
    ],
    diffMigrations: [STORE, must([outboxTables], 'an array')],
    printMigrations: [STORE, must([outboxTables], 'an array')],
    pruneCommitMarkers: [STORE, required({ olderThanMs: 1 })],
  },
  'holdfast/store-queue': { storeQueue: [STORE, options()] },
  'holdfast/studio': { studio: [STORE, required({ authorize: () => false })] },
  'holdfast/tables': { tablesFor: [must(['outbox'], 'an array')] },
  'holdfast/testing': {
    armFailpointsFromEnv: [may('')],
    describeParticipantConformance: [...SUITE, options()],
    failpoint: new Exempt('runs on hot paths, so it does not validate its argument'),
    faultyBroker: [must(broker), options()],
    manualClock: [options()],
    memoryBroker: [options()],
    seededRandom: [must(1)],
    testMessage: [may({}, 'an empty object', 'a bare object')],
    'failpoints.arm': [must('outbox.publish.flushed', 'a text'), must('throw', 'a function'), options()],
    'failpoints.hits': NOTHING,
    'failpoints.record': NOTHING,
    'failpoints.reset': NOTHING,
  },
  'holdfast/two-phase': { createTwoPhase: [STORE, required({ participants: { a: store } })] },
  'holdfast/version': {
    fulfilsIfMatch: [must({ kind: 'any' }), may(1n, 'a text')],
    mergeFields: [must({ base: {}, mine: {}, theirs: {} }), options()],
    mergeVersioned: [STORE, must('t'), must({ id: 1 }), fn, options()],
    parseIfMatch: [may('"1"', 'null')],
    readVersioned: [TX, must('t'), must({ id: 1 }), options()],
    toEtag: [must(1n, 'a text')],
    updateVersioned: [TX, must('t'), must({ id: 1 }), must(1n), must({ a: 1 }), options()],
  },
  'holdfast/zookeeper': { zookeeperLocks: [fn, options()] },
}

/** The source file of each entry point. The private entry points trust their callers. */
const sources: Record<string, [string]> = JSON.parse(
  readFileSync(new URL('../../tsconfig.json', import.meta.url), 'utf8'),
).compilerOptions.paths
const PRIVATE = ['holdfast/internal', 'holdfast/internal/cli', 'holdfast-devtools/cli']

interface Exported {
  readonly name: string
  readonly call: (...given: never[]) => unknown
}

/** Returns the functions that a module exports. Skips functions that an earlier module has exported. */
async function exportedBy(source: string): Promise<Exported[]> {
  const module = (await import(/* @vite-ignore */ source)) as Record<string, unknown>
  return Object.entries(module).flatMap(([name, value]): Exported[] => {
    if (seen.has(value) || (typeof value !== 'function' && !isObject(value))) return []
    seen.add(value)
    if (isOwnError(value)) return []
    if (isClass(value)) return [{ name, call: (...given) => Reflect.construct(value, given) }]
    const methods = methodsOf(value as object).map((method) => ({
      name: `${name}.${method}`,
      call: (...given: never[]) => (value as Record<string, Exported['call']>)[method]?.(...given),
    }))
    return typeof value === 'function' ? [{ name, call: value as Exported['call'] }, ...methods] : methods
  })
}

const seen = new Set<unknown>()

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function isClass(
  value: unknown,
): value is { new (): unknown; readonly prototype: unknown; readonly name: string } {
  return typeof value === 'function' && /^class\b/.test(Function.prototype.toString.call(value))
}

/** Recognizes error classes. Their constructors do not validate arguments. */
function isOwnError(value: unknown): boolean {
  return isClass(value) && value.prototype instanceof Error
}

const entries = Object.entries(sources)
  .filter(([entry]) => !PRIVATE.includes(entry))
  .map(([entry, [source]]) => ({ entry, source: `../../${source}` }))
// Import the entry points one at a time. If two of them export the same function, `ROWS` lists it under the
// first entry point.
const all: (Exported & { readonly entry: string })[] = []
for (const { entry, source } of entries)
  for (const one of await exportedBy(source)) all.push({ entry, ...one })

function rowOf(entry: string, name: string): Row | undefined {
  const rows = ROWS[entry] ?? {}
  return rows[name] ?? rows[name.split('.')[0] as string]
}

describe.each(entries)('$entry', ({ entry }) => {
  const own = all.filter((one) => one.entry === entry)

  it('has a row for each export, and no row for anything else', () => {
    expect(own.filter(({ name }) => rowOf(entry, name) === undefined).map(({ name }) => name)).toEqual([])
    const named = Object.keys(ROWS[entry] ?? {})
    expect(named.filter((row) => !own.some(({ name }) => `${name}.`.startsWith(`${row}.`)))).toEqual([])
  })

  const called = own.flatMap(({ name, call }) => {
    const row = ROWS[entry]?.[name]
    return row === undefined || row instanceof Exempt || row.length === 0 ? [] : [{ name, call, row }]
  })
  if (called.length > 0)
    it.each(called)('$name rejects invalid arguments', async ({ call, row }) => {
      expect(await findValidationGaps(call, row)).toEqual([])
    })
})
