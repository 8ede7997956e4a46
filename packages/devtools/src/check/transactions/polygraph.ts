// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import type { Alternatives } from './acyclic-solver.ts'
import { expandEdge, forbiddingGraph, type Graph } from './forbidding-graph.ts'
import { type DependencyGraph, RW, topologicalOrder, WW } from './graph.ts'
import type { TransactionHistory } from './history.ts'
import type { ReadersOf } from './open-readers.ts'
import type { Reads } from './reads.ts'
import type { Versions } from './versions.ts'

export interface PolygraphInput {
  readonly history: TransactionHistory
  readonly reads: Reads
  readonly versions: Versions
  /**
   * The dependencies that hold in every version order. They contain no forbidden cycle. The search appends
   * the edges that it infers.
   */
  readonly graph: DependencyGraph
  readonly readersOf: ReadersOf
  readonly expired: () => boolean
}

/**
 * Two chains (sequences of consecutive versions) of one key. It is unknown which chain comes first. `head` is
 * the first write of a chain, and `tail` is its last write.
 */
export interface ChainPair {
  readonly key: number
  readonly headA: number
  readonly tailA: number
  readonly headB: number
  readonly tailB: number
}

type EmitEdge = (from: number, to: number, kind: number, via: number) => void

/** A dependency graph with undecided edges. These edges depend on the chosen version order. */
export class Polygraph {
  readonly input: PolygraphInput
  /** `rebuild` computes this graph and its topological order from the known dependencies. */
  graph!: Graph
  order!: Int32Array

  constructor(input: PolygraphInput) {
    this.input = input
    this.rebuild()
  }

  rebuild(): void {
    const { history, graph } = this.input
    this.graph = forbiddingGraph(graph)
    this.order = topologicalOrder(this.graph, commitRanks(history, this.graph.nodes, graph.snapshot))
  }

  edgesOf(pair: ChainPair, aFirst: boolean, emit: EmitEdge): void {
    if (aFirst) this.edgesBetween(pair.tailA, pair.headB, pair.key, emit)
    else this.edgesBetween(pair.tailB, pair.headA, pair.key, emit)
  }

  /** Emits the edges that follow if the version `tail` precedes the version `head`. */
  edgesBetween(tail: number, head: number, key: number, emit: EmitEdge): void {
    const { reads, readersOf } = this.input
    const writer = reads.transactionOf[head]!
    emit(reads.transactionOf[tail]!, writer, WW, head)
    for (const reader of readersOf(tail, key)) if (reader !== writer) emit(reader, writer, RW, head)
  }

  /** Returns the solver's input for the given pairs. */
  toProblem(pairs: number, pairAt: (index: number) => ChainPair): Alternatives {
    const { reads, graph, expired } = this.input
    const nodeOf = (op: number): number => reads.transactionOf[op]! * (graph.snapshot ? 2 : 1)
    return {
      nodes: this.graph.nodes,
      start: this.graph.start,
      to: this.graph.to,
      order: this.order,
      pairs,
      edgesOf: (literal, emit) =>
        this.edgesOf(pairAt(literal >> 1), (literal & 1) === 0, (u, v, kind) =>
          expandEdge(graph, u, v, kind, emit),
        ),
      hint: (index) => {
        const { tailA, headB } = pairAt(index)
        return [nodeOf(tailA), nodeOf(headB)]
      },
      expired,
    }
  }
}

/**
 * Estimates when each transaction committed. Uses the first available value: completion time, start time, or
 * position in the session.
 */
export function commitRanks(h: TransactionHistory, nodes: number, doubled: boolean): Float64Array {
  const ranks = new Float64Array(nodes)
  const sessionLength = new Int32Array(h.sessions)
  for (let t = 0; t < h.transactions; t++) {
    let rank = sessionLength[h.session[t]!]!++
    if (h.completedAt[t]! >= 0) rank = h.completedAt[t]!
    else if (h.invokedAt[t]! >= 0) rank = h.invokedAt[t]!
    if (doubled) ranks[2 * t] = ranks[2 * t + 1] = rank
    else ranks[t] = rank
  }
  return ranks
}
