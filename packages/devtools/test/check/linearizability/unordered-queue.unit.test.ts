/** Tests the model `unordered-queue` with examples and against a brute-force search. */
import { expect, it } from 'vitest'
import { casesOf, SEED } from '../../../../../test/support/random-cases.ts'
import type { HistoryEvent } from '../../../src/check/event.ts'
import { checkLinearizable } from '../../../src/check/linearizability/check.ts'
import { type Operation, pairOperations } from '../../../src/check/linearizability/operation.ts'
import { seeded } from '../../../src/race/scheduler/random.ts'
import { history } from './notation.ts'

const model = 'unordered-queue'

it.each([
  ['dequeuing in another order', 'valid', '0>enqueue:1 0= 0>enqueue:2 0= 1>dequeue 1=2 1>dequeue 1=1'],
  ['a dequeue before its enqueue', 'invalid', '1>dequeue 1=1 0>enqueue:1 0='],
  ['a dequeue during its enqueue', 'valid', '1>dequeue 0>enqueue:1 1=1'],
  ['dequeuing a value twice', 'invalid', '0>enqueue:1 0= 1>dequeue 1=1 1>dequeue 1=1'],
  [
    'enqueuing and dequeuing a value twice',
    'valid',
    '0>enqueue:1 0= 0>enqueue:1 0= 1>dequeue 1=1 1>dequeue 1=1',
  ],
  ['dequeuing a value that was never enqueued', 'invalid', '0>enqueue:1 0= 1>dequeue 1=2'],
  ['"empty" although the queue has a value', 'invalid', '0>enqueue:1 0= 1>dequeue 1=null 2>dequeue 2=1'],
  ['"empty" after a dequeue without a response', 'valid', '0>enqueue:1 0= 3>dequeue 3? 1>dequeue 1=null'],
  [
    '"empty" after two enqueues and one dequeue without a response',
    'invalid',
    '0>enqueue:1 0= 0>enqueue:2 0= 3>dequeue 3? 1>dequeue 1=null',
  ],
  [
    '"empty" although the value is dequeued later',
    'invalid',
    '0>enqueue:1 0= 3>dequeue 3? 1>dequeue 1=null 1>dequeue 1=1',
  ],
  ['dequeuing a value of another key', 'invalid', '0>enqueue@x:1 0= 1>dequeue@y 1=1'],
])('%s is %s: %s', (_, verdict, line) => {
  expect(checkLinearizable(pairOperations(history(line)), { model }).verdict).toBe(verdict)
})

/** Tries every order, and every value that a dequeue without a response could have removed. */
function allowedByForce(operations: readonly Operation[]): boolean {
  const go = (left: readonly Operation[], bag: readonly unknown[]): boolean => {
    if (left.every((o) => !o.known)) return true
    const firstAnswer = Math.min(...left.map((o) => o.completedAt))
    const minus = (at: number): unknown[] => bag.toSpliced(at, 1)
    return left.some((o) => {
      if (o.invokedAt > firstAnswer) return false
      const without = left.filter((other) => other !== o)
      if (o.f === 'enqueue') return go(without, [...bag, o.input])
      if (!o.known) return bag.some((_, at) => go(without, minus(at)))
      if (o.output === null) return bag.length === 0 && go(without, bag)
      return bag.includes(o.output) && go(without, minus(bag.indexOf(o.output)))
    })
  }
  return go(operations, [])
}

function drawn(random: () => number, unique: boolean): HistoryEvent[] {
  const events: HistoryEvent[] = []
  const open = new Map<number, string>()
  const below = (n: number): number => Math.floor(random() * n)
  let [put, fresh] = [0, 3]
  const names = [0, 1, 2]
  for (let n = 0; n < 12; n++) {
    const slot = below(3)
    const process = names[slot] as number
    const f = open.get(process)
    if (f === undefined) {
      const begun = random() < 0.5 ? 'enqueue' : 'dequeue'
      open.set(process, begun)
      const value = begun === 'enqueue' ? (unique ? ++put : 1 + below(2)) : null
      events.push({ process, type: 'invoke', f: begun, value })
      continue
    }
    open.delete(process)
    if (random() < 0.25) {
      events.push({ process, type: 'info', f })
      names[slot] = fresh++
    } else if (f === 'enqueue') events.push({ process, type: 'ok', f })
    else {
      const any = (): number => 1 + below(unique ? Math.max(put, 1) : 2)
      const value = random() < 0.3 ? null : any()
      events.push({ process, type: 'ok', f, value })
    }
  }
  return events
}

it.each([true, false])('agrees with a brute-force search (unique values: %s)', (unique) => {
  const runs = casesOf(800)
  const seen = { valid: 0, invalid: 0 }
  for (let seed = SEED; seed < SEED + runs; seed++) {
    const operations = pairOperations(drawn(seeded(seed), unique))
    const expected = allowedByForce(operations) ? 'valid' : 'invalid'
    seen[expected]++
    for (const fast of [true, false]) {
      expect(checkLinearizable(operations, { model, fast }).verdict, `seed ${seed}, ${fast}`).toBe(expected)
    }
  }
  expect(Math.min(seen.valid, seen.invalid)).toBeGreaterThan(runs / 10)
})
