import { describe, expect, it } from 'vitest'
import { casesOf, SEED } from '#support/random/cases'
import { fc } from '#support/random/fast-check'
import {
  compareVectors,
  gCounter,
  lastWriterWins,
  type Mergeable,
  mergeable,
  multiValue,
  observedRemoveSet,
  pnCounter,
} from '../../../src/replication/crdt/index.ts'
import { assertMergeLaws, brokenMergeLaw } from './merge-laws.ts'

/** A `Mergeable` with a generator of random operations. */
interface Case<S, Op> {
  readonly kind: Mergeable<S>
  readonly operations: fc.Arbitrary<Op>
  readonly apply: (state: S, replica: string, op: Op) => S
}
const define = <S, Op>(given: Case<S, Op>): Case<S, Op> => given

const few = fc.constantFrom('x', 'y', 'z')
// Use only a few distinct times and replica names, so that different values often get equal stamps.
const stamps = fc.record({
  wallMs: fc.nat({ max: 1 }),
  logical: fc.nat({ max: 1 }),
  replica: fc.constantFrom('a', 'b'),
})
const register = lastWriterWins<string>()
const siblings = multiValue<string>()
const set = observedRemoveSet<string>()
const largest = mergeable<number>({ kind: 'largest', empty: 0, merge: Math.max })

const cases = {
  'grow counter': define({
    kind: gCounter,
    operations: fc.integer({ min: 1, max: 3 }),
    apply: gCounter.increment,
  }),
  'up-down counter': define({
    kind: pnCounter,
    operations: fc.constantFrom(-2, -1, 1, 2),
    apply: pnCounter.add,
  }),
  'last writer wins': define({
    kind: register,
    operations: fc.tuple(stamps, few),
    apply: (state, _, [stamp, value]) => register.write(state, stamp, value),
  }),
  'multi-value register': define({
    kind: siblings,
    operations: fc.tuple(fc.constantFrom('write', 'blind write', 'clear'), few),
    apply(state, replica, [what, value]) {
      if (what === 'clear') return siblings.clear(state, replica)
      return siblings.write(state, replica, value, what === 'write' ? state.context : new Map())
    },
  }),
  'observed-remove set': define({
    kind: set,
    operations: fc.tuple(fc.boolean(), few),
    apply: (state, replica, [adds, element]) => (adds ? set.add : set.remove)(state, replica, element),
  }),
  'custom: the larger number': define({
    kind: largest,
    operations: fc.nat({ max: 5 }),
    apply: (state, _, op) => Math.max(state, op),
  }),
}

describe('the laws of merging hold for', () => {
  for (const [name, given] of Object.entries(cases))
    it(name, async () => {
      await assertMergeLaws(fc, given as Case<unknown, unknown>, { seed: SEED, numRuns: casesOf(60) })
    })
})

describe('the merge law checker finds', () => {
  const broken = <S, Op>(given: Case<S, Op>, changed: Partial<Mergeable<S>>): Case<S, Op> => ({
    ...given,
    kind: { ...given.kind, ...changed },
  })
  const wrong: [string, Case<never, never>, RegExp][] = [
    [
      'a merge in which each side resolves a tie in its own favor',
      broken(cases['last writer wins'], {
        compare: undefined as never,
        merge: (a, b) => (a === null || (b !== null && b.stamp.wallMs > a.stamp.wallMs) ? b : a),
      }) as never,
      /law "commutative/,
    ],
    [
      'a sum that counts a merge twice',
      broken(cases['grow counter'], {
        merge: (a, b) => {
          const sum = new Map(a)
          for (const [replica, count] of b) sum.set(replica, count + (a.get(replica) ?? 0))
          return sum
        },
      }) as never,
      /law "idempotent/,
    ],
    [
      'a set that ignores contexts and restores removed elements',
      broken(cases['observed-remove set'], {
        compare: undefined as never,
        merge: (a, b) => ({
          context: set.merge(a, b).context,
          entries: new Map([...a.entries, ...b.entries]),
        }),
      }) as never,
      /law "(inflation|commutative|monotone|associative)/,
    ],
    [
      'an average',
      {
        kind: mergeable({ kind: 'average', empty: 0, merge: (a: number, b: number) => (a + b) / 2 }),
        operations: fc.nat({ max: 5 }),
        apply: (_: number, __: string, op: number) => op,
      } as never,
      /law "(identity|inflation|associative)/,
    ],
    [
      'a comparison that reports concurrent states as equal',
      broken(cases['multi-value register'], {
        compare: (a, b) => {
          const order = compareVectors(a.context, b.context)
          return order === 'concurrent' ? 'equal' : order
        },
      }) as never,
      /law "order/,
    ],
    [
      'an encoding that loses part of the state',
      broken(cases['up-down counter'], {
        decode: (json) => ({ ...pnCounter.decode(json), downs: new Map() }),
      }) as never,
      /law "(encoding|idempotent)/,
    ],
  ]
  it.each(wrong)('%s', async (_, given, law) => {
    await expect(assertMergeLaws(fc, given, { seed: 1, numRuns: 300 })).rejects.toMatchObject({
      cause: { message: expect.stringMatching(law) },
    })
  })

  it('a broken law in a list of states, without fast-check', () => {
    expect(brokenMergeLaw(largest, [0, 1, 5])).toBeUndefined()
    expect(brokenMergeLaw({ ...largest, merge: (a) => a }, [0, 1])).toMatchObject({
      law: 'identity',
      states: ['1'],
    })
  })
})
