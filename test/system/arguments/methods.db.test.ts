/**
 * Calls every public method with invalid arguments, as JavaScript callers can. Each call must throw a
 * HoldfastError with the outcome `not-applied` before it does any work. Add a row for each new method.
 */

import { databaseBroker, directBroker, holdfast, type SagaContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { createIdGenerator, defineIdType, feistel, memoryCounter, multiplicative } from 'holdfast/id'
import { createLocks, defineLeader, lockRows } from 'holdfast/lock'
import {
  createHybridClock,
  createReplica,
  lastWriterWins,
  multiValue,
  observedRemoveSet,
} from 'holdfast/replica'
import { faultyBroker, memoryBroker } from 'holdfast/testing'
import { serveThrift } from 'holdfast/thrift'
import { createTwoPhase } from 'holdfast/two-phase'
import { afterAll, describe, expect, it } from 'vitest'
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
import { broker, hf, tx } from './stubs.ts'

/** For the objects that need a database. The other objects use the stub `hf`. */
const real = holdfast('sqlite::memory:')
await real.migrate()
afterAll(() => real.close())

const INSIDE = new Exempt('internal: the public type does not include this method')
const ELEMENT = must('e', 'a number', 'a text', 'null', 'an empty object', 'a bare object', 'an array')

const TX = must(tx)
const FN = must(() => {}, 'a function')
const STOP = options()
const BROKER_CALLS = new Exempt(
  'relays and consumers call it with validated arguments; the broker contract suite covers it',
)

interface Subject {
  readonly name: string
  /** Creates the object under test. The test disposes of it afterwards. */
  open(): unknown
  readonly rows: Readonly<Record<string, Row>>
}

const STATE_ROWS = (state: unknown, more: Readonly<Record<string, Row>>): Subject['rows'] => ({
  merge: [must(state), must(state)],
  compare: [must(state), must(state)],
  encode: [must(state)],
  decode: new Exempt('the merge law tests cover invalid input'),
  ...more,
})
const VECTOR = new Map([['a', 1]])
const STAMP = { wallMs: 1, logical: 0, replica: 'a' }
const REGISTER = multiValue<number>().empty
const SET = observedRemoveSet<string>().empty

const BROKER_ROWS = {
  publish: BROKER_CALLS,
  subscribe: BROKER_CALLS,
  partitionsOf: BROKER_CALLS,
  close: NOTHING,
}

const SAGA_ROWS = {
  start: [TX, anything(undefined), options()],
  startMany: [TX, must([], 'an array')],
  schedule: [TX, anything(undefined), required({ id: 'i', cron: '0 9 * * *' })],
  unschedule: [TX, must('i')],
  run: [anything(undefined), options()],
  get: [must('i')],
}
const LOCK_ROWS = { isHeld: NOTHING, release: NOTHING }
const BACKGROUND = { start: NOTHING, health: NOTHING, stop: [STOP] }

const SCHEMA = {
  '~standard': { version: 1, vendor: 'none', validate: (value: unknown) => ({ value }) },
} as const
const TOPIC = { events: { paid: SCHEMA }, key: () => 'k' }

const WORK = () => {}
const CHILD = real.saga('child', async () => {})
const NO_OPTIONS = new Exempt('it has no options, and the tests of sagas cover its other arguments')

/** The row of a call in a saga. It tries only the options; the tests of sagas cover the other arguments. */
function step(others: readonly unknown[], given: Argument): Row {
  const onlyOptions = { ...given, accepts: anything().accepts, alias: 'step' }
  return [...['n', ...others].map((valid) => anything(valid)), onlyOptions]
}

const REPLICA = {
  id: 'a',
  members: ['a', 'b'],
  collections: { notes: { merge: 'last-writer-wins', changes: true } },
} as const
const ACTION = { action: 'fences.reset', filter: { ids: ['i'] } }

const SUBJECTS: readonly Subject[] = [
  {
    name: 'hf',
    open: () => hf,
    rows: {
      topic: [must('t'), required(TOPIC)],
      saga: [must('s'), FN, options()],
      job: [must('j'), FN, options()],
      batchJob: [must('b'), FN, options()],
      cron: [must('c'), must('@daily'), FN, options()],
      transaction: [FN, options()],
      once: [required({ scope: 's', idempotencyKey: 'k' }, 'input'), FN, options()],
      worker: [must([], 'an array'), options()],
      migrate: NOTHING,
      close: NOTHING,
    },
  },
  {
    name: 'topic',
    open: () => hf.topic('t', TOPIC),
    rows: {
      publish: [
        TX,
        must('paid'),
        must({}, 'an empty object', 'a bare object', 'an array', 'a number', 'a text', 'null'),
        options(),
      ],
      publishMany: [TX, must([], 'an array')],
      cancel: [TX, must('id')],
      consumer: [must('c'), must({ paid() {} }), options()],
      batchConsumer: [must('c'), FN, options()],
    },
  },
  {
    name: 'consumer of a topic',
    open: () => hf.topic('t', TOPIC).consumer('c', { paid() {} }),
    rows: { handle: [must({ id: 'i', value: '{}' })] }, // a client's record has further fields
  },
  {
    name: 'worker',
    open: () => hf.worker([]),
    rows: { ...BACKGROUND, drain: [options()] },
  },
  {
    name: 'mergeable: last-writer-wins',
    open: () => lastWriterWins<number>(),
    rows: STATE_ROWS(
      { stamp: STAMP, value: 1 },
      {
        merge: [must(null, 'null'), must(null, 'null')],
        compare: [must(null, 'null'), must(null, 'null')],
        encode: [must(null, 'null')],
        write: [must(null, 'null'), must(STAMP), ELEMENT],
      },
    ),
  },
  {
    name: 'mergeable: multi-value',
    open: () => multiValue<number>(),
    rows: STATE_ROWS(REGISTER, {
      write: [must(REGISTER), must('a'), ELEMENT, may(VECTOR)],
      clear: [must(REGISTER), must('a'), may(VECTOR)],
      values: [must(REGISTER)],
    }),
  },
  {
    name: 'mergeable: observed-remove set',
    open: () => observedRemoveSet<string>(),
    rows: STATE_ROWS(SET, {
      add: [must(SET), must('a'), ELEMENT],
      remove: [must(SET), must('a'), ELEMENT],
      has: [must(SET), ELEMENT],
      elements: [must(SET)],
    }),
  },
  {
    name: 'hybrid clock',
    open: () => createHybridClock({ replica: 'a' }),
    rows: { tick: NOTHING, observe: [must(STAMP)] },
  },
  { name: 'direct broker', open: () => directBroker({ handle: () => {} }), rows: BROKER_ROWS },
  {
    name: 'memory broker',
    open: () => memoryBroker(),
    rows: { ...BROKER_ROWS, unsettled: [must('t', 'a text'), must('g', 'a text')] },
  },
  {
    name: 'faulty broker',
    open: () => faultyBroker(broker, {}),
    rows: { ...BROKER_ROWS, prepareGroup: BROKER_CALLS },
  },
  ...[feistel('public'), multiplicative('public')].map((permutation) => ({
    name: permutation.name,
    open: () => permutation,
    rows: {
      encode: [must(1n)],
      decode: [must(1n)],
      fill: new Exempt('the generator calls it on a hot path, with validated arguments'),
    },
  })),
  {
    name: 'counter',
    open: () => memoryCounter(),
    rows: { open: new Exempt('the generator calls it with a validated instance number') },
  },
  {
    name: 'id generator',
    open: () => createIdGenerator(memoryCounter(), { instance: 0, permutation: feistel('public') }),
    rows: {
      next: NOTHING,
      tryNext: NOTHING,
      ready: NOTHING,
      fill: [must(new BigUint64Array(1))],
      decode: [must(1n)],
      encode: [must({ instance: 0, sequence: 0n })],
      close: NOTHING,
    },
  },
  {
    name: 'id type',
    open: () => defineIdType('ORD'),
    rows: {
      encode: [must(1n)],
      decode: [must('ORD_00000000001')],
      parse: [must('ORD_00000000001')],
      is: new Exempt('a predicate that accepts any value'),
    },
  },
  { name: 'saga', open: () => hf.saga('s', async () => {}, { schema: SCHEMA as never }), rows: SAGA_ROWS },
  { name: 'job', open: () => hf.job('j', () => {}, { schema: SCHEMA as never }), rows: SAGA_ROWS },
  {
    name: 'saga handle',
    open: () => hf.saga('s', async () => {}).get('i'),
    rows: {
      result: [options()],
      state: NOTHING,
      progress: [options()],
      cancel: [must(tx, 'left out')],
      signal: [must('n'), anything(), options()],
    },
  },
  {
    name: 'database broker',
    open: () => databaseBroker(real),
    rows: {
      ...BROKER_ROWS,
      declare: [required({ topic: 't', group: 'g' })],
      prepareGroup: BROKER_CALLS,
      sweep: NOTHING,
      identify: NOTHING,
      stats: NOTHING,
    },
  },
  {
    name: 'locks',
    open: () => createLocks(hf),
    rows: {
      acquire: [must('n'), options()],
      tryAcquire: [must('n'), options()],
      withLock: [must('n'), FN, options()],
      acquireShared: [must('n'), options()],
      tryAcquireShared: [must('n'), options()],
      acquirePermit: [must('n'), required({ permits: 1 })],
      tryAcquirePermit: [must('n'), required({ permits: 1 })],
      list: [options()],
      show: [must('n')],
      forceRelease: [must('n'), options()],
      close: [options()],
    },
  },
  {
    name: 'lock',
    open: () => createLocks(real).acquire('held'),
    rows: {
      ...LOCK_ROWS,
      ...Object.fromEntries(
        ['end', 'renewed', 'renewalFailed', 'onDue', 'onFreed', 'onEnded', 'lostError']
          .concat('confirm', 'keep', 'stopKeeping')
          .map((name) => [name, INSIDE]),
      ),
    },
  },
  {
    name: 'rows in a transaction',
    open: () => ({
      lockRows: (given: never) => real.transaction((open) => lockRows(real, open, 't', { id: 1 }, given)),
    }),
    rows: { lockRows: [options()] },
  },
  { name: 'lock set', open: () => createLocks(real).acquire(['one', 'two']), rows: LOCK_ROWS },
  {
    name: 'leader',
    open: () => defineLeader(hf, 'l', async () => {}),
    rows: { leader: NOTHING, observe: [options()], handOver: [options()] },
  },
  {
    name: 'replica',
    open: () => createReplica(hf, REPLICA),
    rows: {
      put: [TX, must('notes'), must('k'), anything({}), options()],
      update: [TX, must('notes'), must('k'), FN, options()],
      delete: [TX, must('notes'), must('k'), options()],
      get: [must('notes'), must('k'), options()],
      list: [must('notes'), options()],
      changes: [must('notes')],
      confirmed: [must({ id: 'i' }), required({ writtenBy: 1 })],
      answer: [must({ ask: 'sums', set: 'default', from: 'b' })],
      replication: [options({ broker: () => broker })],
      staleness: NOTHING,
      status: NOTHING,
      conflicts: [options()],
      conflict: [must('i', 'a text')],
      purgeConflicts: [TX, must('notes'), must('k')],
    },
  },
  {
    name: 'replication',
    open: () => createReplica(hf, REPLICA).replication({ broker: () => broker }),
    rows: { pull: [must('b')], stats: NOTHING },
  },
  {
    name: 'two-phase coordinator',
    open: () => createTwoPhase(hf, { a: hf }),
    rows: {
      transaction: [FN, options()],
      once: [required({ scope: 's', idempotencyKey: 'k' }, 'input'), FN, options()],
      check: NOTHING,
      recover: [options()],
      forget: [must(['a'], 'an array')],
      decisions: [options()],
      prepared: [options()],
    },
  },
  {
    name: 'Thrift server',
    open: () => serveThrift(real, { port: 0, token: 'unauthenticated' }),
    rows: BACKGROUND,
  },
  {
    name: 'admin',
    open: () => createAdmin(hf),
    rows: {
      ...Object.fromEntries(
        'database overview delivery failures workGroups workers kinds schedules blockers fences twoPhase replicas'
          .split(' ')
          .map((name) => [name, NOTHING]),
      ),
      ...Object.fromEntries(
        'find message deadLetter workItem conflict'.split(' ').map((name) => [name, [must('i', 'a text')]]),
      ),
      locks: [may('n', 'a text')],
      messages: [required({ filter: { state: 'waiting' } })],
      events: [required({ key: 'k' })],
      history: [options()],
      deadLetters: [options()],
      work: [options()],
      workCounts: [options()],
      conflicts: [options()],
      audit: [options()],
      run: [{ ...required(ACTION), alias: 'reset' }, required({ actor: 'ada' })],
      plan: [{ ...required(ACTION), alias: 'reset' }, required({ actor: 'ada' })],
      act: [must({ id: 'i', action: ACTION.action }), required({ actor: 'ada' })],
    },
  },
  {
    name: 'saga context',
    open: sagaContext,
    rows: {
      step: step([WORK], options()),
      transaction: step([WORK], options()),
      twoPhase: step([createTwoPhase(real, { a: real }), WORK], options()),
      tcc: step([], required({ try: WORK, confirm: WORK, cancel: WORK })),
      http: step([], required({ url: 'http://localhost:1/', compensate: false }, 'input', 'headers')),
      thrift: step([], required({ url: 'thrift://localhost:1/step', compensate: false }, 'input')),
      message: step([real.topic('t', TOPIC), 'paid', {}], options()),
      child: step([CHILD, 1], options()),
      pivot: step([WORK], options()),
      receive: step([], options()),
      sleep: NO_OPTIONS,
      patched: NO_OPTIONS,
      report: NO_OPTIONS,
      all: NO_OPTIONS,
      race: NO_OPTIONS,
      now: NOTHING,
      random: NOTHING,
      id: NOTHING,
    },
  },
]

/** Returns an object with the methods of `s`. Each call runs in a separate saga. */
async function sagaContext(): Promise<object> {
  const uses = new Map<number, (s: SagaContext) => Promise<void>>()
  const saga = real.saga('calls', async (s, id: number) => uses.get(id)?.(s))
  await real.worker([saga, CHILD]).start()
  const inSaga = (use: (s: never) => unknown) =>
    new Promise((resolve, reject) => {
      uses.set(uses.size, (s) => (async () => use(s as never))().then(resolve, reject))
      saga.start(real, uses.size - 1).catch(reject)
    })
  const names = (await inSaga(methodsOf)) as string[]
  const method =
    (name: string) =>
    (...given: never[]) =>
      inSaga((s: Methods) => s[name]?.(...given))
  return Object.fromEntries(names.map((name) => [name, method(name)]))
}

type Methods = Record<string, (...given: never[]) => unknown>

describe.each(SUBJECTS)('$name', ({ open, rows }) => {
  it('has a row for each method, and each method rejects invalid arguments', async () => {
    const subject = (await open()) as Methods & Partial<AsyncDisposable>
    try {
      const names = methodsOf(subject)
      expect(names.filter((name) => rows[name] === undefined)).toEqual([])
      expect(Object.keys(rows).filter((name) => !names.includes(name))).toEqual([])
      const problems: Record<string, string[]> = {}
      for (const [name, row] of Object.entries(rows)) {
        if (row instanceof Exempt || row.length === 0) continue
        const found = await findValidationGaps(name, (...given) => subject[name]?.(...given), row)
        if (found.length > 0) problems[name] = found
      }
      expect(problems).toEqual({})
    } finally {
      await subject[Symbol.asyncDispose]?.()
    }
  })
})
