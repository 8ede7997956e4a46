// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import type { CycleEdge } from './cycles.ts'
import { components, type DependencyGraph, outgoing, RW } from './graph.ts'
import { IntVector } from './int-vector.ts'

export interface Graph {
  nodes: number
  start: Int32Array
  to: Int32Array
  edge: Int32Array
}

/**
 * Transforms the graph so that only the forbidden cycles remain. If `edgeNumbers` is given, only those edges
 * are used. Serializability forbids all cycles, so it needs no transformation.
 *
 * Snapshot isolation forbids only cycles without adjacent rw edges (Cerone and Gotsman, "Analysing Snapshot
 * Isolation", 2016). Each node u is therefore split in two: rw edges enter 2u + 1, and other edges enter 2u.
 * No rw edge leaves 2u + 1, so no path has two rw edges in a row.
 */
export function forbiddingGraph(dependencies: DependencyGraph, edgeNumbers?: readonly number[]): Graph {
  const { edges, nodes, snapshot } = dependencies
  if (!snapshot && edgeNumbers === undefined) return outgoing(edges, nodes)
  const { length } = edgeNumbers ?? edges
  const from = new IntVector(length + 16)
  const to = new IntVector(length + 16)
  const edge = new IntVector(length + 16)
  for (let i = 0; i < length; i++) {
    const e = edgeNumbers?.[i] ?? i
    expandEdge(dependencies, edges.from.at(e), edges.to.at(e), edges.kind.at(e), (a, b) => {
      from.push(a)
      to.push(b)
      edge.push(e)
    })
  }
  const count = snapshot ? nodes * 2 : nodes
  const start = new Int32Array(count + 1)
  for (let i = 0; i < from.length; i++) start[from.at(i) + 1]! += 1
  for (let u = 0; u < count; u++) start[u + 1]! += start[u]!
  const place = start.slice(0, count)
  const target = new Int32Array(from.length)
  const number = new Int32Array(from.length)
  for (let i = 0; i < from.length; i++) {
    const at = place[from.at(i)]!++
    target[at] = to.at(i)
    number[at] = edge.at(i)
  }
  return { nodes: count, start, to: target, edge: number }
}

export function hasForbiddenCycle(dependencies: DependencyGraph, edgeNumbers?: readonly number[]): boolean {
  return components(forbiddingGraph(dependencies, edgeNumbers)).length > 0
}

/** Translates the dependency u → v into one or two edges for `forbiddingGraph`. */
export function expandEdge(
  { keyNodesFrom, snapshot }: DependencyGraph,
  u: number,
  v: number,
  kind: number,
  emit: (a: number, b: number) => void,
): void {
  if (!snapshot) emit(u, v)
  else if (kind !== RW) {
    emit(2 * u, 2 * v)
    emit(2 * u + 1, 2 * v)
  } else if (u >= keyNodesFrom) emit(2 * u + 1, 2 * v + 1)
  else emit(2 * u, 2 * v + 1)
}

/** Computes the transitive closure as a bit matrix. Returns a function that tests whether u reaches v. */
export function transitiveClosure(graph: Graph, order: Int32Array): (u: number, v: number) => boolean {
  const words = Math.ceil(graph.nodes / 32)
  const rows = new Uint32Array(graph.nodes * words)
  for (let i = order.length - 1; i >= 0; i--) {
    const u = order[i]!
    const row = u * words
    for (let k = graph.start[u]!; k < graph.start[u + 1]!; k++) {
      const v = graph.to[k]!
      if ((rows[row + (v >>> 5)]! & (1 << (v & 31))) !== 0) continue
      const other = v * words
      for (let w = 0; w < words; w++) rows[row + w]! |= rows[other + w]!
      rows[row + (v >>> 5)]! |= 1 << (v & 31)
    }
  }
  return (u, v) => (rows[u * words + (v >>> 5)]! & (1 << (v & 31))) !== 0
}

/**
 * Shortens a cycle so that it contains only transactions. For example, A → (point in time) → B becomes A → B.
 * The cycle must start at a transaction.
 */
export function skipVirtualNodes(steps: readonly CycleEdge[], transactions: number): CycleEdge[] {
  const joined: CycleEdge[] = []
  let from = -1
  for (const step of steps) {
    if (from === -1) from = step.from
    if (step.to >= transactions) continue
    joined.push({ ...step, from })
    from = -1
  }
  return joined
}
