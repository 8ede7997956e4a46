// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import { IntVector } from './int-vector.ts'

/**
 * The kinds of an edge from transaction A to transaction B:
 * - `SO`: A precedes B in the same session.
 * - `RT`: A completed before B started.
 * - `WW`: B replaced a version that A wrote.
 * - `WR`: B read a version that A wrote.
 * - `RW`: B replaced a version that A read (an anti-dependency).
 * - `CO`: an axiom forces A to commit before B.
 */
export const SO = 0
export const RT = 1
export const WW = 2
export const WR = 3
export const RW = 4
export const CO = 5
export const EDGE_NAMES = ['so', 'rt', 'ww', 'wr', 'rw', 'co'] as const
/** A set of edge kinds is a bit mask, in which each kind has the bit `1 << kind`. */
export const ALL_KINDS = 0xff

export interface DependencyGraph {
  readonly edges: Edges
  /** The node count. Transactions are numbered first, then points in time, then keys. */
  readonly nodes: number
  /** The number of the first node that represents a key (see `openKeyEdges`). */
  readonly keyNodesFrom: number
  /** True for snapshot isolation, which forbids only cycles without adjacent rw edges. */
  readonly snapshot: boolean
}

/**
 * A list of edges. `via` is the operation that caused an edge:
 * - wr: the write that was read;
 * - ww and rw: the newer write;
 * - co: the read.
 */
export class Edges {
  readonly from = new IntVector(4096)
  readonly to = new IntVector(4096)
  readonly kind = new IntVector(4096)
  readonly via = new IntVector(4096)

  get length(): number {
    return this.from.length
  }

  add(from: number, to: number, kind: number, via: number): void {
    if (from === to) return
    this.from.push(from)
    this.to.push(to)
    this.kind.push(kind)
    this.via.push(via)
  }

  /** Keeps only the first `length` edges. */
  truncate(length: number): void {
    for (const part of [this.from, this.to, this.kind, this.via]) part.length = length
  }
}

/** Adjacency lists. Node u has the entries `start[u]` to `start[u + 1] - 1` of `edge` and `to`. */
export interface Outgoing {
  readonly nodes: number
  readonly edges: Edges
  readonly start: Int32Array
  readonly edge: Int32Array
  readonly to: Int32Array
}

/** Groups the edges of the given kinds by source node. */
export function outgoing(edges: Edges, nodes: number, kinds = ALL_KINDS): Outgoing {
  const from = edges.from.view()
  const to = edges.to.view()
  const kind = edges.kind.view()
  const start = new Int32Array(nodes + 1)
  const keep = (e: number): boolean => (kinds & (1 << kind[e]!)) !== 0
  let count = 0
  for (let e = 0; e < from.length; e++) {
    if (!keep(e)) continue
    start[from[e]! + 1]! += 1
    count++
  }
  for (let u = 0; u < nodes; u++) start[u + 1]! += start[u]!
  const place = start.slice(0, nodes)
  const edge = new Int32Array(count)
  const target = new Int32Array(count)
  for (let e = 0; e < from.length; e++) {
    if (!keep(e)) continue
    const at = place[from[e]!]!++
    edge[at] = e
    target[at] = to[e]!
  }
  return { nodes, edges, start, edge, to: target }
}

/** Returns the strongly connected components with more than one node (Tarjan's algorithm, iterative). */
// biome-ignore lint/complexity/noExcessiveCognitiveComplexity: Tarjan's algorithm for strongly connected components
export function components(graph: { nodes: number; start: Int32Array; to: Int32Array }): Int32Array[] {
  const { nodes, start, to } = graph
  const index = new Int32Array(nodes) // 0: not visited
  const low = new Int32Array(nodes)
  const onStack = new Uint8Array(nodes)
  const cursor = new Int32Array(nodes)
  const stack = new IntVector()
  const path = new IntVector()
  const found: Int32Array[] = []
  let next = 1
  for (let root = 0; root < nodes; root++) {
    if (index[root] !== 0 || start[root] === start[root + 1]) continue
    path.push(root)
    while (path.length > 0) {
      const u = path.at(path.length - 1)
      if (index[u] === 0) {
        index[u] = low[u] = next++
        cursor[u] = start[u]!
        stack.push(u)
        onStack[u] = 1
      }
      let descended = false
      const end = start[u + 1]!
      let c = cursor[u]!
      while (c < end) {
        const v = to[c++]!
        if (index[v] === 0) {
          path.push(v)
          descended = true
          break
        }
        if (onStack[v] === 1 && index[v]! < low[u]!) low[u] = index[v]!
      }
      cursor[u] = c
      if (descended) continue
      path.length--
      if (path.length > 0) {
        const parent = path.at(path.length - 1)
        if (low[u]! < low[parent]!) low[parent] = low[u]!
      }
      if (low[u] !== index[u]) continue
      let size = 0
      for (;;) {
        const v = stack.at(stack.length - 1 - size)
        size++
        onStack[v] = 0
        if (v === u) break
      }
      if (size > 1) found.push(stack.view().slice(stack.length - size))
      stack.length -= size
    }
  }
  return found
}

/** Sorts the nodes topologically. The lowest `rank` wins a tie. A cycle makes the result incomplete. */
export function topologicalOrder(
  graph: { nodes: number; start: Int32Array; to: Int32Array },
  rank?: ArrayLike<number>,
): Int32Array {
  const { nodes, start, to } = graph
  const waiting = new Int32Array(nodes)
  for (let i = 0; i < to.length; i++) waiting[to[i]!]! += 1
  if (rank === undefined) return anyOrder(graph, waiting)
  const heap: number[] = []
  const before = (a: number, b: number): boolean => rank[a]! < rank[b]! || (rank[a] === rank[b] && a < b)
  const push = (u: number): void => {
    let i = heap.length
    heap.push(u)
    while (i > 0) {
      const parent = (i - 1) >> 1
      if (!before(u, heap[parent]!)) break
      heap[i] = heap[parent]!
      i = parent
    }
    heap[i] = u
  }
  const pop = (): number => {
    const top = heap[0]!
    const last = heap.pop() as number
    const n = heap.length
    if (n === 0) return top
    let i = 0
    for (;;) {
      let child = 2 * i + 1
      if (child >= n) break
      if (child + 1 < n && before(heap[child + 1]!, heap[child]!)) child++
      if (!before(heap[child]!, last)) break
      heap[i] = heap[child]!
      i = child
    }
    heap[i] = last
    return top
  }
  for (let u = 0; u < nodes; u++) if (waiting[u] === 0) push(u)
  const order = new Int32Array(nodes)
  let filled = 0
  while (heap.length > 0) {
    const u = pop()
    order[filled++] = u
    for (let i = start[u]!; i < start[u + 1]!; i++) {
      const v = to[i]!
      if (--waiting[v]! === 0) push(v)
    }
  }
  return order.subarray(0, filled)
}

/** Kahn's algorithm. The result array also serves as the queue. */
function anyOrder(
  graph: { nodes: number; start: Int32Array; to: Int32Array },
  waiting: Int32Array,
): Int32Array {
  const order = new Int32Array(graph.nodes)
  let filled = 0
  for (let u = 0; u < graph.nodes; u++) if (waiting[u] === 0) order[filled++] = u
  for (let i = 0; i < filled; i++) {
    const u = order[i]!
    for (let k = graph.start[u]!; k < graph.start[u + 1]!; k++) {
      const v = graph.to[k]!
      waiting[v]! -= 1
      if (waiting[v] === 0) order[filled++] = v
    }
  }
  return order.subarray(0, filled)
}
