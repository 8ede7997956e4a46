/** Tests the models that compare inputs with outputs, like Jepsen's checkers of the same names. */
import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { checkHistory } from '../../../src/history/check-history.ts'
import type { HistoryEvent } from '../../../src/history/event.ts'
import { type Operation, pairOperations } from '../../../src/history/linearizability/operation.ts'
import type { TallyModel } from '../../../src/history/tallies/check-tally.ts'
import { casesOf, SEED } from '../../support/random-cases.ts'
import { history } from '../linearizability/notation.ts'

type Row = readonly [title: string, verdict: string, types: readonly string[], line: string]

const tables: Readonly<Record<TallyModel, readonly Row[]>> = {
  'total-queue': [
    [
      'values are dequeued in another order',
      'valid',
      [],
      '0>enqueue:1 0= 0>enqueue:2 0= 1>dequeue 1=2 1>dequeue 1=1',
    ],
    ['a drain returns all values', 'valid', [], '0>enqueue:1 0= 0>enqueue:2 0= 1>drain 1=[2,1]'],
    ['a value remains', 'invalid', ['lost'], '0>enqueue:1 0= 0>enqueue:2 0= 1>drain 1=[2]'],
    ['one of two equal values remains', 'invalid', ['lost'], '0>enqueue:1 0= 0>enqueue:1 0= 1>drain 1=[1]'],
    ['an enqueue without a response takes effect', 'valid', [], '0>enqueue:1 0? 1>dequeue 1=1'],
    ['an enqueue without a response has no effect', 'valid', [], '0>enqueue:1 0? 1>dequeue 1=null'],
    [
      'the value of a failed enqueue is dequeued',
      'invalid',
      ['unexpected'],
      '0>enqueue:1 0- 2>enqueue:2 2= 1>drain 1=[1,2]',
    ],
    ['a value was never enqueued', 'invalid', ['unexpected'], '0>enqueue:1 0= 1>drain 1=[1,7]'],
    [
      'a dequeue without a response may explain a missing value',
      'unknown',
      [],
      '0>enqueue:1 0= 1>dequeue 1? 2>dequeue 2=null',
    ],
    [
      'one dequeue cannot explain two missing values',
      'invalid',
      ['lost', 'lost'],
      '0>enqueue:1 0= 0>enqueue:2 0= 1>dequeue 1?',
    ],
    [
      'a drain without a response may explain two missing values',
      'unknown',
      [],
      '0>enqueue:1 0= 0>enqueue:2 0= 1>drain 1?',
    ],
    ['nothing is enqueued', 'unknown', [], '1>dequeue 1=null'],
    [
      'one of two keys loses a value',
      'invalid',
      ['lost'],
      '0>enqueue@x:1 0= 0>enqueue@y:1 0= 1>dequeue@x 1=1',
    ],
  ],
  'unique-ids': [
    ['all ids differ', 'valid', [], '0>generate 0=1 1>generate 1=2 2>generate 2?'],
    ['the ids 1 and "1" differ', 'valid', [], '0>generate 0=1 1>generate 1="1"'],
    ['an id occurs twice', 'invalid', ['duplicated'], '0>generate 1>generate 0=1 1=1 0>generate 0=2'],
    ['no id is returned', 'unknown', [], '0>generate 0?'],
  ],
  'set-full': [
    ['the set is never read', 'unknown', [], '0>add:1 0='],
    ['a later read sees the element', 'valid', [], '0>add:1 0= 1>read 1=[1]'],
    ['a later read misses the element', 'invalid', ['lost'], '0>add:1 0= 1>read 1=[]'],
    ['a concurrent read misses the element', 'unknown', [], '1>read 0>add:1 0= 1=[]'],
    ['a read misses an add without a response', 'unknown', [], '0>add:1 0? 1>read 1=[]'],
    [
      'an add without a response is seen and then missed',
      'invalid',
      ['lost'],
      '0>add:1 0? 1>read 1=[1] 1>read 1=[]',
    ],
    ['a stale read precedes a current read', 'valid', [], '0>add:1 0= 1>read 1=[] 1>read 1=[1]'],
    [
      'only the read that started first sees the element',
      'invalid',
      ['lost'],
      '0>add:1 0= 1>read 2>read 2=[] 1=[1]',
    ],
    [
      'one of two elements disappears',
      'invalid',
      ['lost'],
      '0>add:1 0= 0>add:2 0= 1>read 1=[1,2] 1>read 1=[2]',
    ],
    ['a read returns an element twice', 'invalid', ['duplicated'], '0>add:1 0= 1>read 1=[1,1]'],
    ['an element was never added', 'invalid', ['unexpected'], '0>add:1 0= 1>read 1=[1,7]'],
    ['an element is read before its add', 'invalid', ['unexpected'], '1>read 1=[1] 0>add:1 0= 1>read 1=[1]'],
  ],
  'causal-reverse': [
    ['a read sees both writes', 'valid', [], '0>write:1 0= 0>write:2 0= 1>read 1=[2,1]'],
    ['a read sees only the first write', 'valid', [], '0>write:1 0= 0>write:2 0= 1>read 1=[1]'],
    [
      'a read sees only the second write',
      'invalid',
      ['causal-reverse'],
      '0>write:1 0= 0>write:2 0= 1>read 1=[2]',
    ],
    ['the writes are concurrent', 'valid', [], '0>write:1 2>write:2 0= 2= 1>read 1=[2]'],
    ['the missed write has no response', 'valid', [], '0>write:1 0? 2>write:2 2= 1>read 1=[2]'],
    [
      'the visible write has no response',
      'invalid',
      ['causal-reverse'],
      '0>write:1 0= 2>write:2 2? 1>read 1=[2]',
    ],
    ['a value was never written', 'invalid', ['unexpected'], '0>write:1 0= 1>read 1=[1,7]'],
    ['no read succeeds', 'unknown', [], '0>write:1 0= 1>read 1?'],
  ],
}

describe.each(Object.entries(tables))('%s', (model, rows) => {
  it.each(rows)('%s: %s', (_, verdict, types, line) => {
    const result = checkHistory({ events: history(line) }, { model: model as TallyModel })
    expect(result.anomalies.map(({ type }) => type)).toEqual(types)
    expect(result).toMatchObject({ model, verdict })
    if (verdict === 'unknown') expect(result.reason).toBeTypeOf('string')
  })
})

it('mentions allowed duplicates, and counts the anomalies that it does not list', () => {
  const twice = history('0>enqueue:1 0= 1>dequeue 1=1 1>dequeue 1=1')
  expect(checkHistory({ events: twice }, { model: 'total-queue' })).toMatchObject({
    verdict: 'valid',
    reason: expect.stringContaining('1 values were dequeued more often'),
  })
  const many = history(Array.from({ length: 20 }, (_, i) => `0>enqueue:${i} 0=`).join(' '))
  expect(checkHistory({ events: many }, { model: 'total-queue' })).toMatchObject({
    anomalies: { length: 16 },
    reason: expect.stringContaining('20 lost'),
  })
})

it.each([
  ['total-queue', '0>enqueue:1 0= 1>drain 1=3', /operation 3: a drain must return the list/],
  ['total-queue', '0>enqueue:null 0=', /operation 0: enqueue takes a value/],
  ['set-full', '0>add:1 0= 1>read 1=3', /operation 3: a read must return a list/],
  ['causal-reverse', '0>write:1 0= 0>write:1 0=', /operation 2: 1 is written twice/],
  ['causal-reverse', '1>read 1="x"', /operation 1: a read must return a list/],
  ['unique-ids', '0>next 0=1', /no operation "next"/],
] as [TallyModel, string, RegExp][])('%s refuses %s', (model, line, problem) => {
  expect(() => checkHistory({ events: history(line) }, { model })).toThrow(problem)
})

/** Jepsen's definition: compares each element with every read that completed after its add started. */
function lostByForce(operations: readonly Operation[]): Set<unknown> {
  const reads = operations.filter(({ f, known }) => f === 'read' && known)
  const lost = operations.filter(({ f, input, invokedAt, completedAt }) => {
    if (f !== 'add') return false
    const relevant = reads.filter((read) => read.completedAt > invokedAt)
    const sees = ({ output }: Operation): boolean => (output as unknown[]).includes(input)
    const known = Math.min(completedAt, ...relevant.filter(sees).map((read) => read.completedAt))
    const present = Math.max(-1, ...relevant.filter(sees).map((read) => read.invokedAt))
    const absent = Math.max(-1, ...relevant.filter((read) => !sees(read)).map((read) => read.invokedAt))
    return present < absent && known < absent
  })
  return new Set(lost.map(({ input }) => input))
}

it('finds the elements that Jepsen calls lost, in random histories', () => {
  const token = fc.record({
    process: fc.nat({ max: 3 }),
    read: fc.boolean(),
    seen: fc.subarray([1, 2, 3, 4, 5]),
    info: fc.boolean(),
  })
  let [some, none] = [0, 0]
  fc.assert(
    fc.property(fc.array(token, { minLength: 10, maxLength: 40, size: 'max' }), (tokens) => {
      const events: HistoryEvent[] = []
      const open = new Map<number, string>()
      let added = 0
      for (const { process, read, seen, info } of tokens) {
        const f = open.get(process)
        if (f === undefined) {
          const value = read ? null : ++added
          open.set(process, read ? 'read' : 'add')
          events.push({ process, type: 'invoke', f: read ? 'read' : 'add', value })
          continue
        }
        open.delete(process)
        if (f === 'add') events.push({ process, type: info ? 'info' : 'ok', f })
        else events.push({ process, type: 'ok', f, value: seen.filter((n) => n <= added) })
      }
      if (events.length === 0) return
      const { anomalies } = checkHistory({ events }, { model: 'set-full' })
      const lost = lostByForce(pairOperations(events))
      expect(anomalies.filter(({ type }) => type === 'lost')).toHaveLength(lost.size)
      if (lost.size > 0) some++
      else none++
    }),
    { seed: SEED, numRuns: casesOf(300) },
  )
  expect(Math.min(some, none)).toBeGreaterThan(casesOf(20))
})
