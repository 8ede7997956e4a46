import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { casesOf, SEED } from '../../../../../test/support/random-cases.ts'
import type { HistoryEvent } from '../../../src/check/event.ts'
import { checkLinearizable } from '../../../src/check/linearizability/check.ts'
import { type LinearizableModel, linearizableModel } from '../../../src/check/linearizability/models.ts'
import { type Operation, pairOperations } from '../../../src/check/linearizability/operation.ts'
import { linearizableByForce } from './brute-force.ts'

/** A random operation with its result. If `info` is true, its response is lost. */
interface Drawn {
  readonly f: string
  readonly value: unknown
  readonly answer: unknown
  readonly info: boolean
}

interface Case {
  readonly model: LinearizableModel
  /** Whether all written values are distinct, which enables the fast checks. */
  readonly unique: boolean
  readonly operations: fc.Arbitrary<{ f: string; value: unknown; answer: unknown }>
}

const small = fc.integer({ min: 1, max: 3 })
const maybe = fc.option(small, { nil: null })
const op = (
  f: string,
  value: fc.Arbitrary<unknown>,
  answer?: fc.Arbitrary<unknown>,
): fc.Arbitrary<{ f: string; value: unknown; answer: unknown }> =>
  fc.record({ f: fc.constant(f), value, answer: answer ?? fc.constant(undefined) })
const none = fc.constant(null)
const subset = fc.subarray([1, 2, 3, 4])

const cases: readonly Case[] = [
  { model: 'register', unique: false, operations: fc.oneof(op('read', none, maybe), op('write', small)) },
  { model: 'register', unique: true, operations: fc.oneof(op('read', none, maybe), op('write', small)) },
  {
    model: 'cas-register',
    unique: false,
    operations: fc.oneof(
      op('read', none, maybe),
      op('write', small),
      op('cas', fc.tuple(maybe, small), fc.constantFrom(undefined, false)),
    ),
  },
  {
    model: 'kv',
    unique: false,
    operations: fc.oneof(
      op('get', none, fc.constantFrom(null, 'a', 'b', 'ab', 'ba', 'aa')),
      op('put', fc.constantFrom('a', 'b')),
      op('append', fc.constantFrom('a', 'b')),
      op('delete', none),
      op(
        'cas',
        fc.tuple(fc.constantFrom('a', 'ab'), fc.constantFrom('a', 'b')),
        fc.constantFrom(undefined, false),
      ),
    ),
  },
  { model: 'queue', unique: false, operations: fc.oneof(op('enqueue', small), op('dequeue', none, maybe)) },
  { model: 'queue', unique: true, operations: fc.oneof(op('enqueue', small), op('dequeue', none, maybe)) },
  { model: 'stack', unique: true, operations: fc.oneof(op('push', small), op('pop', none, maybe)) },
  { model: 'stack', unique: false, operations: fc.oneof(op('push', small), op('pop', none, maybe)) },
  {
    model: 'set',
    unique: false,
    operations: fc.oneof(
      op('add', small, fc.constantFrom(undefined, true, false)),
      op('remove', small),
      op('contains', small, fc.boolean()),
      op('read', none, subset),
    ),
  },
  {
    model: 'set',
    unique: false,
    operations: fc.oneof(op('add', small), op('remove', small), op('contains', small, fc.boolean())),
  },
  { model: 'set', unique: true, operations: fc.oneof(op('add', small), op('read', none, subset)) },
  {
    model: 'counter',
    unique: false,
    operations: fc.oneof(
      op('read', none, fc.integer({ min: -1, max: 4 })),
      op('increment', none),
      op('add', small),
    ),
  },
  {
    model: 'lock',
    unique: false,
    operations: fc.oneof(op('acquire', none, fc.constantFrom(undefined, false)), op('release', none)),
  },
  {
    model: 'mutex',
    unique: false,
    operations: fc.oneof(op('acquire', none, fc.constantFrom(undefined, false)), op('release', none)),
  },
  {
    model: 'fenced-lock',
    unique: false,
    operations: fc.oneof(op('acquire', none, small), op('release', none)),
  },
]

const PROCESSES = 3

/**
 * Builds a history. Each element of `order` selects a process, which completes its current operation or
 * starts a new operation.
 */
function build(drawn: readonly Drawn[], order: readonly number[], unique: boolean): HistoryEvent[] {
  const events: HistoryEvent[] = []
  const inFlight = new Map<number, Drawn>()
  // After a lost response, a new process replaces the old process, as in Jepsen.
  const names = Array.from({ length: PROCESSES }, (_, i) => i)
  let fresh = PROCESSES
  let next = 0
  let values = 0
  for (const turn of order) {
    const slot = turn % PROCESSES
    const process = names[slot] as number
    const current = inFlight.get(slot)
    if (current === undefined) {
      let begun = drawn[next++]
      if (begun === undefined) continue
      if (unique && begun.value !== null) begun = { ...begun, value: ++values }
      inFlight.set(slot, begun)
      events.push({ type: 'invoke', process, f: begun.f, value: begun.value })
    } else {
      inFlight.delete(slot)
      if (current.info) {
        events.push({ type: 'info', process, f: current.f })
        names[slot] = fresh++
      } else if (current.answer === false || typeof current.answer === 'boolean') {
        events.push({ type: 'ok', process, f: current.f, result: current.answer })
      } else if (current.answer === undefined) events.push({ type: 'ok', process, f: current.f })
      else events.push({ type: 'ok', process, f: current.f, value: current.answer })
    }
  }
  return events
}

const runs = casesOf(300)

describe('the checker agrees with trying every order', () => {
  it.each(cases.map((c) => [`${c.model}${c.unique ? ', unique values' : ''}`, c] as const))(
    '%s',
    (_, { model, unique, operations }) => {
      const drawn = fc.array(
        operations.chain((o) => fc.boolean().chain((a) => fc.boolean().map((b) => ({ ...o, info: a && b })))),
        { minLength: 1, maxLength: 7 },
      )
      const order = fc.array(fc.nat({ max: PROCESSES - 1 }), { minLength: 8, maxLength: 18 })
      const seen = { valid: 0, invalid: 0 }
      fc.assert(
        fc.property(drawn, order, (all, turns) => {
          const events = build(all, turns, unique)
          const paired: Operation[] = pairOperations(events)
          const byForce = (until: number): boolean =>
            linearizableByForce(pairOperations(events.slice(0, until)), linearizableModel(model))
          const expected = linearizableByForce(paired, linearizableModel(model)) ? 'valid' : 'invalid'
          seen[expected]++
          for (const fast of [true, false]) {
            const { verdict, anomalies } = checkLinearizable(paired, { model, fast })
            expect(verdict).toBe(expected)
            for (const { prefix } of anomalies) {
              // The reported prefix of the history must be linearizable, except for sets. The checker handles
              // each set element separately, so another element can make that prefix invalid.
              const until = prefix?.before.completedAt
              if (until === undefined) continue
              if (model !== 'set') expect(byForce(until)).toBe(true)
              expect(byForce(until + 1)).toBe(false)
            }
          }
          // Even if the search reaches its limit immediately, the verdict must not be wrong.
          expect([expected, 'unknown']).toContain(
            checkLinearizable(paired, { model, maxConfigurations: 1 }).verdict,
          )
        }),
        { seed: SEED, numRuns: runs },
      )
      // Both valid and invalid histories must be frequent. Otherwise the comparison would prove little.
      expect(Math.min(seen.valid, seen.invalid)).toBeGreaterThan(runs / 30)
    },
  )
})
