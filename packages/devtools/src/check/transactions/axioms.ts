// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
/**
 * The axioms of the levels that can be decided in polynomial time (Biswas and Enea, "On the Complexity of
 * Checking Transactional Consistency", OOPSLA 2019).
 *
 * All axioms have one form. A *reader* reads key x from a *source* transaction. If another *writer* of x is
 * visible to that read, the writer must commit before the source. Otherwise the read would be stale. The
 * paper calls these transactions t3, t1 and t2. The levels differ in which writers are visible:
 *
 * - read committed: the reader has read from the writer earlier in the same transaction;
 * - read atomic: the reader reads from the writer at any point, or follows it in the same session;
 * - causal: a path of session-order and wr edges leads from the writer to the reader.
 *
 * Visibility does not depend on the commit order, so no search is needed. Each forced order becomes a `CO`
 * edge, and the level holds exactly if the graph stays acyclic. No writer can precede the initial state, so
 * a read of the initial state with a visible writer is reported directly.
 */
import { CO, type Edges, type Outgoing, topologicalOrder } from './graph.ts'
import { NIL, OK, type TransactionHistory } from './history.ts'
import { PairTable } from './intern.ts'
import type { DirectViolation, Reads } from './reads.ts'

export interface AxiomInput {
  readonly history: TransactionHistory
  readonly reads: Reads
  /** Output: an edge A → B is added if A must commit before B. */
  readonly edges: Edges
  readonly sessionOrder: boolean
  /** The anomaly type of the entries in `findings`. */
  readonly type: string
  /** Output: reads that returned the initial state although a write was visible. */
  readonly findings: DirectViolation[]
}

const FINDINGS_MAX = 16
/** If the vector clocks need more memory than this, the verdict of the causal check is `unknown`. */
const CLOCK_BYTES_MAX = 1 << 29

export function forceReadCommitted(input: AxiomInput): void {
  const { history: h, reads } = input
  const index = new ReadIndex(input)
  for (let reader = 0; reader < h.transactions; reader++) {
    if (index.load(reader) < 2) continue
    const visible = new Set<number>()
    for (let read = h.first[reader]!; read < h.first[reader + 1]!; read++) {
      const source = reads.source[read]!
      if (source < 0) continue
      const writer = reads.transactionOf[source]!
      if (visible.has(writer)) continue
      visible.add(writer)
      index.forceVisible(writer, read + 1)
    }
  }
}

export function forceReadAtomic(input: AxiomInput): void {
  const { history: h, reads, sessionOrder } = input
  const index = new ReadIndex(input)
  // Tracks the latest writer of each key in each session. `slots` provides the index into `lastWriter`.
  const slots = new PairTable()
  const lastWriter: number[] = []
  for (let reader = 0; reader < h.transactions; reader++) {
    if (reads.committed[reader] === 0) continue
    const begin = h.first[reader]!
    const end = h.first[reader + 1]!
    const session = h.session[reader]!
    const visible = new Set<number>()
    for (let read = begin; read < end; read++) {
      const source = reads.source[read]!
      if (source < NIL) continue
      if (source >= 0) visible.add(reads.transactionOf[source]!)
      const slot = sessionOrder ? slots.find(h.key[read]!, session) : -1
      if (slot >= 0) force(input, lastWriter[slot]!, read)
    }
    if (index.load(reader) > 1) for (const writer of visible) index.forceVisible(writer, begin)
    if (sessionOrder && h.status[reader] === OK) recordWrites(input, reader, slots, lastWriter)
  }
}

/** Records `writer` as its session's latest writer of each key that it has written. */
function recordWrites(
  { history: h, reads }: AxiomInput,
  writer: number,
  slots: PairTable,
  lastWriter: number[],
): void {
  const session = h.session[writer]!
  const end = h.first[writer + 1]!
  for (let op = h.first[writer]!; op < end; op++) {
    if (reads.installed[op] === 1) lastWriter[slots.add(h.key[op]!, session)] = writer
  }
}

/** An index from keys to the reads of one transaction. Reads of the transaction's own writes are left out. */
class ReadIndex {
  readonly #input: AxiomInput
  readonly #writes: PairTable
  /** Together, these two arrays form one linked list of reads per key, latest read first. */
  readonly #lastReadOf: Int32Array
  readonly #previousRead: Int32Array
  #count = 0
  #end = 0

  constructor(input: AxiomInput) {
    const { history: h, reads } = input
    this.#input = input
    this.#writes = writesByTransaction(h, reads)
    this.#lastReadOf = new Int32Array(h.keys).fill(-1)
    this.#previousRead = new Int32Array(h.kind.length)
  }

  /** Indexes a transaction's reads and returns their count. Load transactions in ascending order. */
  load(reader: number): number {
    const { history: h, reads } = this.#input
    this.#end = h.first[reader + 1]!
    this.#count = 0
    for (let read = h.first[reader]!; read < this.#end; read++) {
      if (reads.source[read]! < NIL) continue
      const key = h.key[read]!
      this.#previousRead[read] = this.#lastReadOf[key]!
      this.#lastReadOf[key] = read
      this.#count++
    }
    return this.#count
  }

  /** Records that `writer` is visible to the current transaction's reads, starting at `firstRead`. */
  forceVisible(writer: number, firstRead: number): void {
    const input = this.#input
    const { history: h, reads } = input
    const from = h.first[writer]!
    const to = h.first[writer + 1]!
    // Iterate over the smaller transaction, so that one huge transaction does not make the check quadratic.
    if (to - from > this.#count) {
      for (let read = firstRead; read < this.#end; read++) {
        if (reads.source[read]! >= NIL && this.#writes.find(h.key[read]!, writer) >= 0)
          force(input, writer, read)
      }
      return
    }
    for (let write = from; write < to; write++) {
      if (reads.installed[write] === 0) continue
      for (let read = this.#lastReadOf[h.key[write]!]!; read >= firstRead; read = this.#previousRead[read]!)
        force(input, writer, read)
    }
  }
}

/**
 * Adds the edges that causal consistency requires. It uses vector clocks, so time and memory are
 * O(transactions × sessions). `happensBefore` must be acyclic and contain exactly the session-order and wr
 * edges. Returns a reason if the history is too large.
 */
export function forceCausal(input: AxiomInput, happensBefore: Outgoing): string | undefined {
  const { history: h, reads } = input
  const lanes = assignLanes(input)
  const { laneOf, position, members } = lanes
  const width = members.length
  if (width * h.transactions * 4 > CLOCK_BYTES_MAX) {
    return `the vector clocks for ${width} sessions and ${h.transactions} transactions exceed the memory limit of the causal check`
  }
  const { slots, slotsOfKey, writerPositions } = indexWriters(input, lanes)
  // Row t is the vector clock of transaction t. It records how far t has seen into each session.
  const clock = new Int32Array(width * h.transactions).fill(-1)
  for (const t of topologicalOrder(happensBefore)) {
    if (laneOf[t]! < 0) continue
    const row = t * width
    for (let read = h.first[t]!; read < h.first[t + 1]!; read++) {
      const source = reads.source[read]!
      if (source < NIL) continue
      for (const slot of slotsOfKey[h.key[read]!]!) {
        const lane = slots.token(slot)
        const seenByReader = clock[row + lane]!
        const seenBySource = source >= 0 ? clock[reads.transactionOf[source]! * width + lane]! : -1
        if (seenByReader <= seenBySource) continue
        const lastVisible = lastAtMost(writerPositions[slot]!, seenByReader)
        // Skip the edge if the graph already implies this order.
        if (lastVisible > seenBySource) force(input, members[lane]![lastVisible]!, read)
      }
    }
    const own = row + laneOf[t]!
    clock[own] = Math.max(clock[own]!, position[t]!)
    propagateClock(clock, width, happensBefore, t)
  }
  return undefined
}

/** Merges the vector clock of transaction `t` into the clocks of its successors. */
function propagateClock(clock: Int32Array, width: number, happensBefore: Outgoing, t: number): void {
  const row = t * width
  for (let i = happensBefore.start[t]!; i < happensBefore.start[t + 1]!; i++) {
    const successor = happensBefore.to[i]! * width
    for (let lane = 0; lane < width; lane++) {
      if (clock[row + lane]! > clock[successor + lane]!) clock[successor + lane] = clock[row + lane]!
    }
  }
}

/** A lane is one component of the vector clocks. Usually, each session has one lane. */
interface ClockLanes {
  /** The lane (index in the vector clocks) of each transaction, or -1 if the transaction did not commit. */
  readonly laneOf: Int32Array
  /** The position of each transaction within its lane. */
  readonly position: Int32Array
  readonly members: readonly (readonly number[])[]
}

function assignLanes({ history: h, reads, sessionOrder }: AxiomInput): ClockLanes {
  const laneOf = new Int32Array(h.transactions).fill(-1)
  const position = new Int32Array(h.transactions)
  const members: number[][] = []
  const laneOfSession = new Int32Array(h.sessions).fill(-1)
  for (let t = 0; t < h.transactions; t++) {
    if (reads.committed[t] === 0) continue
    const session = h.session[t]!
    let lane = laneOfSession[session]!
    // A transaction without a response may commit after its session has continued, so it needs its own entry
    // in the vector clocks.
    if (h.status[t] !== OK || lane === -1 || !sessionOrder) {
      lane = members.push([]) - 1
      if (h.status[t] === OK) laneOfSession[session] = lane
    }
    laneOf[t] = lane
    position[t] = members[lane]!.push(t) - 1
  }
  return { laneOf, position, members }
}

/** Builds an index to find the writers of a key within a session. Their positions are sorted. */
function indexWriters({ history: h, reads }: AxiomInput, { laneOf, position }: ClockLanes) {
  const slots = new PairTable()
  const writerPositions: number[][] = []
  const slotsOfKey: number[][] = Array.from({ length: h.keys }, () => [])
  for (let op = 0; op < reads.installed.length; op++) {
    if (reads.installed[op] === 0) continue
    const writer = reads.transactionOf[op]!
    const slot = slots.add(h.key[op]!, laneOf[writer]!)
    if (slot === writerPositions.length) {
      writerPositions.push([])
      slotsOfKey[h.key[op]!]!.push(slot)
    }
    writerPositions[slot]!.push(position[writer]!)
  }
  return { slots, slotsOfKey, writerPositions }
}

function lastAtMost(sorted: number[], limit: number): number {
  let low = 0
  let high = sorted.length
  while (low < high) {
    const middle = (low + high) >> 1
    if (sorted[middle]! <= limit) low = middle + 1
    else high = middle
  }
  return low === 0 ? -1 : sorted[low - 1]!
}

/**
 * Adds an edge from `writer` to the source of the value in `read`. `writer` must commit first, or the read
 * would be stale. Requires that `writer` wrote the same key and is visible to the read.
 */
function force(input: AxiomInput, writer: number, read: number): void {
  const { history: h, reads, edges, type, findings } = input
  const reader = reads.transactionOf[read]!
  const source = reads.source[read]!
  if (writer === reader) return
  if (source !== NIL) {
    edges.add(writer, reads.transactionOf[source]!, CO, read)
    return
  }
  if (findings.length >= FINDINGS_MAX) return
  const key = h.showKey(h.key[read]!)
  findings.push({
    type,
    transactions: [writer, reader],
    text: `${h.showTransaction(reader)} read the initial state of ${key} although it had seen ${h.showTransaction(writer)}, which wrote ${key}.`,
  })
}

function writesByTransaction(h: TransactionHistory, reads: Reads): PairTable {
  const table = new PairTable()
  for (let op = 0; op < reads.installed.length; op++) {
    if (reads.installed[op] === 1) table.add(h.key[op]!, reads.transactionOf[op]!)
  }
  return table
}
