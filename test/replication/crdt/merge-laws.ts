import * as v from 'valibot'
import { checkArguments, hasMethods, isList } from '../../../src/core/validation/arguments.ts'
import { canonicalJson } from '../../../src/core/validation/json.ts'
import {
  count,
  functionOf,
  objectWith,
  resolveOptions,
  valueThat,
} from '../../../src/core/validation/option-schemas.ts'
import { type Mergeable, sameState } from '../../../src/replication/crdt/index.ts'

const MERGEABLE_METHODS = ['merge', 'encode', 'decode']

/** A violated merge law. `states` holds the counterexample as JSON. */
export interface BrokenLaw {
  readonly law:
    | 'identity'
    | 'idempotent'
    | 'commutative'
    | 'associative'
    | 'monotone'
    | 'inflation'
    | 'order'
    | 'encoding'
    | 'convergence'
  readonly states: readonly string[]
}

/**
 * Checks the merge laws for every state, pair and triple. Returns the first violation, or undefined.
 *
 * Takes O(n³) merges for n states. All states must come from the same execution. Unrelated states can cause
 * false violations, for example if they use the same write id for different values.
 */
export function brokenMergeLaw<S>(kind: Mergeable<S>, states: readonly S[]): BrokenLaw | undefined {
  checkArguments(
    'brokenMergeLaw',
    hasMethods('kind', kind, 'a mergeable type', ...MERGEABLE_METHODS),
    isList('states', states),
  )
  const same = (a: S, b: S) => sameState(kind, a, b)
  const { merge, empty } = kind
  const broken = (law: BrokenLaw['law'], ...states: S[]): BrokenLaw => ({
    law,
    states: encodeStates(kind, ...states),
  })
  for (const a of states) {
    if (!same(merge(empty, a), a) || !same(merge(a, empty), a)) return broken('identity', a)
    if (!same(merge(a, copyOf(kind, a)), a)) return broken('idempotent', a)
    if (!same(copyOf(kind, a), a)) return broken('encoding', a)
  }
  const checkPair = (a: S, b: S): BrokenLaw | undefined => {
    const ab = merge(a, b)
    if (!same(ab, merge(b, a))) return broken('commutative', a, b)
    if (!same(merge(a, ab), ab) || !same(merge(ab, b), ab)) return broken('monotone', a, b)
    if (!isOrderRight(kind, a, b, ab)) return broken('order', a, b)
    for (const c of states)
      if (!same(merge(ab, c), merge(a, merge(b, c)))) return broken('associative', a, b, c)
    return undefined
  }
  for (const a of states)
    for (const b of states) {
      const law = checkPair(a, b)
      if (law !== undefined) return law
    }
  return undefined
}

/** One step of a run: an operation at one replica, the same operation at two replicas, or a merge. */
type RunStep<Op> =
  | { readonly at: number; readonly twin?: number; readonly op: Op }
  | { readonly from: number; readonly to: number }

interface MergeRun<S, Op> {
  readonly kind: Mergeable<S>
  /** The replica names. Steps refer to replicas by their index in this list. */
  readonly replicas: readonly string[]
  /** Returns the replica's state after the operation. */
  readonly apply: (state: S, replica: string, op: Op) => S
}

/**
 * Runs the steps on empty replicas and returns the first violation, if any. Checks the merge laws and
 * convergence, and that no operation loses information.
 */
function brokenMergeRun<S, Op>(run: MergeRun<S, Op>, steps: readonly RunStep<Op>[]): BrokenLaw | undefined {
  const { kind, replicas, apply } = run
  const states = replicas.map(() => kind.empty)
  const changes: { before: S; after: S }[] = []
  for (const step of steps) {
    if ('op' in step) {
      for (const at of step.twin === undefined ? [step.at] : [step.at, step.twin]) {
        const before = states[at] as S
        const after = apply(before, replicas[at] as string, step.op)
        changes.push({ before, after })
        states[at] = after
      }
    } else {
      states[step.to] = kind.merge(states[step.to] as S, states[step.from] as S)
    }
  }
  return (
    brokenMergeLaw(kind, [...states, ...changes.slice(-4).map((change) => change.after)]) ??
    brokenInflation(kind, changes) ??
    brokenConvergence(kind, states)
  )
}

/** The fast-check functions that `assertMergeLaws` calls. The application passes the module in. */
export type FastCheckLike = Readonly<
  // biome-ignore lint/suspicious/noExplicitAny: the generic signatures would require importing fast-check
  Record<'nat' | 'record' | 'oneof' | 'array' | 'property' | 'assert', any>
>

const Options = v.object({
  kind: objectWith('a mergeable type', ...MERGEABLE_METHODS),
  operations: v.unknown(),
  apply: functionOf(),
})

const RunParameters = v.object({
  seed: v.optional(valueThat<number>('a whole number', Number.isInteger)),
  numRuns: v.optional(count(1, 1_000_000_000)),
})

/**
 * Tests the merge laws of a type with fast-check, using random runs of three replicas. Half of the operations
 * run on two replicas, so that equal values are tested too. If a law is violated, the error shows the
 * smallest failing run.
 *
 * @param options.operations a fast-check generator (arbitrary) of operations. Use few distinct values, so
 *   that operations conflict.
 */
export async function assertMergeLaws<S, Op>(
  fc: FastCheckLike,
  options: {
    readonly kind: Mergeable<S>
    readonly operations: unknown
    readonly apply: (state: S, replica: string, op: Op) => S
  },
  parameters: { readonly seed?: number; readonly numRuns?: number } = {},
): Promise<void> {
  checkArguments('assertMergeLaws', hasMethods('fc', fc, 'fast-check', 'nat', 'oneof', 'record', 'assert'))
  resolveOptions('assertMergeLaws', Options, options)
  resolveOptions('assertMergeLaws', RunParameters, parameters)
  const replica = fc.nat({ max: 2 })
  const step = fc.oneof(
    fc.record({ at: replica, op: options.operations }),
    fc.record({ at: replica, twin: replica, op: options.operations }),
    fc.record({ from: replica, to: replica }),
  )
  const run = { kind: options.kind, replicas: ['a', 'b', 'c'], apply: options.apply }
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), (steps: RunStep<Op>[]) => {
      const broken = brokenMergeRun(run, steps)
      if (broken)
        throw new Error(
          `${options.kind.kind} violates the merge law "${broken.law}": ${broken.states.join(' and ')}`,
        )
    }),
    { includeErrorInReport: true, ...parameters },
  )
}

function brokenInflation<S>(
  kind: Mergeable<S>,
  changes: readonly { before: S; after: S }[],
): BrokenLaw | undefined {
  for (const { before, after } of changes)
    if (!sameState(kind, kind.merge(before, after), after))
      return { law: 'inflation', states: encodeStates(kind, before, after) }
  return undefined
}

function brokenConvergence<S>(kind: Mergeable<S>, states: readonly S[]): BrokenLaw | undefined {
  const ends = states.map((own, i) => [...states.slice(i), ...states.slice(0, i)].reduce(kind.merge, own))
  const diverged = ends.find((end) => !sameState(kind, end, ends[0] as S))
  return diverged === undefined
    ? undefined
    : { law: 'convergence', states: encodeStates(kind, ends[0] as S, diverged) }
}

function encodeStates<S>(kind: Mergeable<S>, ...states: S[]): string[] {
  return states.map((state) => canonicalJson(kind.encode(state)))
}

function copyOf<S>(kind: Mergeable<S>, state: S): S {
  return kind.decode(JSON.parse(JSON.stringify(kind.encode(state))))
}

function isOrderRight<S>(kind: Mergeable<S>, a: S, b: S, ab: S): boolean {
  if (!kind.compare) return true
  const [aIncludesB, bIncludesA] = [sameState(kind, ab, a), sameState(kind, ab, b)]
  const order = kind.compare(a, b)
  if (aIncludesB) return order === (bIncludesA ? 'equal' : 'after')
  return order === (bIncludesA ? 'before' : 'concurrent')
}
