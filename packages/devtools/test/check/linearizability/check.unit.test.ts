import { describe, expect, it } from 'vitest'
import { checkLinearizable } from '../../../src/check/linearizability/check.ts'
import type { Model } from '../../../src/check/linearizability/model.ts'
import type { LinearizableModel } from '../../../src/check/linearizability/models.ts'
import { register } from '../../../src/check/linearizability/models.ts'
import { looksIndependent, pairOperations } from '../../../src/check/linearizability/operation.ts'
import { history } from './notation.ts'

type Row = readonly [title: string, model: LinearizableModel, verdict: 'valid' | 'invalid', line: string]

const table: readonly Row[] = [
  ['a read sees the write before it', 'register', 'valid', '0>write:1 0= 1>read 1=1'],
  ['a read misses the write before it', 'register', 'invalid', '0>write:1 0= 1>read 1=null'],
  ['a read may miss a concurrent write', 'register', 'valid', '0>write:1 1>read 1=null 0='],
  [
    'an overwritten value reappears',
    'register',
    'invalid',
    '0>write:1 0= 0>write:2 1>read 1=2 1>read 1=1 0=',
  ],
  [
    'a write without a response may take effect later',
    'register',
    'valid',
    '0>write:1 0? 1>read 1=null 1>read 1=1',
  ],
  [
    'a write without a response is seen and then disappears',
    'register',
    'invalid',
    '0>write:1 0? 1>read 1=1 1>read 1=null',
  ],
  ['a failed write is never seen', 'register', 'invalid', '0>write:1 0- 1>read 1=1'],
  [
    'a write without a response takes effect at most once',
    'register',
    'invalid',
    '0>write:1 0? 1>read 1=1 1>write:2 1= 1>read 1=2 1>read 1=1',
  ],
  [
    'two equal writes without a response can both take effect',
    'register',
    'valid',
    '0>write:1 0? 2>write:1 2? 1>read 1=1 1>write:2 1= 1>read 1=1',
  ],
  [
    'a write of the current value may be needed later',
    'register',
    'valid',
    '0>write:1 0= 1>write:1 2>write:2 2= 3>read 3=2 3>read 3=1 1=',
  ],
  ['keys do not depend on each other', 'register', 'valid', '0>write@x:1 0= 1>read@y 1=null'],
  ['one key is wrong', 'register', 'invalid', '0>write@x:1 0= 0>write@y:1 0= 1>read@y 1=null'],
  ['a cas expects the current value', 'cas-register', 'valid', '0>write:1 0= 1>cas:[1,2] 1= 0>read 0=2'],
  [
    'two cas operations succeed on the same value',
    'cas-register',
    'invalid',
    '0>write:1 0= 1>cas:[1,2] 2>cas:[1,3] 1= 2=',
  ],
  ['a cas fails although the value matches', 'cas-register', 'invalid', '0>write:1 0= 1>cas:[1,2] 1=!false'],
  [
    'a pending cas takes effect first, and a pending write later',
    'cas-register',
    'valid',
    '0>cas:[null,1] 0? 1>write:1 1? 2>read 2=1 2>write:2 2= 2>read 2=2 2>read 2=1',
  ],
  [
    'a pending cas takes effect before a pending write that started earlier',
    'cas-register',
    'valid',
    '1>write:1 1? 0>cas:[null,1] 0? 2>read 2=1 2>write:2 2= 2>read 2=2 2>read 2=1',
  ],
  ['concurrent appends may take either order', 'kv', 'valid', '0>append:"a" 1>append:"b" 0= 1= 2>get 2="ba"'],
  ['an append is lost', 'kv', 'invalid', '0>append:"a" 0= 1>append:"b" 1= 2>get 2="b"'],
  ['the second value is dequeued first', 'queue', 'invalid', '0>enqueue:1 0= 0>enqueue:2 0= 1>dequeue 1=2'],
  [
    'concurrent enqueues may take either order',
    'queue',
    'valid',
    '0>enqueue:1 1>enqueue:2 0= 1= 2>dequeue 2=2 2>dequeue 2=1',
  ],
  ['a value is dequeued twice', 'queue', 'invalid', '0>enqueue:1 0= 1>dequeue 2>dequeue 1=1 2=1'],
  [
    'a dequeue returns "empty" although the queue has a value',
    'queue',
    'invalid',
    '0>enqueue:1 0= 1>dequeue 1=null 2>dequeue 2=1',
  ],
  [
    'a dequeue without a response removed the first value',
    'queue',
    'valid',
    '0>enqueue:1 0= 0>enqueue:2 0= 3>dequeue 3? 1>dequeue 1=2',
  ],
  ['the bottom value is popped first', 'stack', 'invalid', '0>push:1 0= 0>push:2 0= 1>pop 1=1'],
  [
    'values are popped in reverse order',
    'stack',
    'valid',
    '0>push:1 0= 0>push:2 0= 1>pop 1=2 1>pop 1=1 1>pop 1=null',
  ],
  ['an element disappears', 'set', 'invalid', '0>add:1 0= 1>read 1=[]'],
  [
    'each of two reads sees only the element that the other misses',
    'set',
    'invalid',
    '0>add:1 1>add:2 2>read 3>read 2=[1] 3=[2] 0= 1=',
  ],
  ['an element is seen after its removal', 'set', 'invalid', '0>add:1 0= 0>remove:1 0= 1>contains:1 1=true'],
  ['an increment is lost', 'counter', 'invalid', '0>increment 0= 1>increment 1= 2>read 2=1'],
  [
    'a counter beyond 2^53',
    'counter',
    'valid',
    '0>add:9007199254740991 0= 0>add:9007199254740991 0= 0>increment 0=',
  ],
  ['two holders', 'lock', 'invalid', '0>acquire 0= 1>acquire 1='],
  ['another process releases the lock', 'lock', 'invalid', '0>acquire 0= 1>release 1='],
  ['an acquire overlaps with the release', 'lock', 'valid', '0>acquire 0= 0>release 1>acquire 1= 0='],
  ['anyone may release a mutex', 'mutex', 'valid', '0>acquire 0= 1>release 1= 2>acquire 2='],
  ['a mutex is held twice', 'mutex', 'invalid', '0>acquire 0= 1>acquire 1='],
  ['a free mutex is released', 'mutex', 'invalid', '0>acquire 0= 0>release 0= 1>release 1='],
  [
    'an acquire without a response took the mutex',
    'mutex',
    'valid',
    '0>acquire 0? 1>release 1= 2>acquire 2=',
  ],
  ['tokens grow', 'fenced-lock', 'valid', '0>acquire 0=1 0>release 0= 1>acquire 1=3'],
  [
    'an acquire without a response used the skipped token',
    'fenced-lock',
    'valid',
    '0>acquire 0=1 0>release 0= 1>acquire 1? 1>release 1= 2>acquire 2=3',
  ],
  [
    'no token is left for an acquire without a response',
    'fenced-lock',
    'invalid',
    '0>acquire 0=1 0>release 0= 1>acquire 1? 1>release 1= 2>acquire 2=2',
  ],
  ['a token is issued twice', 'fenced-lock', 'invalid', '0>acquire 0=2 0>release 0= 1>acquire 1=2'],
]

describe.each(['fast', 'search'])('%s', (way) => {
  it.each(table)('%s (%s): %s', (_, model, verdict, line) => {
    const result = checkLinearizable(pairOperations(history(line)), { model, fast: way === 'fast' })
    expect(result.verdict).toBe(verdict)
    expect(result.anomalies.length > 0).toBe(verdict === 'invalid')
  })
})

it('reports the operation that cannot be linearized and the longest linearizable prefix', () => {
  const operations = pairOperations(history('0>write:1 0= 0>write:1 0= 1>read 1=1 1>read 1=7 2>read 2=1'))
  const { anomalies } = checkLinearizable(operations, { model: 'register', unit: 'operation' })
  expect(anomalies[0]).toMatchObject({
    type: 'nonlinearizable',
    operations: expect.arrayContaining([expect.objectContaining({ operations: ['read → 7'] })]),
  })
  expect(anomalies[0]?.explanation).toMatch(/operations 6 to 7/)
  expect(anomalies[0]?.explanation).toMatch(/the history up to that point \(3 operations\)/)
})

it('splits pairs into key and value if keys are independent', () => {
  const events = history('0>write:["x",1] 0= 1>read:["y",null] 1=["y",null]')
  expect(
    checkLinearizable(pairOperations(events, { independent: true }), { model: 'register' }),
  ).toMatchObject({ verdict: 'valid', objects: 2 })
})

it.each([
  [
    'each read has [key, null]',
    '0>read:["x",null] 0=["x",null] 0>write:["x",1] 0= 0>read:["x",null] 0=["x",1]',
    true,
  ],
  ['a register that holds pairs', '0>write:["x",1] 0= 0>read 0=["x",1]', false],
  ['compare-and-set alone', '0>cas:[1,null] 0=', false],
])('detects pairs of key and value from the invocations: %s', (_, line, expected) => {
  expect(looksIndependent(history(line))).toBe(expected)
})

// 9 is pushed twice and popped three times.
const twenty = Array.from({ length: 20 }, (_, i) => `${i}>push:${i === 7 ? 9 : i}`).join(' ')
const popped = '0>pop 0=9 0>pop 0=9 0>pop 0=9'
const answered = Array.from({ length: 20 }, (_, i) => `${i}=`).join(' ')

it('returns unknown with a reason when time is up', () => {
  const operations = pairOperations(history(`${twenty} ${answered} ${popped}`))
  const verdict = checkLinearizable(operations, { model: 'stack', expired: () => true })
  expect(verdict).toMatchObject({ verdict: 'unknown', reason: 'time is up', anomalies: [] })
})

it('returns unknown with a reason if there are too many configurations', () => {
  const operations = pairOperations(history(`${twenty} ${answered} ${popped}`))
  const verdict = checkLinearizable(operations, { model: 'stack', maxConfigurations: 10_000 })
  expect(verdict).toMatchObject({ verdict: 'unknown', reason: expect.stringMatching(/more than 10000 ways/) })
})

it('rejects an operation that the queue does not have', () => {
  const operations = pairOperations(history('0>enqueue:1 0= 1>drain 1=[1]'))
  expect(() => checkLinearizable(operations, { model: 'queue' })).toThrow(
    expect.objectContaining({ code: 'HISTORY_OPERATION' }),
  )
})

it.each([
  ['valid', '0>write:[1,2] 1>read 1=1 1>read 1=2 0='],
  ['invalid', '0>write:[1,2] 1>read 1=2 1>read 1=1 0='],
])('applies the steps of a custom model in order: %s', (verdict, line) => {
  const steps: Model['steps'] = (operations) =>
    operations.flatMap((partOf) => {
      if (!Array.isArray(partOf.input)) return partOf
      const after = { ...partOf, input: partOf.input[0], partOf }
      return [after, { ...partOf, input: partOf.input[1], partOf, after }]
    })
  const model = { ...register(), steps }
  expect(checkLinearizable(pairOperations(history(line)), { model }).verdict).toBe(verdict)
})

describe('a custom model', () => {
  // A register that rounds down to even numbers. All hashes collide on purpose, so `equal` must decide.
  const even: Model<{ n: number }> = {
    name: 'even',
    init: () => ({ n: 0 }),
    step: (state, { f, input, output, known }) => {
      if (f === 'write') return { n: (input as number) - ((input as number) % 2) }
      return !known || output === state.n ? state : undefined
    },
    hash: () => 1,
    equal: (a, b) => a.n === b.n,
    partition: ({ process }) => (process === 9 ? 'other' : 'one'),
  }
  it.each([
    ['valid', '0>write:3 0= 1>read 1=2 9>read 9=0'],
    ['invalid', '0>write:3 0= 1>read 1=3'],
  ])('is %s', (verdict, line) => {
    const operations = pairOperations(history(line))
    expect(checkLinearizable(operations, { model: even })).toMatchObject({ verdict, model: 'even' })
  })
})

it.each([
  ['0>read 0>read', /invokes read before its read \(operation 0\) has ended/],
  ['0=1', /process 0 has no operation in flight/],
])('%s is malformed', (line, problem) => {
  expect(() => pairOperations(history(line))).toThrow(problem)
})

it('refuses an operation that the model does not have', () => {
  expect(() => checkLinearizable(pairOperations(history('0>push:1 0=')), { model: 'queue' })).toThrow(
    expect.objectContaining({ code: 'HISTORY_OPERATION' }),
  )
})

it('accepts 20,000 operations of ten clients on one key, and detects one wrong result', () => {
  const { events, seen } = busyRegister(20_000)
  expect(seen).toBeGreaterThan(1_000)
  const operations = pairOperations(events)
  expect(checkLinearizable(operations, { model: 'cas-register' }).verdict).toBe('valid')
  const broken = operations.map((o, i) => (i === 19_000 ? { ...o, f: 'read', input: null, output: 77 } : o))
  expect(checkLinearizable(broken, { model: 'cas-register' }).verdict).toBe('invalid')
})

function busyRegister(count: number): { events: ReturnType<typeof history>; seen: number } {
  const events: ReturnType<typeof history> = []
  let random = 1
  const below = (n: number): number => {
    random = (Math.imul(random, 1_103_515_245) + 12_345) >>> 0
    return Math.floor((random / 2 ** 32) * n)
  }
  type InFlight = { f: string; value: unknown; answer?: unknown; result?: boolean }
  const inFlight = new Map<number, InFlight>()
  let state: number | null = null
  let seen = 0
  const invoke = (process: number): void => {
    const f = ['read', 'write', 'cas'][below(3)] as string
    const value = f === 'read' ? null : f === 'write' ? below(5) : [below(5), below(5)]
    inFlight.set(process, { f, value })
    events.push({ type: 'invoke', process, f, value })
  }
  const apply = (operation: InFlight): void => {
    const { f, value } = operation
    operation.answer = f === 'read' ? state : value
    if (f === 'write') state = value as number
    if (f === 'cas') {
      operation.result = state === (value as number[])[0]
      if (operation.result) state = (value as number[])[1] as number
    }
    if (f === 'read' && state !== null) seen++
    if (operation.answer === null) operation.answer = undefined
    operation.answer ??= 'nil'
  }
  const complete = (process: number, operation: InFlight): void => {
    inFlight.delete(process)
    const { f, answer, result } = operation
    events.push({
      type: 'ok',
      process,
      f,
      value: answer === 'nil' ? null : answer,
      ...(result === false ? { result } : {}),
    })
  }
  for (let begun = 0; begun < count || inFlight.size > 0; ) {
    const process = below(10)
    const operation = inFlight.get(process)
    if (operation === undefined) {
      if (begun >= count) continue
      begun++
      invoke(process)
    } else if (operation.answer === undefined) apply(operation)
    else complete(process, operation)
  }
  return { events, seen }
}
