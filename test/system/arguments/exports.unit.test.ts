/**
 * Calls every exported function with invalid arguments, as JavaScript callers can. Each call must throw a
 * HoldfastError with the outcome `not-applied` before it does any work. A misspelled option must be refused by
 * that call, under its name (see `rows.ts`). Add a row for each new export.
 */
import { readFileSync } from 'node:fs'
import * as openTelemetry from '@opentelemetry/api'
import { createReplica, gCounter } from 'holdfast/replica'
import { defineRace } from 'holdfast-devtools'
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
import { broker, driver, hf, tx } from './stubs.ts'

const fn = must(() => {}, 'a function')
const text = (right: string): Argument => must(right, 'a text')
const HF = must(hf)
const TX = must(tx)
/** A text in its place is the name of the table. */
const OPTIONAL_TX = must(tx, 'left out', 'a text')
const STAMP = { wallMs: 1, logical: 0, replica: 'a' }
const VECTOR = new Map([['a', 1]])
const REPORT = { name: 'r', tasks: ['a', 'b'], ok: true }
const RACE = defineRace('r', {
  store: driver as never,
  tasks: { a: async () => {}, b: async () => {} },
} as never)
const CALL = { saga: 's', step: 'a', phase: 'do', epoch: 1n }
const REPLICA = {
  id: 'a',
  members: ['a', 'b'],
  collections: { notes: { merge: 'last-writer-wins' } },
} as const
/** The contract suite of the libraries passes real ones, and tries a misspelled option on each. */
const LIBRARY = [must(driver)]
const LOCK = { mode: 'exclusive', name: 'n', token: 1n, holder: 'h' }

const TYPE_GUARD = new Exempt('a predicate that accepts any value')

/** Keyed by entry point, then by export name. Methods of exported objects are written as `object.method`. */
const ROWS: Readonly<Record<string, Readonly<Record<string, Row>>>> = {
  holdfast: {
    holdfast: [must('postgres://localhost/none', 'left out'), options({}, 'synchronous', 'busyTimeoutMs')],
    databaseBroker: [HF, options()],
    defineSagaReplies: [HF, must('replies')],
    directBroker: [required({ handle: () => {} })],
    isHoldfastError: TYPE_GUARD,
    outside: [fn],
    replyToSaga: [HF, TX, may('address'), anything()],
    sagaHandler: [HF, fn, options()],
    sql: [must(Object.assign(['select 1'], { raw: ['select 1'] }), 'an array'), anything()],
    'sql.ident': [text('t')],
    'sql.names': [must(['a'], 'an array')],
    'sql.raw': [text('select 1')],
    'sql.join': [must([], 'an array'), may(', ', 'a text')],
    'silentLog.debug': NOTHING,
    'silentLog.info': NOTHING,
    'silentLog.warn': NOTHING,
    'silentLog.error': NOTHING,
  },
  'holdfast-devtools': {
    'hunt.operation': [text('settle'), fn],
    assertSerializable: [must(RACE), options()],
    decodeSchedule: [must('r1:a'), must(2)],
    encodeSchedule: [must([0], 'an array')],
    explore: [must(RACE), options()],
    defineRace: [must('r'), required({ tasks: { a: () => {}, b: () => {} } }, 'store')],
    raceHtml: [must([], 'an array'), required({ title: 't' })],
    renderReport: [must(REPORT), options({ width: 100 })],
    yieldPoint: [text('file')],
    'raceMatchers.toBeSerializable': [must(RACE), options()],
  },
  'holdfast/adapter': {
    fromAdapter: [
      must({ name: 'mine', database: 'postgres', transaction() {}, query() {}, isTransaction() {} }),
      options(),
    ],
  },
  'holdfast/admin': {
    checkUpgrade: [HF, must([], 'an array')],
    createAdmin: [HF, options()],
    createStudio: [HF, required({ authorize: () => false })],
    migrationSql: [HF, options()],
  },
  'holdfast/http': {
    callStep: [must('http://localhost/step'), required(CALL, 'input', 'headers')],
    fencingHeader: [must(LOCK)],
    fulfilsIfMatch: [must({ kind: 'any' }), may(1n, 'a text')],
    idempotent: [HF, required({ scope: () => 's' }), fn],
    parseIfMatch: [may('"1"', 'null')],
    readFencingHeader: [must('1; name="n"; holder="h"')],
    sagaStep: [HF, required({ do: () => {} })],
    toEtag: [must(1n, 'a text')],
    toNodeHandler: [fn],
  },
  'holdfast/id': {
    createIdGenerator: [HF, options({ instance: { leased: {} } })],
    bigintsAsText: new Exempt('a replacer, which JSON.stringify calls with any key and value'),
    feistel: [{ ...required({ key: 1n }), accepts: ['left out', 'undefined'] }],
    fileCounter: [must('/tmp/ids')],
    defineIdType: [must('ORD'), options()],
    inspectFileCounter: [must('/tmp/no/such/ids')],
    memoryCounter: NOTHING,
    multiplicative: [{ ...required({ multiplier: 3n, offset: 0n }), accepts: ['left out', 'undefined'] }],
    readId: [must('1'), may('decimal')],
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
  'holdfast/lock': {
    createLocks: [HF, options()],
    defineLeader: [HF, must('leader'), fn, options()],
    fence: [HF, TX, must(LOCK, 'an array')],
    lockRows: [HF, TX], // methods.db.test.ts tries the options in a real transaction
    mergeFields: [must({ base: {}, mine: {}, theirs: {} }), options()],
    mergeVersioned: [HF, must('t'), must({ id: 1 }), fn, options()],
    readVersioned: [HF, OPTIONAL_TX, must('t'), must({ id: 1 }), options()],
    updateVersioned: [HF, OPTIONAL_TX, must('t'), must({ id: 1 }), must(1n), must({ a: 1 }), options()],
  },
  'holdfast/replica': {
    createReplica: [HF, required(REPLICA)],
    defineCollection: new Exempt('only infers types; createReplica validates the argument'),
    handlePeerRequest: [must(createReplica(hf, REPLICA)), text('{}')],
    httpPeer: [required({ url: 'http://localhost/peer' }, 'headers')],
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
  'holdfast/testing': {
    advance: [must(hf.worker([])), must(1, 'a number')],
    faultyBroker: [must(broker), options()],
    memoryBroker: [options()],
    reset: [HF, required({ database: 'shop_test' })],
  },
  'holdfast/thrift': {
    callThriftStep: [must('thrift://localhost:1/step'), required(CALL, 'input')],
    serveThrift: [HF, required({ port: 0 })],
  },
  'holdfast/shards': {
    createShards: [
      required({ stores: { a: hf }, storeOf: () => 'a', home: 'a' }),
      must(() => ({ work: [] })),
    ],
    citusStores: [must('postgres://localhost/none'), required({ table: 't', open: () => hf })],
    inEveryStore: [must({})],
    inStoreOfKey: [must({})],
  },
  'holdfast/two-phase': { createTwoPhase: [HF, must({ a: hf }), options()] },
  'holdfast/drizzle': { holdfast: LIBRARY },
  'holdfast/knex': { holdfast: LIBRARY },
  'holdfast/kysely': { holdfast: LIBRARY },
  'holdfast/mikro-orm': { holdfast: LIBRARY },
  'holdfast/pg': { holdfast: LIBRARY },
  'holdfast/pglite': { holdfast: LIBRARY },
  'holdfast/postgres-js': { holdfast: LIBRARY },
  'holdfast/prisma': { holdfast: LIBRARY },
  'holdfast/sequelize': { holdfast: LIBRARY },
  'holdfast/sqlite': { holdfast: LIBRARY },
  'holdfast/typeorm': { holdfast: LIBRARY },
  'holdfast/kafka': {
    kafkaBroker: [must(driver), required({ bootstrapBrokers: ['localhost:9092'] }, 'connection')],
  },
  'holdfast/nats': { natsBroker: [must({ jetstream: driver, headers: () => {} }), options()] },
  'holdfast/rabbitmq': { rabbitmqBroker: [must(() => driver, 'a function'), options()] },
  'holdfast/prometheus': { createMetrics: [HF, options()] },
  'holdfast/etcd': { etcdLocks: [must(driver), options()] },
  'holdfast/redis': { redisLocks: [must(driver), options()] },
  'holdfast/zookeeper': { zookeeperLocks: [fn, options()] },
  'holdfast/opentelemetry': { instrument: [must(openTelemetry), options()] },
  'holdfast/nestjs': {
    HoldfastHealthIndicator: new Exempt('the module creates it'),
    HoldfastModule: NOTHING,
    'HoldfastModule.forRoot': [required({ hf }, 'hf')],
    'HoldfastModule.forRootAsync': [required({ useFactory: () => hf })],
  },
}

/** The source file of each entry point. The private entry points trust their callers. */
const sources: Record<string, [string]> = JSON.parse(
  readFileSync(new URL('../../../tsconfig.json', import.meta.url), 'utf8'),
).compilerOptions.paths
const PRIVATE = /^holdfast\/internal|^holdfast-devtools\/(?:cli$|internal)/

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
    const methods = methodsOf(value as object).map((method) => ({
      name: `${name}.${method}`,
      call: (...given: never[]) => (value as Record<string, Exported['call']>)[method]?.(...given),
    }))
    if (isClass(value)) return [{ name, call: (...given) => Reflect.construct(value, given) }, ...methods]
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
  .filter(([entry]) => !PRIVATE.test(entry))
  .map(([entry, [source]]) => ({ entry, source: `../../../${source}` }))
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
    it.each(called)('$name rejects invalid arguments', async ({ name, call, row }) => {
      expect(await findValidationGaps(name, call, row)).toEqual([])
    })
})

describe('the list of public names', () => {
  const page = readFileSync(new URL('../../../docs/reference/entry-points.md', import.meta.url), 'utf8')
  const [own = [], products = []] = page
    .split('\n## ')
    .slice(1)
    .map((section) =>
      [...section.matchAll(/^\| `(holdfast[^`]*)` \|.*\| (.*) \|$/gm)].map(
        ([, entry = '', names = '']) => [entry, names.replaceAll('`', '').split(', ')] as const,
      ),
    )

  it('names every exported value', async () => {
    const exported = entries
      .filter(({ entry }) => !entry.startsWith('holdfast-devtools'))
      .map(async ({ entry, source }) => [entry, Object.keys(await import(/* @vite-ignore */ source)).sort()])
    expect(Object.fromEntries([...own, ...products])).toEqual(Object.fromEntries(await Promise.all(exported)))
  })

  it('has at most 11 entry points besides those for other products, and at most 120 values', () => {
    expect(own.length).toBeLessThanOrEqual(11)
    expect([...own, ...products].flatMap(([, names]) => names).length).toBeLessThanOrEqual(120)
  })
})
