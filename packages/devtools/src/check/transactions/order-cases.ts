import type { CycleEdge } from './cycles.ts'
import { expandEdge, type Graph, skipVirtualNodes } from './forbidding-graph.ts'
import type { DependencyGraph } from './graph.ts'

/** An edge that would be added to the graph if two versions were put in a particular order. */
export interface CandidateEdge {
  readonly u: number
  readonly v: number
  readonly kind: number
  readonly via: number
}

/** One way to order some pairs of versions, and the forbidden cycle that results. */
interface OrderCase {
  /** The chosen orders. The two possible orders of pair p are encoded as `2 * p` and `2 * p + 1`. */
  readonly chosen: readonly number[]
  readonly cycle: readonly CycleEdge[]
}

interface CaseInput {
  /** The dependencies that hold in every version order. `graph` is their `forbiddingGraph`. */
  readonly dependencies: DependencyGraph
  readonly graph: Graph
  readonly transactions: number
  readonly pairs: number
  /** Returns the edges that one choice adds. See `OrderCase.chosen` for the encoding of `literal`. */
  edgesOf(literal: number): readonly CandidateEdge[]
}

/** An explanation with more cases would be too long to read. */
const CASES_MAX = 16

/**
 * Lists the ways to order some pairs of versions, each with its shortest forbidden cycle. Returns undefined
 * if there are too many cases.
 *
 * To keep the list short, each case ends at its first cycle. Pairs that cause a cycle are tried first.
 */
export function orderCases(input: CaseInput): readonly OrderCase[] | undefined {
  const cases: OrderCase[] = []
  const explore = (chosen: readonly number[], extra: readonly CandidateEdge[]): boolean => {
    const open = Array.from({ length: input.pairs }, (_, p) => p).filter(
      (p) => !chosen.some((literal) => literal >> 1 === p),
    )
    const alternatives = open.map((p) => [2 * p, 2 * p + 1].map((literal) => tryLiteral(literal, extra)))
    const best = alternatives.toSorted((a, b) => countCycles(b) - countCycles(a))[0]
    if (best === undefined) return false // all pairs are ordered, and there is no cycle
    for (const { literal, added, cycle } of best) {
      const now = [...chosen, literal]
      if (cycle !== undefined) cases.push({ chosen: now, cycle })
      else if (!explore(now, [...extra, ...added])) return false
      if (cases.length > CASES_MAX) return false
    }
    return true
  }
  return explore([], []) ? cases : undefined

  function tryLiteral(literal: number, extra: readonly CandidateEdge[]) {
    const added = input.edgesOf(literal)
    let cycle: readonly CycleEdge[] | undefined
    for (const edge of added) {
      const found = shortestCycleThrough(edge, [...extra, ...added], input)
      if (found !== undefined && (cycle === undefined || found.length < cycle.length)) cycle = found
    }
    return { literal, added, cycle }
  }
}

function countCycles(alternatives: readonly { readonly cycle: readonly CycleEdge[] | undefined }[]): number {
  return alternatives.filter(({ cycle }) => cycle !== undefined).length
}

/** Returns the shortest cycle through `edge`, as if the `chosen` edges were part of the graph. */
function shortestCycleThrough(
  edge: CandidateEdge,
  chosen: readonly CandidateEdge[],
  { graph, dependencies, transactions }: CaseInput,
): CycleEdge[] | undefined {
  const { edges } = dependencies
  const added = new Map<number, { to: number; step: CycleEdge }[]>()
  for (const { u, v, kind, via } of chosen) {
    expandEdge(dependencies, u, v, kind, (a, b) => {
      added.set(a, [...(added.get(a) ?? []), { to: b, step: { from: u, to: v, kind, via } }])
    })
  }
  let best: CycleEdge[] | undefined
  expandEdge(dependencies, edge.u, edge.v, edge.kind, (a, b) => {
    const back = shortestPath(b, a)
    if (back === undefined) return
    const first = { from: edge.u, to: edge.v, kind: edge.kind, via: edge.via }
    const whole = skipVirtualNodes([first, ...back], transactions)
    if (best === undefined || whole.length < best.length) best = whole
  })
  return best

  function shortestPath(begin: number, end: number): CycleEdge[] | undefined {
    const parent = new Int32Array(graph.nodes).fill(-1)
    const by = new Map<number, CycleEdge>()
    const queue = [begin]
    parent[begin] = begin
    for (let i = 0; i < queue.length && parent[end] === -1; i++) {
      const x = queue[i] as number
      const visit = (y: number, step: () => CycleEdge): void => {
        if (parent[y] !== -1) return
        parent[y] = x
        by.set(y, step())
        queue.push(y)
      }
      for (let k = graph.start[x] as number; k < (graph.start[x + 1] as number); k++) {
        visit(graph.to[k] as number, () => stepOf(graph.edge[k] as number))
      }
      for (const { to, step } of added.get(x) ?? []) visit(to, () => step)
    }
    if (parent[end] === -1) return undefined
    const steps: CycleEdge[] = []
    for (let y = end; y !== begin; y = parent[y] as number) steps.unshift(by.get(y) as CycleEdge)
    return steps
  }

  function stepOf(e: number): CycleEdge {
    return { from: edges.from.at(e), to: edges.to.at(e), kind: edges.kind.at(e), via: edges.via.at(e) }
  }
}
