// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import { type Edges, RT, RW, SO, WR, WW } from './graph.ts'
import { NIL, OK, type TransactionHistory } from './history.ts'
import type { ReadersOf } from './open-readers.ts'
import type { Reads } from './reads.ts'
import type { Versions } from './versions.ts'

/**
 * Adds edges between consecutive transactions of each session. A transaction without a response gets no
 * outgoing edge, because it may take effect later.
 */
export function sessionEdges(h: TransactionHistory, committed: Uint8Array, edges: Edges): void {
  const last = new Int32Array(h.sessions).fill(-1)
  for (let t = 0; t < h.transactions; t++) {
    if (committed[t] === 0) continue
    const session = h.session[t]!
    if (last[session] !== -1) edges.add(last[session]!, t, SO, -1)
    if (h.status[t] === OK) last[session] = t
  }
}

/**
 * Adds a path from A to B if A completed before B started. Direct edges would need quadratic space, so the
 * paths share one extra node per completion time. These nodes are numbered from `base`. Returns their count.
 */
export function realTimeEdges(
  h: TransactionHistory,
  committed: Uint8Array,
  edges: Edges,
  base: number,
): number {
  const completed: number[] = []
  for (let t = 0; t < h.transactions; t++) {
    if (committed[t] === 1 && h.status[t] === OK && h.completedAt[t]! >= 0) completed.push(t)
  }
  completed.sort((a, b) => h.completedAt[a]! - h.completedAt[b]!)
  const times = new Float64Array(completed.length)
  for (let i = 0; i < completed.length; i++) {
    times[i] = h.completedAt[completed[i]!]!
    edges.add(completed[i]!, base + i, RT, -1)
    if (i > 0) edges.add(base + i - 1, base + i, RT, -1)
  }
  for (let t = 0; t < h.transactions; t++) {
    const sent = h.invokedAt[t]!
    if (committed[t] === 0 || sent < 0) continue
    let low = 0
    let high = times.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (times[middle]! < sent) low = middle + 1
      else high = middle
    }
    if (low > 0) edges.add(base + low - 1, t, RT, -1)
  }
  return completed.length
}

/** Returns true if start and completion times are recorded. A single transaction needs no times. */
export function hasRealTimes(h: TransactionHistory, committed: Uint8Array): boolean {
  let count = 0
  let sent = false
  let completed = false
  for (let t = 0; t < h.transactions; t++) {
    if (committed[t] === 0) continue
    count++
    sent ||= h.invokedAt[t]! >= 0
    completed ||= h.completedAt[t]! >= 0 || h.status[t] !== OK
  }
  return count < 2 || (sent && completed)
}

/** Adds the ww, wr and rw edges that follow from the known part of the version order. */
export function dataEdges(h: TransactionHistory, reads: Reads, versions: Versions, edges: Edges): void {
  const { source, transactionOf, installed } = reads
  for (const [older, newer] of reads.interleaved) {
    edges.add(transactionOf[older]!, transactionOf[newer]!, WW, newer)
  }
  for (let op = 0; op < source.length; op++) {
    const by = transactionOf[op]!
    if (installed[op] === 1) {
      const after = versions.next[op]!
      if (after !== -1) edges.add(by, transactionOf[after]!, WW, after)
      continue
    }
    const seen = source[op]!
    if (seen < NIL) continue
    let replaced: number
    if (seen === NIL) replaced = versions.initial[h.key[op]!]!
    else {
      edges.add(transactionOf[seen]!, by, WR, seen)
      replaced = installed[seen] === 1 ? versions.next[seen]! : replacementOf(h, reads, seen)
    }
    if (replaced !== -1) edges.add(by, transactionOf[replaced]!, RW, replaced)
  }
}

/** If a transaction overwrote its own `write` and committed, returns its final write of that key. */
function replacementOf(h: TransactionHistory, reads: Reads, write: number): number {
  const t = reads.transactionOf[write]!
  if (reads.committed[t] === 0) return -1
  for (let op = h.first[t + 1]! - 1; op > write; op--) {
    if (h.key[op] === h.key[write] && reads.installed[op] === 1) return op
  }
  return -1
}

/**
 * Adds the edges that are certain even if a key's version order is partly unknown.
 *
 * Such a key has several chains of consecutive versions. If the first chain is known, the writer and readers
 * of its last version precede the other chains. If the first chain is unknown, the readers of the initial
 * state precede all chains.
 *
 * To keep the number of edges linear, a key may get an extra node, numbered from `base`. Returns the number
 * of these key nodes.
 */
export function openKeyEdges(
  { reads, versions, readersOf }: { reads: Reads; versions: Versions; readersOf: ReadersOf },
  edges: Edges,
  base: number,
): number {
  let nodes = 0
  for (const { key, heads, tails, firstChainKnown } of versions.open) {
    const last = firstChainKnown ? tails[0]! : NIL
    const readers = readersOf(last, key)
    const later = firstChainKnown ? heads.slice(1) : heads
    if (firstChainKnown) {
      const by = reads.transactionOf[last]!
      for (const head of later) edges.add(by, reads.transactionOf[head]!, WW, head)
    }
    const writers = new Set(later.map((head) => reads.transactionOf[head]!))
    const clashes = readers.some((reader) => writers.has(reader))
    if (!clashes && readers.length * later.length > readers.length + later.length) {
      const node = base + nodes++
      for (const reader of readers) edges.add(reader, node, RW, -1)
      for (const head of later) edges.add(node, reads.transactionOf[head]!, RW, head)
    } else addPairwiseEdges(reads, edges, readers, later)
  }
  return nodes
}

/** Adds an rw edge from each reader to the writer of each version in `heads`. */
function addPairwiseEdges(
  reads: Reads,
  edges: Edges,
  readers: ReturnType<ReadersOf>,
  heads: readonly number[],
): void {
  for (const reader of readers) {
    for (const head of heads) edges.add(reader, reads.transactionOf[head]!, RW, head)
  }
}
