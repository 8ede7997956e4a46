// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
/**
 * Guesses a version order by replaying the transactions on a simulated database, in session order and
 * real-time order. A frequently written key has too many pairs of versions for the solver, but a replay often
 * succeeds in one pass.
 *
 * A transaction can run when all its reads match the current versions. It must also wait for other readers
 * before it overwrites a version. If several transactions can run, the search tries them in order of
 * estimated commit time and backtracks at a dead end (Wing and Gong, 1993, with Lowe's memoization).
 *
 * The caller must verify the result. A failed replay proves nothing, because the level may ignore sessions
 * and real time. The cost is linear if few transactions were concurrent.
 */
import { realTimeEdges, sessionEdges } from './dependencies.ts'
import { Edges, RW } from './graph.ts'
import { NIL, type TransactionHistory } from './history.ts'
import type { Reads } from './reads.ts'
import type { Versions } from './versions.ts'

interface SimulatedRunInput {
  readonly history: TransactionHistory
  readonly reads: Reads
  readonly versions: Versions
  /** The dependencies that hold in every version order. */
  readonly edges: Edges
  /** The number of nodes, including the extra nodes that represent points in time and keys. */
  readonly nodes: number
  /** If true, transactions run on snapshots and the first committer wins. If false, they run serially. */
  readonly snapshots: boolean
  /** The estimated commit time of each transaction. */
  readonly rank: Float64Array
  expired(): boolean
}

/** Limits on the work of the search: the average visits per event, and the total visits. */
const VISITS_PER_EVENT = 2_000
const VISITS_MAX = 100_000_000
/** The search remembers at most this many dead-end states. */
const FAILED_MAX = 500_000

/** Returns the commit position of each transaction, or undefined if no complete run was found. */
export function simulateRun(input: SimulatedRunInput): Int32Array | undefined {
  return new Simulation(input).search()
}

interface ChoicePoint {
  readonly done: number
  readonly options: readonly number[]
  next: number
  readonly state: string
}

/**
 * Each node of the graph is one event. With snapshots, transaction t has two events: its start is node `t`,
 * and its commit is node `t + this.#nodes`.
 */
class Simulation {
  readonly #input: SimulatedRunInput
  readonly #nodes: number
  readonly #events: number
  /** The known order between events, as adjacency lists. `#before` counts predecessors that have not run. */
  readonly #start: Int32Array
  readonly #to: Int32Array
  readonly #before: Int32Array
  /**
   * The versions that each transaction reads and writes. Covers only the keys in `versions.open`. A version's
   * id is the index of its write. Initial versions are numbered after the last operation.
   */
  readonly #readsOf: readonly (readonly number[])[]
  readonly #writesOf: readonly (readonly number[])[]
  readonly #keyOf: Int32Array
  readonly #pendingReads: Int32Array
  /** 1 if the event cannot block other events. The search runs it without trying alternatives. */
  readonly #safe: Uint8Array
  readonly #current: Int32Array
  readonly #overwritten: Uint8Array
  readonly #claimedBy: Int32Array
  /** The events whose predecessors have all run. `#place` has the index of each event in this list. */
  readonly #ready: number[] = []
  readonly #place: Int32Array
  readonly #done: number[] = []
  readonly #replaced: number[] = []
  #visits = 0
  #hash = 0
  #hash2 = 0

  constructor(input: SimulatedRunInput) {
    this.#input = input
    const { history: h, reads, versions, snapshots } = input
    const ops = reads.source.length
    const edges = new Edges()
    for (let e = 0; e < input.edges.length; e++) {
      edges.add(input.edges.from.at(e), input.edges.to.at(e), input.edges.kind.at(e), -1)
    }
    sessionEdges(h, reads.committed, edges)
    this.#nodes = input.nodes + realTimeEdges(h, reads.committed, edges, input.nodes)
    // Only transactions have a separate commit event.
    this.#events = this.#nodes + (snapshots ? h.transactions : 0)
    const isOpen = new Uint8Array(h.keys)
    for (const { key } of versions.open) isOpen[key] = 1
    const readsOf: number[][] = Array.from({ length: this.#nodes }, () => [])
    const writesOf: number[][] = Array.from({ length: this.#nodes }, () => [])
    this.#pendingReads = new Int32Array(ops + h.keys)
    this.#keyOf = new Int32Array(ops + h.keys)
    this.#current = Int32Array.from({ length: h.keys }, (_, key) => ops + key)
    this.#overwritten = new Uint8Array(ops + h.keys)
    this.#claimedBy = new Int32Array(h.keys).fill(-1)
    for (let key = 0; key < h.keys; key++) this.#keyOf[ops + key] = key
    for (let op = 0; op < ops; op++) {
      const key = h.key[op]!
      this.#keyOf[op] = key
      if (isOpen[key] === 0) continue
      const t = reads.transactionOf[op]!
      if (reads.installed[op] === 1) writesOf[t]!.push(op)
      const seen = reads.source[op]!
      if (seen < NIL || reads.committed[t] === 0) continue
      const version = seen === NIL ? ops + key : seen
      if (readsOf[t]!.includes(version)) continue
      readsOf[t]!.push(version)
      this.#pendingReads[version]! += 1
    }
    this.#readsOf = readsOf
    this.#writesOf = writesOf
    this.#safe = Uint8Array.from({ length: this.#events }, (_, event) => {
      const writes = writesOf[event % this.#nodes]!
      const canBlock =
        snapshots && event < this.#nodes ? writes.length > 0 : writes.some((w) => this.#pendingReads[w]! > 0)
      return canBlock ? 0 : 1
    })
    ;[this.#start, this.#to, this.#before] = this.#arcs(edges)
    this.#place = new Int32Array(this.#events).fill(-1)
    for (let event = 0; event < this.#events; event++) if (this.#before[event] === 0) this.#enter(event)
  }

  /** An rw edge u → v means that u starts before v commits. For other edges, u commits before v starts. */
  #arcs(edges: Edges): [Int32Array, Int32Array, Int32Array] {
    const { snapshots, history: h } = this.#input
    const end = (u: number): number => (snapshots && u < h.transactions ? u + this.#nodes : u)
    const pairs: number[] = []
    if (snapshots) for (let t = 0; t < h.transactions; t++) pairs.push(t, t + this.#nodes)
    for (let e = 0; e < edges.length; e++) {
      const [u, v] = [edges.from.at(e), edges.to.at(e)]
      if (edges.kind.at(e) === RW) pairs.push(u, end(v))
      else pairs.push(end(u), v)
    }
    const start = new Int32Array(this.#events + 1)
    const before = new Int32Array(this.#events)
    for (let i = 0; i < pairs.length; i += 2) {
      start[pairs[i]! + 1]! += 1
      before[pairs[i + 1]!]! += 1
    }
    for (let u = 0; u < this.#events; u++) start[u + 1]! += start[u]!
    const place = start.slice(0, this.#events)
    const to = new Int32Array(pairs.length / 2)
    for (let i = 0; i < pairs.length; i += 2) to[place[pairs[i]!]!++] = pairs[i + 1]!
    return [start, to, before]
  }

  search(): Int32Array | undefined {
    const choices: ChoicePoint[] = []
    const failed = new Set<string>()
    const visitsMax = Math.min(VISITS_MAX, VISITS_PER_EVENT * this.#events)
    for (let steps = 0; this.#done.length < this.#events; steps++) {
      if (this.#visits > visitsMax || ((steps & 1023) === 0 && this.#input.expired())) return undefined
      const options = this.#options()
      if (options.length === 1 && this.#safe[options[0]!] === 1) {
        this.#run(options[0]!)
        continue
      }
      const state = `${this.#hash} ${this.#hash2}`
      if (options.length > 0 && !failed.has(state)) {
        choices.push({ done: this.#done.length, options, next: 1, state })
        this.#run(options[0]!)
        continue
      }
      for (;;) {
        const choice = choices.at(-1)
        if (choice === undefined) return undefined
        while (this.#done.length > choice.done) this.#undo()
        const option = choice.options[choice.next++]
        if (option !== undefined) {
          this.#run(option)
          break
        }
        if (failed.size < FAILED_MAX) failed.add(choice.state)
        choices.pop()
      }
    }
    const moments = new Int32Array(this.#input.history.transactions)
    this.#done.forEach((event, moment) => {
      const t = event % this.#nodes
      // A transaction's commit event comes after its start event and overwrites the entry.
      if (t < moments.length) moments[t] = moment
    })
    return moments
  }

  /**
   * Returns the events that can run next, sorted by estimated commit time. If one of them cannot block any
   * other event, returns only that event. Returns an empty list if the run cannot be completed.
   */
  #options(): number[] {
    const options: number[] = []
    for (const event of this.#ready) {
      this.#visits++
      const t = event % this.#nodes
      if (event < this.#nodes) {
        const missing = this.#readsOf[t]!.find((v) => this.#current[this.#keyOf[v]!] !== v)
        if (missing !== undefined) {
          if (this.#overwritten[missing] === 1) return []
          continue
        }
      }
      if (!this.#writesOf[t]!.every((w) => this.#isFree(this.#keyOf[w]!, event))) continue
      if (this.#safe[event] === 1) return [event]
      options.push(event)
    }
    const { rank } = this.#input
    return options.sort((a, b) => rank[a % this.#nodes]! - rank[b % this.#nodes]! || a - b)
  }

  /** Returns true if the event can write the key now, or reserve it at the start of a snapshot. */
  #isFree(key: number, event: number): boolean {
    const t = event % this.#nodes
    const claim = this.#claimedBy[key]!
    if (claim !== -1 && claim !== t) return false
    if (this.#input.snapshots && event < this.#nodes) return true
    const version = this.#current[key]!
    const own = !this.#input.snapshots && this.#readsOf[t]!.includes(version) ? 1 : 0
    return this.#pendingReads[version]! <= own
  }

  #run(event: number): void {
    this.#leave(event)
    this.#done.push(event)
    this.#step(event, -1)
    for (let k = this.#start[event]!; k < this.#start[event + 1]!; k++) {
      const next = this.#to[k]!
      if (--this.#before[next]! === 0) this.#enter(next)
    }
  }

  #undo(): void {
    const event = this.#done.pop() as number
    for (let k = this.#start[event]!; k < this.#start[event + 1]!; k++) {
      const next = this.#to[k]!
      if (this.#before[next]!++ === 0) this.#leave(next)
    }
    this.#step(event, 1)
    this.#enter(event)
  }

  /** Applies an event to the database if `by` is -1, and undoes the event if `by` is 1. */
  #step(event: number, by: 1 | -1): void {
    const t = event % this.#nodes
    const { snapshots } = this.#input
    this.#toggleHash(event)
    if (event < this.#nodes) {
      for (const version of this.#readsOf[t]!) this.#pendingReads[version]! += by
      if (snapshots)
        for (const write of this.#writesOf[t]!) this.#claimedBy[this.#keyOf[write]!] = by === -1 ? t : -1
      if (snapshots) return
    }
    const writes = this.#writesOf[t]!
    if (by === -1) for (const write of writes) this.#install(write, snapshots)
    else for (let i = writes.length - 1; i >= 0; i--) this.#restore(writes[i]!, snapshots ? t : -1)
  }

  #install(write: number, snapshots: boolean): void {
    const key = this.#keyOf[write]!
    const old = this.#current[key]!
    this.#replaced.push(old)
    this.#overwritten[old] = 1
    this.#current[key] = write
    this.#toggleHash(this.#events + old)
    this.#toggleHash(this.#events + write)
    if (snapshots) this.#claimedBy[key] = -1
  }

  #restore(write: number, claim: number): void {
    const key = this.#keyOf[write]!
    const old = this.#replaced.pop() as number
    this.#overwritten[old] = 0
    this.#current[key] = old
    this.#toggleHash(this.#events + old)
    this.#toggleHash(this.#events + write)
    this.#claimedBy[key] = claim
  }

  /**
   * Adds a number to the hash of the state, or removes it again (XOR). A hash collision can make the
   * simulation fail, but it cannot cause a wrong verdict.
   */
  #toggleHash(n: number): void {
    this.#hash ^= scrambled(n)
    this.#hash2 ^= scrambled(n ^ 0x5bd1e995)
  }

  #enter(event: number): void {
    this.#place[event] = this.#ready.length
    this.#ready.push(event)
  }

  #leave(event: number): void {
    const at = this.#place[event]!
    const last = this.#ready.pop() as number
    if (last !== event) {
      this.#ready[at] = last
      this.#place[last] = at
    }
    this.#place[event] = -1
  }
}

/** Spreads a number over 32 bits (the finalizer of MurmurHash3). */
function scrambled(n: number): number {
  let x = n
  x = Math.imul(x ^ (x >>> 16), 0x85ebca6b)
  x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35)
  return x ^ (x >>> 16)
}
