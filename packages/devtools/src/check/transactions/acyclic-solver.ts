// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
/**
 * Chooses one of two alternatives for every pair, so that a directed graph stays acyclic. Each alternative
 * adds some edges to the graph.
 *
 * This is a small SAT solver with conflict-driven clause learning (Marques-Silva and Sakallah, GRASP). Each
 * pair `v` is a variable: literal `2 * v` is its first alternative, and `2 * v + 1` is its second. The solver
 * starts without clauses. Assigning a literal inserts its edges into an `IncrementalOrder`. If an edge closes
 * a cycle, the literals on that cycle cannot all be true, and their negations form the conflict clause.
 *
 * The other parts are standard: two watched literals, first-UIP learning, activity-based decisions, phase
 * saving and Luby restarts.
 */
import { ActivityHeap } from './activity-heap.ts'
import { IncrementalOrder } from './incremental-order.ts'

export interface Alternatives {
  readonly nodes: number
  /** The fixed edges, grouped by source node. They must be acyclic. */
  readonly start: Int32Array
  readonly to: Int32Array
  /** A topological order of the fixed edges. The solver uses it as its first guess. */
  readonly order: Int32Array
  readonly pairs: number
  /** Calls `emit` for every edge of one alternative. `literal` is the number of that alternative. */
  edgesOf(literal: number, emit: (from: number, to: number) => void): void
  /** Returns nodes `[a, b]`. If `a` currently precedes `b`, the solver prefers the first alternative. */
  hint(pair: number): readonly [number, number]
  /** Returns true when time is up. */
  expired(): boolean
  /** The result is `unknown` after this many conflicts. Default: no limit. */
  readonly maxConflicts?: number
}

type Choice =
  | { readonly kind: 'chosen'; readonly first: Uint8Array }
  /** `pairs` lists the pairs that took part in conflicts, most recent first. */
  | { readonly kind: 'impossible'; readonly pairs: readonly number[]; readonly conflicts: number }
  | { readonly kind: 'unknown'; readonly reason: string }

const LEARNED_LITERALS_MAX = 20_000_000
const CONFLICTS_PER_RESTART = 200

// biome-ignore lint/complexity/noExcessiveCognitiveComplexity: the main loop of conflict-driven clause learning (CDCL)
export function chooseAcyclic(problem: Alternatives): Choice {
  const solver = new Solver(problem)
  const lastConflictOf = new Map<number, number>()
  let conflicts = 0
  let restarts = 1
  let untilRestart = CONFLICTS_PER_RESTART
  for (let steps = 0; ; steps++) {
    const conflict = solver.propagate()
    if (conflict !== undefined) {
      conflicts++
      if (conflicts < 100_000) for (const literal of conflict) lastConflictOf.set(literal >> 1, conflicts)
      const level = solver.highestLevel(conflict)
      if (level === 0) {
        const latest = [...lastConflictOf].sort((a, b) => b[1] - a[1])
        return { kind: 'impossible', pairs: latest.map(([v]) => v), conflicts }
      }
      if (conflicts === problem.maxConflicts)
        return { kind: 'unknown', reason: `more than ${conflicts} conflicts` }
      // After backtracking, a cycle may consist only of edges from earlier decisions. Go back to the latest
      // of those decisions before analyzing the conflict.
      solver.undoTo(level)
      solver.learn(conflict)
      if (solver.learnedLiterals > LEARNED_LITERALS_MAX)
        return { kind: 'unknown', reason: `the search reached its memory limit after ${conflicts} conflicts` }
      if (--untilRestart <= 0) {
        untilRestart = CONFLICTS_PER_RESTART * luby(++restarts)
        solver.undoTo(0)
      }
    } else if (!solver.decide()) return { kind: 'chosen', first: solver.solution() }
    if ((steps & 63) === 0 && problem.expired()) {
      const reason = `the time limit was reached after ${conflicts} conflicts in the search for a version order`
      return { kind: 'unknown', reason }
    }
  }
}

class Solver {
  learnedLiterals = 0
  readonly #problem: Alternatives
  readonly #order: IncrementalOrder
  /** For each variable: 1 for the first alternative, -1 for the second, 0 if unassigned. */
  readonly #value: Int8Array
  readonly #savedValue: Int8Array
  readonly #level: Int32Array
  /** For each variable: the clause that implied its value, if any. */
  readonly #reason: (readonly number[] | undefined)[]
  readonly #activity: Float64Array
  readonly #heap: ActivityHeap
  #bump = 1
  /** The assigned literals in order. The first `#propagated` literals have been propagated. */
  readonly #trail: number[] = []
  #propagated = 0
  /** For each literal in `#trail`: a checkpoint for `#order.undoTo`, or -1 until its edges are added. */
  readonly #trailEdges: number[] = []
  readonly #levelStart: number[] = []
  readonly #watches: number[][][]
  readonly #seen: Uint8Array

  constructor(problem: Alternatives) {
    const { pairs } = problem
    this.#problem = problem
    this.#order = new IncrementalOrder(problem)
    this.#value = new Int8Array(pairs)
    this.#savedValue = new Int8Array(pairs)
    this.#level = new Int32Array(pairs)
    this.#reason = new Array(pairs)
    this.#activity = new Float64Array(pairs)
    this.#heap = new ActivityHeap(this.#activity)
    this.#watches = Array.from({ length: pairs * 2 }, () => [])
    this.#seen = new Uint8Array(pairs)
    for (let v = 0; v < pairs; v++) this.#heap.push(v)
  }

  /** Guesses a value for the most active unassigned variable. Returns false if all are assigned. */
  decide(): boolean {
    let v = this.#heap.pop()
    while (v !== -1 && this.#value[v] !== 0) v = this.#heap.pop()
    if (v === -1) return false
    this.#levelStart.push(this.#trail.length)
    const [a, b] = this.#problem.hint(v)
    const saved = this.#savedValue[v]
    const prefersFirst = saved !== 0 ? saved === 1 : this.#order.isBefore(a, b)
    this.#assign(v * 2 + (prefersFirst ? 0 : 1), undefined)
    return true
  }

  /** Propagates new assignments. On a conflict, returns a clause whose literals are all false. */
  propagate(): readonly number[] | undefined {
    while (this.#propagated < this.#trail.length) {
      const at = this.#propagated++
      const literal = this.#trail[at]!
      if (this.#trailEdges[at] === -1) {
        this.#trailEdges[at] = this.#order.edges
        let cycle: number[] | undefined
        this.#problem.edgesOf(literal, (u, v) => {
          cycle ??= this.#order.insert(u, v, literal)
        })
        if (cycle !== undefined) return cycle.map((l) => l ^ 1)
      }
      const conflict = this.#updateWatches(literal ^ 1)
      if (conflict !== undefined) return conflict
    }
    return undefined
  }

  /** Learns a clause that prevents this conflict. Then backtracks and satisfies the new clause. */
  learn(conflict: readonly number[]): void {
    const clause = this.#analyze(conflict)
    let target = 0
    for (let i = 1; i < clause.length; i++) {
      const literal = clause[i]!
      if (this.#level[literal >> 1]! <= target) continue
      target = this.#level[literal >> 1]!
      clause[i] = clause[1]!
      clause[1] = literal
    }
    this.undoTo(target)
    if (clause.length > 1) {
      this.#watches[clause[0]!]!.push(clause)
      this.#watches[clause[1]!]!.push(clause)
      this.learnedLiterals += clause.length
    }
    this.#assign(clause[0]!, clause.length > 1 ? clause : undefined)
  }

  undoTo(level: number): void {
    if (this.#levelStart.length <= level) return
    const keep = this.#levelStart[level]!
    let edgesKept = this.#order.edges
    for (let i = this.#trail.length - 1; i >= keep; i--) {
      const v = this.#trail[i]! >> 1
      this.#savedValue[v] = this.#value[v]!
      this.#value[v] = 0
      this.#heap.push(v)
      if (this.#trailEdges[i]! >= 0) edgesKept = this.#trailEdges[i]!
    }
    this.#order.undoTo(edgesKept)
    this.#trail.length = keep
    this.#trailEdges.length = keep
    this.#levelStart.length = level
    this.#propagated = Math.min(this.#propagated, keep)
  }

  highestLevel(clause: readonly number[]): number {
    return clause.reduce((level, literal) => Math.max(level, this.#level[literal >> 1]!), 0)
  }

  solution(): Uint8Array {
    return new Uint8Array(this.#value.map((value) => (value === 1 ? 1 : 0)))
  }

  #truth(literal: number): number {
    const value = this.#value[literal >> 1]!
    return (literal & 1) === 0 ? value : -value
  }

  #assign(literal: number, reason: readonly number[] | undefined): void {
    const v = literal >> 1
    this.#value[v] = (literal & 1) === 0 ? 1 : -1
    this.#level[v] = this.#levelStart.length
    this.#reason[v] = reason
    this.#trail.push(literal)
    this.#trailEdges.push(-1)
  }

  /** Updates the clauses that watch `falsified`, which has just become false. Returns any conflict. */
  #updateWatches(falsified: number): readonly number[] | undefined {
    const list = this.#watches[falsified]!
    let kept = 0
    for (let i = 0; i < list.length; i++) {
      const clause = list[i]!
      if (clause[0] === falsified) {
        clause[0] = clause[1]!
        clause[1] = falsified
      }
      const other = this.#truth(clause[0]!)
      if (other !== 1 && this.#moveWatch(clause)) continue
      list[kept++] = clause
      if (other === 0) this.#assign(clause[0]!, clause)
      if (other === -1) {
        for (i++; i < list.length; i++) list[kept++] = list[i]!
        list.length = kept
        return clause
      }
    }
    list.length = kept
    return undefined
  }

  /** Tries to replace the watched literal `clause[1]`. Fails if all unwatched literals are false. */
  #moveWatch(clause: number[]): boolean {
    for (let k = 2; k < clause.length; k++) {
      const literal = clause[k]!
      if (this.#truth(literal) === -1) continue
      clause[k] = clause[1]!
      clause[1] = literal
      this.#watches[literal]!.push(clause)
      return true
    }
    return false
  }

  /**
   * Derives a clause from the conflict, using the first unique implication point (first-UIP learning). The
   * clause's first literal must become true after backtracking.
   */
  #analyze(conflict: readonly number[]): number[] {
    const seen = this.#seen
    const learned: number[] = [-1]
    const touched: number[] = []
    let unresolved = 0
    let at = this.#trail.length - 1
    let pivot = -1
    for (let clause = conflict; ; clause = this.#reason[pivot >> 1]!) {
      for (const literal of clause) {
        const v = literal >> 1
        if (literal === pivot || seen[v] === 1 || this.#level[v] === 0) continue
        seen[v] = 1
        touched.push(v)
        this.#activity[v]! += this.#bump
        this.#heap.changed(v)
        if (this.#level[v] === this.#levelStart.length) unresolved++
        else learned.push(literal)
      }
      while (seen[this.#trail[at]! >> 1] === 0) at--
      pivot = this.#trail[at--]!
      if (--unresolved === 0) break
    }
    learned[0] = pivot ^ 1
    for (const v of touched) seen[v] = 0
    this.#bump *= 1.05
    if (this.#bump > 1e100) {
      for (let v = 0; v < this.#activity.length; v++) this.#activity[v]! *= 1e-100
      this.#bump *= 1e-100
    }
    return learned
  }
}

/** Returns element `i` of the restart sequence 1, 1, 2, 1, 1, 2, 4, … (Luby, Sinclair and Zuckerman). */
function luby(i: number): number {
  let k = 1
  while ((1 << k) - 1 < i) k++
  return (1 << k) - 1 === i ? 1 << (k - 1) : luby(i - (1 << (k - 1)) + 1)
}
