// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
/**
 * Searches for a version order that causes no forbidden cycle. Only the *open* keys need this search, because
 * their version order is partly unknown.
 *
 * An open key has several chains of versions (`versions.ts`). For each pair of chains, one chain must come
 * first, and either choice adds ww and rw edges. Choosing without closing a cycle is Papadimitriou's
 * polygraph problem, which is NP-complete. As in Cobra (OSDI 2020) and PolySI (VLDB 2023), cheap methods
 * come first:
 *
 * 1. Guess an order, from completion times or from a simulated run, and verify it in linear time.
 * 2. Prune: if one alternative of a pair closes a cycle with the known edges, the other alternative must be
 *    true. Repeat until no further pair is decided.
 * 3. Pass the remaining pairs to the solver (`acyclic-solver.ts`).
 *
 * Invariant: the edges that remain in the graph hold in every valid order. The edges of a guess are removed
 * after its verification, so a wrong guess cannot cause the verdict `invalid`.
 */
import { chooseAcyclic } from './acyclic-solver.ts'
import { explainImpossibleOrder, type ImpossibleOrder } from './explain-order.ts'
import { expandEdge, hasForbiddenCycle, transitiveClosure } from './forbidding-graph.ts'
import { IntVector } from './int-vector.ts'
import { type ChainPair, commitRanks, Polygraph, type PolygraphInput } from './polygraph.ts'
import { simulateRun } from './simulated-run.ts'
import type { OpenKey } from './versions.ts'

export type OrderSearchResult =
  | { readonly kind: 'valid' }
  /** The search added inferred edges to the graph, and these edges caused a forbidden cycle. */
  | { readonly kind: 'cycle' }
  | ({ readonly kind: 'invalid' } & ImpossibleOrder)
  | { readonly kind: 'unknown'; readonly reason: string }

const PAIRS_MAX = 3_000_000
/** The memory limit of the transitive closure. For larger graphs, the search skips pruning. */
const CLOSURE_BYTES_MAX = 1 << 28
/** Pruning decides the order of some pairs. At most this many decisions are kept to explain a failure. */
const PRUNED_KEPT_MAX = 50_000
const TIME_UP = {
  kind: 'unknown',
  reason: 'the time limit was reached while inferring the version order',
} as const

export function searchOrder(input: PolygraphInput): OrderSearchResult {
  return new OrderSearch(input).run()
}

type Reachability = (u: number, v: number) => boolean

class OrderSearch {
  readonly #input: PolygraphInput
  readonly #polygraph: Polygraph
  readonly #initialEdges: number
  /** The undecided pairs, in three columns: an index into `versions.open`, and two chain indices. */
  readonly #pairKey = new IntVector()
  readonly #pairA = new IntVector()
  readonly #pairB = new IntVector()
  readonly #pruned: ChainPair[] = []
  #prunedCount = 0

  constructor(input: PolygraphInput) {
    this.#input = input
    this.#polygraph = new Polygraph(input)
    this.#initialEdges = input.graph.edges.length
  }

  run(): OrderSearchResult {
    if (this.#tryTopologicalOrder() || this.#trySimulatedRuns()) return { kind: 'valid' }
    const result = this.#collectPairs() ?? this.#pruneUntilStable()
    if (result !== undefined) return result
    if (this.#prunedCount > 0 && this.#trySimulatedRuns()) return { kind: 'valid' }
    const pairAt = (p: number): ChainPair => this.#pairAt(p)
    const choice = chooseAcyclic(this.#polygraph.toProblem(this.#pairKey.length, pairAt))
    if (choice.kind === 'chosen') return { kind: 'valid' }
    if (choice.kind === 'unknown') return choice
    return this.#impossible(choice.pairs.map(pairAt), choice.conflicts)
  }

  /** Collects the undecided pairs of version chains. Returns undefined if the search can continue. */
  #collectPairs(): OrderSearchResult | undefined {
    const { versions, expired } = this.#input
    const { graph, order } = this.#polygraph
    const closureFits = graph.nodes * Math.ceil(graph.nodes / 32) * 4 <= CLOSURE_BYTES_MAX
    const reaches = closureFits ? transitiveClosure(graph, order) : undefined
    if (expired()) return TIME_UP
    let visited = 0
    for (const [k, open] of versions.open.entries()) {
      for (let a = open.firstChainKnown ? 1 : 0; a < open.heads.length; a++) {
        for (let b = a + 1; b < open.heads.length; b++) {
          if ((++visited & 4095) === 0 && expired()) return TIME_UP
          const result = this.#collectPair(k, a, b, reaches)
          if (result !== undefined) return result
        }
      }
    }
    return undefined
  }

  /** Keeps the pair of chains `a` and `b` of open key `k` for the search, unless its order is decided. */
  #collectPair(
    k: number,
    a: number,
    b: number,
    reaches: ReturnType<typeof transitiveClosure> | undefined,
  ): OrderSearchResult | undefined {
    const open = this.#input.versions.open[k]!
    const outcome = reaches === undefined ? 'open' : this.#prune(pairOf(open, a, b), reaches)
    if (outcome === 'decided') return undefined
    if (outcome === 'impossible') return this.#impossible([pairOf(open, a, b)], 1)
    if (this.#pairKey.length === PAIRS_MAX)
      return {
        kind: 'unknown',
        reason: `more than ${PAIRS_MAX} pairs of versions have an unknown order`,
      }
    this.#pairKey.push(k)
    this.#pairA.push(a)
    this.#pairB.push(b)
    return undefined
  }

  /**
   * Infers the order of pairs until nothing changes. Each inferred order adds edges, which can determine the
   * order of further pairs.
   */
  #pruneUntilStable(): OrderSearchResult | undefined {
    const { expired } = this.#input
    const columns = [this.#pairKey, this.#pairA, this.#pairB]
    for (let prunedBefore = 0; this.#prunedCount > prunedBefore; ) {
      prunedBefore = this.#prunedCount
      this.#polygraph.rebuild()
      const { graph, order } = this.#polygraph
      if (order.length < graph.nodes) return { kind: 'cycle' }
      if (this.#tryTopologicalOrder()) return { kind: 'valid' }
      if (expired()) return TIME_UP
      const reaches = transitiveClosure(graph, order)
      let kept = 0
      for (let p = 0; p < this.#pairKey.length; p++) {
        if ((p & 4095) === 0 && expired()) return TIME_UP
        const pair = this.#pairAt(p)
        const outcome = this.#prune(pair, reaches)
        if (outcome === 'decided') continue
        if (outcome === 'impossible') return this.#impossible([pair], 1)
        for (const column of columns) column.set(kept, column.at(p))
        kept++
      }
      for (const column of columns) column.length = kept
    }
    return undefined
  }

  /** Tries both orders of a pair. If only one order avoids a cycle, adds its edges to the graph. */
  #prune(pair: ChainPair, reaches: Reachability): 'open' | 'decided' | 'impossible' {
    const { graph } = this.#input
    const firstFails = this.#closesCycle(pair, true, reaches)
    const secondFails = this.#closesCycle(pair, false, reaches)
    if (firstFails === secondFails) return firstFails ? 'impossible' : 'open'
    this.#prunedCount++
    if (this.#pruned.length < PRUNED_KEPT_MAX) this.#pruned.push(pair)
    this.#polygraph.edgesOf(pair, !firstFails, (u, v, kind, via) => {
      // Skip an edge if an existing path implies it.
      let implied = true
      expandEdge(graph, u, v, kind, (a, b) => {
        implied &&= reaches(a, b)
      })
      if (!implied) graph.edges.add(u, v, kind, via)
    })
    return 'decided'
  }

  #closesCycle(pair: ChainPair, aFirst: boolean, reaches: Reachability): boolean {
    let found = false
    this.#polygraph.edgesOf(pair, aFirst, (u, v, kind) => {
      if (found) return
      expandEdge(this.#input.graph, u, v, kind, (a, b) => {
        found ||= a === b || reaches(b, a)
      })
    })
    return found
  }

  #pairAt(p: number): ChainPair {
    return pairOf(this.#input.versions.open[this.#pairKey.at(p)]!, this.#pairA.at(p), this.#pairB.at(p))
  }

  /** Guesses the commit order by sorting the current graph topologically. */
  #tryTopologicalOrder(): boolean {
    const { graph, order } = this.#polygraph
    const { snapshot } = this.#input.graph
    if (order.length < graph.nodes) return false
    const position = new Int32Array(graph.nodes)
    for (let i = 0; i < order.length; i++) position[order[i]!] = i
    return this.#verifyGuess((t) => position[snapshot ? 2 * t : t]!)
  }

  /**
   * Guesses the version order by simulating the transactions. Tries a serial run first, because a serial run
   * also satisfies snapshot isolation.
   */
  #trySimulatedRuns(): boolean {
    const { history, reads, versions, graph, expired } = this.#input
    const { edges, nodes } = graph
    const rank = commitRanks(history, history.transactions, false)
    return (graph.snapshot ? [false, true] : [false]).some((snapshots) => {
      const position = simulateRun({ history, reads, versions, edges, nodes, snapshots, rank, expired })
      return position !== undefined && this.#verifyGuess((t) => position[t]!)
    })
  }

  /** Returns true if the guessed commit order causes no forbidden cycle. Leaves the graph unchanged. */
  #verifyGuess(positionOf: (transaction: number) => number): boolean {
    const { reads, versions, graph } = this.#input
    const certain = graph.edges.length
    const add = graph.edges.add.bind(graph.edges)
    for (const { key, heads, tails, firstChainKnown } of versions.open) {
      const from = firstChainKnown ? 1 : 0
      const chains = heads.slice(from).map((_, i) => i + from)
      const endOf = (chain: number): number => positionOf(reads.transactionOf[tails[chain]!]!)
      chains.sort((a, b) => endOf(a) - endOf(b))
      let previous = firstChainKnown ? 0 : -1
      for (const chain of chains) {
        if (previous !== -1) this.#polygraph.edgesBetween(tails[previous]!, heads[chain]!, key, add)
        previous = chain
      }
    }
    const acyclic = !hasForbiddenCycle(graph)
    graph.edges.truncate(certain)
    return acyclic
  }

  /**
   * Builds the `invalid` result. Removes the inferred edges first, so that the explanation uses only facts
   * from the history.
   */
  #impossible(conflicting: readonly ChainPair[], conflicts: number): OrderSearchResult {
    this.#input.graph.edges.truncate(this.#initialEdges)
    this.#polygraph.rebuild()
    const summary = `The search covered ${this.#pairKey.length} pairs of versions with ${conflicts} conflicts, and inferred the order of ${this.#prunedCount} more pairs.`
    const explanation = explainImpossibleOrder(this.#polygraph, {
      conflicting,
      pruned: this.#pruned,
      summary,
    })
    return { kind: 'invalid', ...explanation }
  }
}

function pairOf({ key, heads, tails }: OpenKey, a: number, b: number): ChainPair {
  return { key, headA: heads[a]!, tailA: tails[a]!, headB: heads[b]!, tailB: tails[b]! }
}
