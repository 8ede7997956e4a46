// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import type { CycleEdge } from './cycles.ts'
import { RW } from './graph.ts'
import { type CandidateEdge, orderCases } from './order-cases.ts'
import type { ChainPair, Polygraph, PolygraphInput } from './polygraph.ts'
import { smallestCore } from './smallest-core.ts'

export interface ImpossibleOrder {
  readonly text: string
  readonly transactions: readonly number[]
  /** Each possible version order, with the resulting cycle. */
  readonly cases: readonly { readonly when: string; readonly cycle: readonly CycleEdge[] }[]
}

interface FailedSearch {
  readonly conflicting: readonly ChainPair[]
  readonly pruned: readonly ChainPair[]
  /** Search statistics for the user. Shown only if no small counterexample is found. */
  readonly summary: string
}

/** With more conflicting pairs of versions than this, the explanation does not list their orders. */
const CORE_EXPLAINED_MAX = 8
/** Limits the pairs of versions in the explanation if no small counterexample is found. */
const INVOLVED_PAIRS_MAX = 32
const CHAIN_MAX = 32

/** Explains why every version order has a cycle, if possible with a small counterexample (`core`). */
export function explainImpossibleOrder(polygraph: Polygraph, search: FailedSearch): ImpossibleOrder {
  const { input } = polygraph
  const candidates = [...search.conflicting, ...search.pruned.toReversed()]
  const pairAt = (index: number): ChainPair => candidates[index]!
  const core = smallestCore(polygraph.toProblem(candidates.length, pairAt), [...candidates.keys()])?.map(
    pairAt,
  )
  const pairs = core ?? search.conflicting.slice(0, INVOLVED_PAIRS_MAX)
  const cases = core === undefined || core.length > CORE_EXPLAINED_MAX ? [] : casesOf(polygraph, core)
  const keys = listKeys([...new Set(pairs.map((pair) => input.history.showKey(pair.key)))])
  const involved = new Set([
    ...pairs.flatMap((p) => [...writersOf(input, p.headA, p.tailA), ...writersOf(input, p.headB, p.tailB)]),
    ...cases.flatMap(({ cycle }) => cycle.flatMap((step) => [step.from, ...writersReadIn(input, step)])),
  ])
  const versions = pairs.length === 1 ? 'two versions' : `${pairs.length} pairs of versions`
  const text =
    core === undefined
      ? `The version order of ${keys} was not recorded, and every order closes a forbidden cycle. ${search.summary}`
      : `The order of ${versions} of ${keys} was not recorded, and every way to order them closes a forbidden cycle.`
  return { transactions: [...involved].sort((a, b) => a - b), cases, text }
}

function casesOf(polygraph: Polygraph, pairs: readonly ChainPair[]): ImpossibleOrder['cases'] {
  const { history: h, reads, graph } = polygraph.input
  const showWrite = (op: number): string =>
    `${h.showTransaction(reads.transactionOf[op]!)}'s ${h.showValue(h.value[op]!)}`
  const showLiteral = (literal: number): string => {
    const { tailA, headB, tailB, headA, key } = pairs[literal >> 1]!
    const [before, after] = (literal & 1) === 0 ? [tailA, headB] : [tailB, headA]
    return `${showWrite(before)} comes before ${showWrite(after)} in ${h.showKey(key)}`
  }
  const cases = orderCases({
    dependencies: graph,
    graph: polygraph.graph,
    transactions: h.transactions,
    pairs: pairs.length,
    edgesOf: (literal) => {
      const found: CandidateEdge[] = []
      polygraph.edgesOf(pairs[literal >> 1]!, (literal & 1) === 0, (u, v, kind, via) =>
        found.push({ u, v, kind, via }),
      )
      return found
    },
  })
  return (cases ?? []).map(({ chosen, cycle }) => ({ cycle, when: chosen.map(showLiteral).join(' and ') }))
}

/** Returns the writers of the versions from `head` to `tail`. A long list is cut to its two ends. */
function writersOf({ reads, versions }: PolygraphInput, head: number, tail: number): number[] {
  const writes: number[] = []
  for (let op = head; op !== tail && op !== -1 && writes.length <= CHAIN_MAX; op = versions.next[op]!)
    writes.push(op)
  return (writes.length > CHAIN_MAX ? [head, tail] : [...writes, tail]).map((op) => reads.transactionOf[op]!)
}

/** An rw edge means that `from` read an older version. Returns the writers of such versions. */
function writersReadIn({ history: h, reads }: PolygraphInput, { from, kind, via }: CycleEdge): number[] {
  if (kind !== RW || via < 0) return []
  const writers: number[] = []
  for (let op = h.first[from]!; op < h.first[from + 1]!; op++) {
    const source = reads.source[op]!
    if (h.key[op] === h.key[via] && source >= 0) writers.push(reads.transactionOf[source]!)
  }
  return writers
}

function listKeys(names: readonly string[]): string {
  return names.length > 4
    ? `${names.slice(0, 4).join(', ')} and ${names.length - 4} more keys`
    : names.join(', ')
}
