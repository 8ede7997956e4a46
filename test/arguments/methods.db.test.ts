/**
 * Calls every public method with invalid arguments, as JavaScript callers can. Each call must throw a
 * HoldfastError with the outcome `not-applied` before it does any work. Add a row for each new method.
 */

import { databaseBroker } from 'holdfast'
import { afterAll, describe, expect, it } from 'vitest'
import { failpoints, faultyBroker, memoryBroker } from '../../packages/holdfast/src/api/testing/index.ts'
import { feistel } from '../../packages/holdfast/src/id/feistel.ts'
import { defineIdType } from '../../packages/holdfast/src/id/id-type.ts'
import { memoryCounter } from '../../packages/holdfast/src/id/memory-counter.ts'
import { multiplicative } from '../../packages/holdfast/src/id/multiplicative.ts'
import { directBroker } from '../../packages/holdfast/src/messaging/broker/direct/direct-broker.ts'
import {
  createHybridClock,
  gCounter,
  lastWriterWins,
  multiValue,
  observedRemoveMap,
  observedRemoveSet,
} from '../../packages/holdfast/src/replication/crdt/index.ts'

import { freshStore } from '../support/stores.ts'
import {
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

const opened = await freshStore('sqlite')
const { store } = opened
afterAll(() => opened[Symbol.asyncDispose]())

const ELEMENT = must('e', 'a number', 'a text', 'null', 'an empty object', 'a bare object', 'an array')

const TX = must(tx)
const FN = must(() => {}, 'a function')
const TEXT = must('select 1', 'a text')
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
const MAP = observedRemoveMap(gCounter).empty

const BROKER_ROWS = {
  publish: BROKER_CALLS,
  subscribe: BROKER_CALLS,
  partitionsOf: BROKER_CALLS,
  close: NOTHING,
}

const BACKGROUND = { start: NOTHING, health: NOTHING, stop: [STOP] }

const SCHEMA = {
  '~standard': { version: 1, vendor: 'none', validate: (value: unknown) => ({ value }) },
} as const
const TOPIC = { events: { paid: SCHEMA }, key: () => 'k' }

const SUBJECTS: readonly Subject[] = [
  {
    name: 'hf',
    open: () => hf,
    rows: {
      topic: [must('t'), required(TOPIC)],
      saga: [must('s'), FN, options()],
      cron: [must('c'), must('@daily'), FN, options()],
      transaction: [FN, options()],
      once: [required({ scope: 's', key: 'k' }, 'input'), FN, options()],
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
    name: 'store',
    open: () => store,
    rows: {
      table: new Exempt('only Holdfast calls it, with the names of its own tables'),
      tableName: new Exempt('same reason as table'),
      transaction: [FN, options()],
      read: [TEXT, may([], 'an array')],
      autocommitExecute: [must(tx.store.table('t')), options()],
      autocommit: [must(tx.store.table('t')), options()],
      query: [TEXT, may([], 'an array')],
      execute: [TEXT, may([], 'an array')],
      lockRows: new Exempt('always throws outside a transaction'),
      close: NOTHING,
    },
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
    name: 'mergeable: observed-remove map',
    open: () => observedRemoveMap(gCounter),
    rows: STATE_ROWS(MAP, {
      update: [must(MAP), must('a'), must('k'), FN],
      remove: [must(MAP), must('a'), must('k')],
      get: [must(MAP), must('k')],
      keys: [must(MAP)],
    }),
  },
  {
    name: 'mergeable: observed-remove set',
    open: () => observedRemoveSet<string>(),
    rows: STATE_ROWS(MAP, {
      add: [must(MAP), must('a'), ELEMENT],
      remove: [must(MAP), must('a'), ELEMENT],
      has: [must(MAP), ELEMENT],
      elements: [must(MAP)],
    }),
  },
  {
    name: 'hybrid clock',
    open: () => createHybridClock({ replica: 'a' }),
    rows: { tick: NOTHING, observe: [must(STAMP)] },
  },
  { name: 'direct broker', open: () => directBroker({ handle: () => {} }), rows: BROKER_ROWS },
  {
    name: 'database broker',
    open: () => databaseBroker(hf),
    rows: {
      ...BROKER_ROWS,
      subscribe: [required({ topic: 't', group: 'g', partition: 0, prefetch: 1 }), FN],
      declare: [required({ topic: 't', group: 'g' })],
      removeGroup: [required({ topic: 't', group: 'g' })],
      prepareGroup: BROKER_CALLS,
      sweep: NOTHING,
      stats: NOTHING,
    },
  },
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
  ...[memoryCounter()].map((source) => ({
    name: 'counter',
    open: () => source,
    rows: { open: new Exempt('the generator calls it with a validated instance number') },
  })),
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
  {
    name: 'saga',
    open: () => hf.saga('s', async () => {}, { schema: SCHEMA as never }),
    rows: {
      start: [TX, anything(undefined), options()],
      run: [anything(undefined), options()],
      get: [must('i')],
    },
  },
  {
    name: 'saga handle',
    open: () => hf.saga('s', async () => {}).get('i'),
    rows: {
      result: [options()],
      state: NOTHING,
      cancel: [options()],
      signal: [must('n'), anything(), options()],
    },
  },
  {
    name: 'armed failpoint',
    open: () => failpoints.arm('store.commit.after', 'pause'),
    rows: { disarm: NOTHING, resume: NOTHING, hit: new Exempt('the failpoint calls it') },
  },
]

describe.each(SUBJECTS)('$name', ({ open, rows }) => {
  it('has a row for each method, and each method rejects invalid arguments', async () => {
    const subject = (await open()) as Record<string, (...given: never[]) => unknown> &
      Partial<AsyncDisposable>
    try {
      const names = methodsOf(subject)
      expect(names.filter((name) => rows[name] === undefined)).toEqual([])
      expect(Object.keys(rows).filter((name) => !names.includes(name))).toEqual([])
      const problems: Record<string, string[]> = {}
      for (const [name, row] of Object.entries(rows)) {
        if (row instanceof Exempt || row.length === 0) continue
        const found = await findValidationGaps((...given) => subject[name]?.(...given), row)
        if (found.length > 0) problems[name] = found
      }
      expect(problems).toEqual({})
    } finally {
      if ((subject as unknown) !== store) await subject[Symbol.asyncDispose]?.()
    }
  })
})
