// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range

/** A directed acyclic graph as adjacency lists, with a topological order. */
interface OrderedGraph {
  readonly nodes: number
  readonly start: Int32Array
  readonly to: Int32Array
  readonly order: Int32Array
}

/**
 * Maintains a topological order while labelled edges are added and removed (Pearce and Kelly, "A Dynamic
 * Topological Sort Algorithm", 2006). The newest edges are removed first. Removing an edge never invalidates
 * the order.
 */
export class IncrementalOrder {
  readonly #graph: OrderedGraph
  readonly #position: Int32Array
  readonly #back: { readonly start: Int32Array; readonly to: Int32Array }
  /** The added edges, by node. `#out` holds pairs of target and label. `#into` holds sources. */
  readonly #out: number[][]
  readonly #into: number[][]
  readonly #added: number[] = []
  /** Each traversal marks nodes with a new generation number, so the marks never need clearing. */
  readonly #mark: Int32Array
  #generation = 0
  readonly #parent: Int32Array
  readonly #parentLabel: Int32Array
  readonly #ahead: number[] = []
  readonly #behind: number[] = []

  constructor(graph: OrderedGraph) {
    const { nodes } = graph
    this.#graph = graph
    this.#position = new Int32Array(nodes)
    for (let i = 0; i < nodes; i++) this.#position[graph.order[i]!] = i
    this.#back = reverse(graph)
    this.#out = Array.from({ length: nodes }, () => [])
    this.#into = Array.from({ length: nodes }, () => [])
    this.#mark = new Int32Array(nodes)
    this.#parent = new Int32Array(nodes)
    this.#parentLabel = new Int32Array(nodes)
  }

  /** A checkpoint. Pass it to `undoTo` later to remove all newer edges. */
  get edges(): number {
    return this.#added.length
  }

  isBefore(a: number, b: number): boolean {
    return this.#position[a]! < this.#position[b]!
  }

  /** Adds u → v. If the edge would close a cycle, adds nothing and returns the labels on the cycle. */
  insert(u: number, v: number, label: number): number[] | undefined {
    const low = this.#position[v]!
    const high = this.#position[u]!
    if (low <= high) {
      if (u === v) return [label]
      const cycle = this.#lookAhead(u, v, high, label)
      if (cycle !== undefined) return cycle
      this.#lookBehind(u, low)
      this.#reorder()
    }
    this.#out[u]!.push(v, label)
    this.#into[v]!.push(u)
    this.#added.push(u, v)
    return undefined
  }

  undoTo(edges: number): void {
    for (let e = this.#added.length - 2; e >= edges; e -= 2) {
      this.#out[this.#added[e]!]!.length -= 2
      this.#into[this.#added[e + 1]!]!.length -= 1
    }
    this.#added.length = edges
  }

  /** Searches forwards from v, up to position `high`. If it reaches u, returns the cycle's labels. */
  #lookAhead(u: number, v: number, high: number, label: number): number[] | undefined {
    const [ahead, position, mark, parent, parentLabel] = [
      this.#ahead,
      this.#position,
      this.#mark,
      this.#parent,
      this.#parentLabel,
    ]
    const { start, to } = this.#graph
    const generation = ++this.#generation
    ahead.length = 0
    ahead.push(v)
    mark[v] = generation
    for (let i = 0; i < ahead.length; i++) {
      const x = ahead[i]!
      const visit = (y: number, by: number): boolean => {
        if (mark[y] === generation || position[y]! > high) return false
        mark[y] = generation
        parent[y] = x
        parentLabel[y] = by
        ahead.push(y)
        return y === u
      }
      let met = false
      for (let k = start[x]!; k < start[x + 1]! && !met; k++) met = visit(to[k]!, -1)
      const added = this.#out[x] as number[]
      for (let k = 0; k < added.length && !met; k += 2) met = visit(added[k]!, added[k + 1]!)
      if (!met) continue
      const cycle = [label]
      for (let y = u; y !== v; y = parent[y]!) {
        const by = parentLabel[y]!
        if (by >= 0 && !cycle.includes(by)) cycle.push(by)
      }
      return cycle
    }
    return undefined
  }

  /** Searches backwards from u, down to position `low`. Stores the visited nodes in `#behind`. */
  #lookBehind(u: number, low: number): void {
    const [behind, position, mark, back] = [this.#behind, this.#position, this.#mark, this.#back]
    const generation = ++this.#generation
    behind.length = 0
    behind.push(u)
    mark[u] = generation
    for (let i = 0; i < behind.length; i++) {
      const x = behind[i]!
      const visit = (y: number): void => {
        if (mark[y] === generation || position[y]! < low) return
        mark[y] = generation
        behind.push(y)
      }
      for (let k = back.start[x]!; k < back.start[x + 1]!; k++) visit(back.to[k]!)
      for (const y of this.#into[x] as number[]) visit(y)
    }
  }

  /** Redistributes the positions of the collected nodes, so that `#behind` precedes `#ahead`. */
  #reorder(): void {
    const [ahead, behind, position] = [this.#ahead, this.#behind, this.#position]
    const byPosition = (a: number, b: number): number => position[a]! - position[b]!
    behind.sort(byPosition)
    ahead.sort(byPosition)
    const places = [...behind, ...ahead].map((x) => position[x]!).sort((a, b) => a - b)
    let p = 0
    for (const x of behind) position[x] = places[p++]!
    for (const x of ahead) position[x] = places[p++]!
  }
}

function reverse(graph: { nodes: number; start: Int32Array; to: Int32Array }): {
  start: Int32Array
  to: Int32Array
} {
  const start = new Int32Array(graph.nodes + 1)
  for (let i = 0; i < graph.to.length; i++) start[graph.to[i]! + 1]! += 1
  for (let u = 0; u < graph.nodes; u++) start[u + 1]! += start[u]!
  const place = start.slice(0, graph.nodes)
  const to = new Int32Array(graph.to.length)
  for (let u = 0; u < graph.nodes; u++) {
    for (let i = graph.start[u]!; i < graph.start[u + 1]!; i++) to[place[graph.to[i]!]!++] = u
  }
  return { start, to }
}
