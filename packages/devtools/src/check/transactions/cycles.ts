// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
/**
 * Finds short cycles to show to the user. Strongly connected components decide whether a cycle exists. The
 * searches in this file only explain the verdict, so the verdict stays correct if a search stops at a limit.
 */
import { ALL_KINDS, CO, components, type DependencyGraph, outgoing, RT, RW, SO, WR, WW } from './graph.ts'
import { IntVector } from './int-vector.ts'

/** One step of a cycle: an edge between two transactions. */
export interface CycleEdge {
  readonly from: number
  readonly to: number
  readonly kind: number
  /** The micro-operation that explains the edge (see `Edges`). */
  readonly via: number
}

export interface FoundCycle {
  readonly type: string
  readonly steps: readonly CycleEdge[]
}

/** A strongly connected component, with the numbers of the edges inside it. */
interface GraphComponent {
  readonly nodes: readonly number[]
  readonly edgeNumbers: readonly number[]
}

/** The report shows cycles from at most this many strongly connected components. */
const COMPONENTS_MAX = 8
/** After this many starting edges, the search returns the best cycle found so far. */
const STARTS_MAX = 500
/** The maximum number of states that one search for a cycle visits. The graph can be very large. */
const VISITS_MAX = 5_000_000

interface CycleClass {
  readonly name: string
  /** A cycle begins with an edge of this kind. */
  readonly startKind: number
  /** A bit mask of the edge kinds that are allowed after the first edge of the cycle. */
  readonly rest: number
  /** True if the cycle needs a second rw edge. */
  readonly moreRw: boolean
  readonly adjacentAllowed: boolean
}

const bit = (kind: number): number => 1 << kind
const DEP = bit(WW) | bit(WR)
const CLASSES: readonly CycleClass[] = [
  { name: 'G0', startKind: WW, rest: bit(WW), moreRw: false, adjacentAllowed: false },
  { name: 'G1c', startKind: WR, rest: DEP, moreRw: false, adjacentAllowed: false },
  { name: 'G-single', startKind: RW, rest: DEP, moreRw: false, adjacentAllowed: false },
  { name: 'G-nonadjacent', startKind: RW, rest: DEP | bit(RW), moreRw: true, adjacentAllowed: false },
  { name: 'G2-item', startKind: RW, rest: DEP | bit(RW), moreRw: true, adjacentAllowed: true },
]

/** Returns the smallest strongly connected components among the edges of the given kinds. */
export function smallestComponents({ edges, nodes }: DependencyGraph, kinds: number): GraphComponent[] {
  const chosen = components(outgoing(edges, nodes, kinds))
    .sort((x, y) => x.length - y.length)
    .slice(0, COMPONENTS_MAX)
    .map((members) => ({ nodes: Array.from(members), edgeNumbers: [] as number[] }))
  if (chosen.length === 0) return []
  const componentOf = new Int32Array(nodes).fill(-1)
  for (const [i, component] of chosen.entries()) for (const u of component.nodes) componentOf[u] = i
  for (let e = 0; e < edges.length; e++) {
    const i = componentOf[edges.from.at(e)]!
    if (i !== -1 && i === componentOf[edges.to.at(e)] && (kinds & bit(edges.kind.at(e))) !== 0)
      chosen[i]!.edgeNumbers.push(e)
  }
  return chosen
}

/**
 * Returns the shortest cycle in a component for each anomaly type in `wanted`, starting with the most severe
 * type. The names come from Adya and from Elle. The suffix `-process` or `-realtime` means that the cycle
 * needs a session-order or real-time edge.
 */
export function cyclesIn(
  dependencies: DependencyGraph,
  component: GraphComponent,
  wanted: readonly string[],
): FoundCycle[] {
  const graph = extractComponent(dependencies, component)
  const found: FoundCycle[] = []
  const suffixes: readonly (readonly [string, number])[] = [
    ['', 0],
    ['-process', bit(SO)],
    ['-realtime', bit(SO) | bit(RT)],
  ]
  for (const shape of CLASSES) {
    if (!wanted.includes(shape.name)) continue
    for (const [suffix, extra] of suffixes) {
      if (extra !== 0 && (graph.kinds & extra) === 0) continue
      const steps = shortest(graph, shape, extra)
      if (steps === undefined) continue
      if (
        shape.name === 'G2-item' &&
        !hasAdjacentRw(steps) &&
        found.some((c) => c.type.startsWith('G-nonadjacent'))
      )
        break
      found.push({ type: shape.name + suffix, steps })
      break
    }
  }
  return found
}

function hasAdjacentRw(steps: readonly CycleEdge[]): boolean {
  return steps.some((step, i) => step.kind === RW && steps[(i + 1) % steps.length]?.kind === RW)
}

/** Returns the shortest cycle in a strongly connected component, whatever its anomaly type. */
export function shortestCycle(
  dependencies: DependencyGraph,
  component: GraphComponent,
): readonly CycleEdge[] | undefined {
  const graph = extractComponent(dependencies, component)
  let best: CycleEdge[] | undefined
  for (const kind of [CO, WR, WW, SO, RW]) {
    const shape = { name: '', startKind: kind, rest: ALL_KINDS, moreRw: false, adjacentAllowed: true }
    const steps = shortest(graph, shape, ALL_KINDS)
    if (steps !== undefined && (best === undefined || steps.length < best.length)) best = steps
  }
  return best
}

interface LocalGraph {
  readonly nodes: readonly number[]
  readonly start: Int32Array
  readonly to: Int32Array
  readonly kind: Uint8Array
  readonly via: Int32Array
  readonly kinds: number
}

/**
 * Copies a component into a separate graph, with nodes numbered from 0. Replaces the extra nodes from
 * `openKeyEdges` with direct rw edges.
 */
function extractComponent({ edges, keyNodesFrom }: DependencyGraph, component: GraphComponent): LocalGraph {
  const number = new Map<number, number>()
  const nodes: number[] = []
  for (const u of component.nodes) {
    if (u >= keyNodesFrom) continue
    number.set(u, nodes.length)
    nodes.push(u)
  }
  const from = new IntVector()
  const to = new IntVector()
  const kind = new IntVector()
  const via = new IntVector()
  let kinds = 0
  const add = (u: number, v: number, k: number, w: number): void => {
    if (u === v) return
    from.push(number.get(u) as number)
    to.push(number.get(v) as number)
    kind.push(k)
    via.push(w)
    kinds |= 1 << k
  }
  const entering = new Map<number, number[]>()
  const leaving = new Map<number, number[]>()
  for (const e of component.edgeNumbers) {
    const u = edges.from.at(e)
    const v = edges.to.at(e)
    if (!number.has(v)) push(entering, v, e)
    else if (!number.has(u)) push(leaving, u, e)
    else add(u, v, edges.kind.at(e), edges.via.at(e))
  }
  for (const [key, readers] of entering) {
    for (const r of readers.slice(0, 1000)) {
      for (const w of (leaving.get(key) ?? []).slice(0, 1000))
        add(edges.from.at(r), edges.to.at(w), RW, edges.via.at(w))
    }
  }
  const start = new Int32Array(nodes.length + 1)
  for (let i = 0; i < from.length; i++) start[from.at(i) + 1]! += 1
  for (let u = 0; u < nodes.length; u++) start[u + 1]! += start[u]!
  const place = start.slice(0, nodes.length)
  const graph = {
    nodes,
    start,
    to: new Int32Array(from.length),
    kind: new Uint8Array(from.length),
    via: new Int32Array(from.length),
    kinds,
  }
  for (let i = 0; i < from.length; i++) {
    const at = place[from.at(i)]!++
    graph.to[at] = to.at(i)
    graph.kind[at] = kind.at(i)
    graph.via[at] = via.at(i)
  }
  return graph
}

function push(map: Map<number, number[]>, key: number, value: number): void {
  const list = map.get(key)
  if (list === undefined) map.set(key, [value])
  else list.push(value)
}

/** Returns whether the edges of the given kinds form a cycle. */
function hasCycle(graph: LocalGraph, kinds: number): boolean {
  const size = graph.nodes.length
  const start = new Int32Array(size + 1)
  const to = new Int32Array(graph.to.length)
  let filled = 0
  for (let u = 0; u < size; u++) {
    for (let k = graph.start[u]!; k < graph.start[u + 1]!; k++) {
      if ((kinds & (1 << graph.kind[k]!)) !== 0) to[filled++] = graph.to[k]!
    }
    start[u + 1] = filled
  }
  return components({ nodes: size, start, to: to.subarray(0, filled) }).length > 0
}

/** Returns the shortest cycle that matches `shape`. The bit mask `extra` allows more edge kinds. */
function shortest(graph: LocalGraph, shape: CycleClass, extra: number): CycleEdge[] | undefined {
  const size = graph.nodes.length
  const allowed = shape.rest | extra
  if (!hasCycle(graph, allowed | bit(shape.startKind))) return undefined
  const search = new CycleSearch(graph, shape, allowed)
  // Try all starting edges with a small length limit first. In a large component this is much less work.
  for (const limit of [2, 4, 8, 16, 64, size * 4]) {
    const best = shortestWithin(graph, search, shape, limit)
    if (best !== undefined || search.visitsLeft <= 0) return best
    if (limit >= size) return undefined
  }
  return undefined
}

/** Tries each starting edge, and returns the shortest cycle found that has at most `limit` edges. */
function shortestWithin(
  graph: LocalGraph,
  search: CycleSearch,
  shape: CycleClass,
  limit: number,
): CycleEdge[] | undefined {
  const size = graph.nodes.length
  let best: CycleEdge[] | undefined
  let starts = 0
  for (let u = 0; u < size && search.visitsLeft > 0; u++) {
    for (let k = graph.start[u]!; k < graph.start[u + 1]!; k++) {
      if (graph.kind[k] !== shape.startKind) continue
      if (++starts > STARTS_MAX && best !== undefined) return best
      const steps = search.find(u, k, best?.length ?? limit + 1)
      if (steps === undefined) continue
      if (best === undefined || steps.length < best.length) best = steps
      if (best.length === 2) return best
    }
  }
  return best
}

/**
 * Finds a cycle through a given edge by breadth-first search. Each search state is one integer:
 * - bit 0: the last edge was rw;
 * - bit 1: the path has an rw edge besides the given edge;
 * - higher bits: the current node.
 */
class CycleSearch {
  visitsLeft = VISITS_MAX
  readonly #graph: LocalGraph
  readonly #shape: CycleClass
  readonly #allowed: number
  readonly #states: Readonly<Record<'parent' | 'parentEdge' | 'mark' | 'depth', Int32Array>>
  #generation = 0

  constructor(graph: LocalGraph, shape: CycleClass, allowed: number) {
    this.#graph = graph
    this.#shape = shape
    this.#allowed = allowed
    const perState = () => new Int32Array(graph.nodes.length * 4)
    this.#states = { parent: perState(), parentEdge: perState(), mark: perState(), depth: perState() }
  }

  /** Returns a cycle of fewer than `limit` edges that starts at node `u` with edge `first`. */
  // biome-ignore lint/complexity/noExcessiveCognitiveComplexity: breadth-first search for a shortest cycle
  find(u: number, first: number, limit: number): CycleEdge[] | undefined {
    const graph = this.#graph
    const shape = this.#shape
    const { parent, parentEdge, mark, depth } = this.#states
    const generation = ++this.#generation
    const v = graph.to[first]!
    const begin = v * 4 + (shape.startKind === RW ? 1 : 0)
    const queue = [begin]
    mark[begin] = generation
    parent[begin] = -1
    depth[begin] = 1
    for (let i = 0; i < queue.length; i++) {
      const state = queue[i]!
      if (depth[state]! + 1 >= limit || --this.visitsLeft < 0) return undefined
      const x = state >> 2
      const afterRw = (state & 1) !== 0
      const hadRw = (state & 2) !== 0
      for (let k = graph.start[x]!; k < graph.start[x + 1]!; k++) {
        const kind = graph.kind[k]!
        if ((this.#allowed & (1 << kind)) === 0) continue
        const isRw = kind === RW
        if (isRw && afterRw && !shape.adjacentAllowed) continue
        const y = graph.to[k]!
        const next = y * 4 + (isRw ? 1 : 0) + (hadRw || isRw ? 2 : 0)
        if (
          y === u &&
          (!shape.moreRw || hadRw || isRw) &&
          !(isRw && !shape.adjacentAllowed && shape.startKind === RW)
        ) {
          const steps = this.#unwind(state, k, first, u)
          if (steps !== undefined) return steps
          continue
        }
        if (mark[next] === generation) continue
        mark[next] = generation
        parent[next] = state
        parentEdge[next] = k
        depth[next] = depth[state]! + 1
        queue.push(next)
      }
    }
    return undefined
  }

  #unwind(state: number, last: number, first: number, u: number): CycleEdge[] | undefined {
    const graph = this.#graph
    const { parent, parentEdge } = this.#states
    const path: number[] = [last]
    const visited = [state >> 2]
    for (let s = state; parent[s] !== -1; s = parent[s]!) {
      path.unshift(parentEdge[s]!)
      visited.push(parent[s]! >> 2)
    }
    path.unshift(first)
    if (new Set(visited).size < visited.length || visited.includes(u)) return undefined // not a simple cycle
    const steps: CycleEdge[] = []
    let at = u
    for (const k of path) {
      steps.push({
        from: graph.nodes[at]!,
        to: graph.nodes[graph.to[k]!]!,
        kind: graph.kind[k]!,
        via: graph.via[k]!,
      })
      at = graph.to[k]!
    }
    return steps
  }
}
