/** Jepsen's `drain`: one operation of a queue that dequeues until it is empty. */
import { describe, expect, it } from 'vitest'
import { checkHistory } from '../../../src/history/check-history.ts'
import type { HistoryEvent } from '../../../src/history/event.ts'
import { checkLinearizable } from '../../../src/history/linearizability/check.ts'
import { type Operation, pairOperations } from '../../../src/history/linearizability/operation.ts'
import { seeded } from '../../../src/race/random.ts'
import { casesOf, SEED } from '../../support/random-cases.ts'
import { history } from './notation.ts'
import { mutate } from './simulated.ts'

const table: readonly (readonly [title: string, verdict: 'valid' | 'invalid', line: string])[] = [
  ['returns all values in order', 'valid', '0>enqueue:1 0= 0>enqueue:2 0= 1>drain 1=[1,2]'],
  ['finds an empty queue', 'valid', '1>drain 1=[]'],
  ['returns values in the wrong order', 'invalid', '0>enqueue:1 0= 0>enqueue:2 0= 1>drain 1=[2,1]'],
  ['misses a value', 'invalid', '0>enqueue:1 0= 0>enqueue:2 0= 1>drain 1=[1]'],
  ['returns a value that was never enqueued', 'invalid', '0>enqueue:1 0= 1>drain 1=[1,2]'],
  ['returns a value twice', 'invalid', '0>enqueue:1 0= 1>drain 1=[1,1]'],
  ['misses a concurrent enqueue', 'valid', '1>drain 0>enqueue:1 0= 2>drain 1=[] 2=[1]'],
  ['sees a concurrent enqueue', 'valid', '1>drain 0>enqueue:1 0= 1=[1]'],
  [
    'interleaves with a dequeue',
    'valid',
    '0>enqueue:1 0= 0>enqueue:2 0= 0>enqueue:3 0= 1>drain 2>dequeue 2=2 1=[1,3]',
  ],
  [
    'interleaves with another drain',
    'valid',
    '0>enqueue:1 0= 0>enqueue:2 0= 0>enqueue:3 0= 1>drain 2>drain 1=[2] 2=[1,3]',
  ],
  [
    'interleaves with another drain, in the wrong order',
    'invalid',
    '0>enqueue:1 0= 0>enqueue:2 0= 0>enqueue:3 0= 1>drain 2>drain 1=[2] 2=[3,1]',
  ],
  ['returns concurrent enqueues in either order', 'valid', '0>enqueue:1 3>enqueue:2 0= 3= 1>drain 1=[2,1]'],
  [
    'reverses two ordered enqueues around a concurrent enqueue',
    'invalid',
    '0>enqueue:1 3>enqueue:2 0= 4>enqueue:3 3= 4= 1>drain 1=[3,2,1]',
  ],
  ['returns nothing although a value remains', 'invalid', '0>enqueue:1 0= 1>drain 1=[] 2>dequeue 2=1'],
  ['returns repeated values', 'valid', '0>enqueue:1 0= 0>enqueue:1 0= 1>drain 1=[1,1]'],
  [
    'shares repeated values with a dequeue that completes first',
    'valid',
    '0>enqueue:1 0= 0>enqueue:1 0= 1>drain 2>dequeue 2=1 1=[1]',
  ],
  ['returns a repeated value too often', 'invalid', '0>enqueue:1 0= 0>enqueue:1 0= 1>drain 1=[1,1,1]'],
  [
    'shares repeated values with another drain',
    'valid',
    '0>enqueue:1 0= 0>enqueue:2 0= 0>enqueue:1 0= 1>drain 2>drain 1=[1] 2=[1,2]',
  ],
  [
    'returns a late value after which the queue was never empty',
    'invalid',
    '1>drain 0>enqueue:1 0= 2>enqueue:9 0>enqueue:2 0= 3>dequeue 3=1 2= 1=[9] 3>dequeue 3=2',
  ],
  [
    'without a response removes some values',
    'valid',
    '0>enqueue:1 0= 0>enqueue:2 0= 0>enqueue:3 0= 1>drain 1? 2>dequeue 2=3',
  ],
  [
    'without a response removes values that are enqueued later',
    'valid',
    '1>drain 1? 0>enqueue:1 0= 0>enqueue:2 0= 2>dequeue 2=null',
  ],
  ['without a response removes nothing', 'valid', '0>enqueue:1 0= 1>drain 1? 2>drain 2=[1]'],
  ['without a response cannot add values', 'invalid', '0>enqueue:1 0= 1>drain 1? 2>drain 2=[2]'],
  [
    'without a response cannot remove a value before its invocation',
    'invalid',
    '0>enqueue:1 0= 2>dequeue 2=null 1>drain 1?',
  ],
  ['that failed removes nothing', 'invalid', '0>enqueue:1 0= 1>drain 1- 2>dequeue 2=null'],
]

/**
 * Tries every order of all steps, independently of the model. A drain dequeues until the queue is empty.
 * A drain without a response may have removed any number of values.
 */
function allowedByForce(operations: readonly Operation[]): boolean {
  const go = (
    left: readonly Operation[],
    queue: readonly unknown[],
    taken: ReadonlyMap<Operation, number>,
  ): boolean => {
    if (left.every((o) => !o.known)) return true
    const firstAnswer = Math.min(...left.map((o) => o.completedAt))
    return left.some((o) => {
      if (o.invokedAt > firstAnswer) return false
      const without = left.filter((other) => other !== o)
      const [head, ...tail] = queue
      if (o.f === 'enqueue') return go(without, [...queue, o.input], taken)
      if (o.f === 'dequeue') {
        if (!o.known || (queue.length > 0 && o.output === head)) return go(without, tail, taken)
        return queue.length === 0 && o.output === null && go(without, queue, taken)
      }
      if (!o.known) return queue.length > 0 && go(left, tail, taken)
      const answered = o.output as readonly unknown[]
      const at = taken.get(o) ?? 0
      if (at === answered.length) return queue.length === 0 && go(without, queue, taken)
      return queue.length > 0 && head === answered[at] && go(left, tail, new Map(taken).set(o, at + 1))
    })
  }
  return go(operations, [], new Map())
}

/** Simulates clients that run random operations on a correct queue. A drain removes one value at a time. */
function simulate(random: () => number, values: 'unique' | 'repeated'): HistoryEvent[] {
  interface Client {
    process: number
    f?: string
    value?: unknown
    done?: boolean
    answer?: unknown
    list?: unknown[]
  }
  const events: HistoryEvent[] = []
  const clients: Client[] = [0, 1, 2].map((process) => ({ process }))
  const queue: unknown[] = []
  let [begun, named, put] = [0, 3, 0]
  const most = 4 + Math.floor(random() * 3)
  while (begun < most || clients.some(({ f }) => f !== undefined)) {
    const client = clients[Math.floor(random() * clients.length)] as Client
    const { process, f } = client
    if (f === undefined) {
      if (begun++ >= most) continue
      const kind = random()
      client.f = kind < 0.5 ? 'enqueue' : kind < 0.65 ? 'dequeue' : 'drain'
      client.value =
        client.f === 'enqueue' ? (values === 'unique' ? ++put : 1 + Math.floor(random() * 2)) : null
      client.list = []
      client.done = false
      events.push({ type: 'invoke', process, f: client.f, value: client.value })
    } else if (random() < 0.08) {
      events.push({ type: 'info', process, f })
      clients[clients.indexOf(client)] = { process: named++ }
    } else if (client.done === true) {
      events.push({ type: 'ok', process, f, value: f === 'enqueue' ? client.value : client.answer })
      delete client.f
    } else if (f === 'enqueue') client.done = queue.push(client.value) > 0
    else if (f === 'dequeue') Object.assign(client, { done: true, answer: queue.shift() ?? null })
    else if (queue.length > 0) client.list?.push(queue.shift())
    else Object.assign(client, { done: true, answer: client.list })
  }
  return events
}

/** Changes the result of a random drain. */
function changeDrain(events: readonly HistoryEvent[], random: () => number): HistoryEvent[] {
  const drains = events.flatMap(({ f, type }, at) => (f === 'drain' && type === 'ok' ? at : []))
  const at = drains[Math.floor(random() * drains.length)]
  if (at === undefined) return [...events]
  const list = [...((events[at] as HistoryEvent).value as unknown[])]
  const [i, j] = [Math.floor(random() * list.length), Math.floor(random() * (list.length + 1))]
  const [one] = list.splice(i, 1)
  if (one === undefined || random() < 0.3) list.splice(j, 0, 1 + Math.floor(random() * 4))
  else if (random() < 0.7) list.splice(j, 0, one)
  return events.with(at, { ...(events[at] as HistoryEvent), value: list })
}

/** Returns whether a drain returned a single value or a dequeue returned a list. */
function hasWrongShape({ f, type, value }: HistoryEvent): boolean {
  return type === 'ok' && f !== 'enqueue' && Array.isArray(value) !== (f === 'drain')
}

const runs = casesOf(300)

describe('a drain', () => {
  it.each(table)('%s: %s', (_, verdict, line) => {
    const operations = pairOperations(history(line))
    expect(allowedByForce(operations) ? 'valid' : 'invalid').toBe(verdict)
    expect(checkLinearizable(operations, { model: 'queue' }).verdict).toBe(verdict)
    expect(checkLinearizable(operations, { model: 'queue', fast: false }).verdict).toBe(verdict)
  })

  it.each(['unique', 'repeated'] as const)(
    'gets the same verdict as a brute-force search, with %s values',
    (values) => {
      const seen = { valid: 0, invalid: 0 }
      for (let seed = SEED; seed < SEED + runs; seed++) {
        const random = seeded(seed)
        let events = simulate(random, values)
        for (let n = Math.floor(random() * 3); n > 0; n--) {
          const changed = random() < 0.5 ? changeDrain(events, random) : mutate(events, random)
          if (!changed.some(hasWrongShape)) events = changed
        }
        const operations = pairOperations(events)
        const expected = allowedByForce(operations) ? 'valid' : 'invalid'
        seen[expected]++
        expect(checkLinearizable(operations, { model: 'queue' }).verdict, `seed ${seed}`).toBe(expected)
        expect(checkLinearizable(operations, { model: 'queue', fast: false }).verdict, `seed ${seed}`).toBe(
          expected,
        )
      }
      expect(Math.min(seen.valid, seen.invalid)).toBeGreaterThan(runs / 10)
    },
  )

  it('is parsed from Jepsen’s EDN with independent keys', () => {
    const text = `{:process 0, :type :invoke, :f :enqueue, :value [x 1]}
{:process 0, :type :ok, :f :enqueue, :value [x 1]}
{:process :nemesis, :type :info, :f :start, :value nil}
{:process 1, :type :invoke, :f :drain, :value [x nil]}
{:process 1, :type :ok, :f :drain, :value [x (1)]}
{:process 2, :type :invoke, :f :drain, :value [y nil]}
{:process 2, :type :info, :f :drain, :value [y [1]], :error :timeout}
`
    const bytes = (edn: string): Uint8Array => new TextEncoder().encode(edn)
    expect(checkHistory({ bytes: bytes(text) }, { model: 'queue' }).verdict).toBe('valid')
    const wrong = text.replace('(1)', '()')
    expect(checkHistory({ bytes: bytes(wrong) }, { model: 'queue' })).toMatchObject({
      verdict: 'invalid',
      anomalies: [
        {
          explanation: expect.stringMatching(
            /^Key "?x"?: drain → \[\] of process 1 \(lines 4 to 5\): It reported that the queue was empty/,
          ),
        },
      ],
    })
  })

  it('is rejected with its line if its result is not a list', () => {
    const lines = (value: string): string =>
      `{"process":1,"type":"invoke","f":"drain"}\n{"process":1,"type":"ok","f":"drain"${value}}\n`
    const verdict = (text: string): string =>
      checkHistory({ bytes: new TextEncoder().encode(text) }, { model: 'queue', format: 'jsonl' }).verdict
    expect(verdict(lines(',"value":[]'))).toBe('valid')
    for (const value of [
      '',
      ',"value":null',
      ',"value":3',
      ',"value":[null]',
      ',"value":{"a":1}',
      ',"result":false',
    ]) {
      expect(() => verdict(lines(value)), value).toThrow(
        /^malformed history, line 2: a drain must return the list/,
      )
    }
  })

  it('is reported as one operation, and ends the longest prefix only at its response', () => {
    const events = history('0>enqueue:1 0= 0>enqueue:2 0= 1>drain 2>dequeue 2=null 1=[2,1]')
    for (const fast of [true, false]) {
      const { anomalies } = checkLinearizable(pairOperations(events), {
        model: 'queue',
        unit: 'operation',
        fast,
      })
      expect(anomalies[0]?.prefix, `fast: ${fast}`).toMatchObject({
        before: { name: 'operation 4', operations: ['drain → [2,1]'] },
        operations: 3,
      })
    }
  })
})
