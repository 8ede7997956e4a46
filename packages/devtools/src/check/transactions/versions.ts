// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import { NIL, type TransactionHistory } from './history.ts'
import type { DirectViolation, Reads } from './reads.ts'

/**
 * The known part of each key's version order, as chains. A chain is a sequence of directly consecutive
 * versions. A key with several chains is *open*, because the order between its chains is unknown.
 */
export interface Versions {
  /** For each committed version: the version that directly follows it, or -1 if none is known. */
  readonly next: Int32Array
  /** The first written version of each key, or -1 if none is known. */
  readonly initial: Int32Array
  readonly open: readonly OpenKey[]
  readonly findings: readonly DirectViolation[]
}

export interface OpenKey {
  readonly key: number
  /** The first and last write of each chain of consecutive versions. */
  readonly heads: readonly number[]
  readonly tails: readonly number[]
  /** True if chain 0 is known to follow the initial state directly, before all other chains. */
  readonly firstChainKnown: boolean
}

interface Chains {
  readonly next: Int32Array
  /** For each committed version: the previous version, `AFTER_INITIAL`, or -1 if none is known. */
  readonly previous: Int32Array
  readonly initial: Int32Array
  /** 1 for each key whose complete version order was recorded. */
  readonly recorded: Uint8Array
  readonly findings: DirectViolation[]
}

const AFTER_INITIAL = -2

/**
 * Orders versions by their recorded version numbers, or by the lists that were read.
 * Set `infer` for snapshot isolation and stronger levels (see `inferFromReads`).
 */
export function orderVersions(h: TransactionHistory, reads: Reads, infer: boolean): Versions {
  const next = new Int32Array(h.kind.length).fill(-1)
  const previous = new Int32Array(h.kind.length).fill(-1)
  const initial = new Int32Array(h.keys).fill(-1)
  const recorded = new Uint8Array(h.keys)
  const findings: DirectViolation[] = []
  const writes = groupByKey(h, reads.installed)

  for (let key = 0; key < h.keys; key++) {
    const from = writes.start[key]!
    const to = writes.start[key + 1]!
    if (to === from) continue
    let chain: readonly number[] | undefined
    if (to - from === 1) chain = [writes.op[from]!]
    else if (reads.listOrder !== undefined) chain = reads.listOrder.get(key)
    else if (h.version !== undefined)
      chain = byVersionNumber(h, reads, writes.op.subarray(from, to), findings)
    if (chain === undefined || chain.length === 0) continue
    initial[key] = chain[0]!
    for (let i = 1; i < chain.length; i++) {
      next[chain[i - 1]!] = chain[i]!
      previous[chain[i]!] = chain[i - 1]!
    }
    if (chain.length === to - from) recorded[key] = 1
  }

  const chains = { next, previous, initial, recorded, findings }
  if (infer) inferFromReads(h, reads, chains)
  return { next, initial, open: findOpenKeys(h, writes, chains), findings }
}

/** Returns the keys that have several chains. If a key has only one chain, records its head in `initial`. */
function findOpenKeys(
  h: TransactionHistory,
  writes: ReturnType<typeof groupByKey>,
  { next, previous, initial, recorded }: Chains,
): OpenKey[] {
  const open: OpenKey[] = []
  for (let key = 0; key < h.keys; key++) {
    if (recorded[key] === 1) continue
    const first = initial[key]!
    const heads = first === -1 ? [] : [first]
    for (let i = writes.start[key]!; i < writes.start[key + 1]!; i++) {
      const op = writes.op[i]!
      if (previous[op] === -1 && op !== first) heads.push(op)
    }
    if (heads.length === 1) initial[key] = heads[0]!
    if (heads.length > 1)
      open.push({ key, heads, tails: heads.map((head) => tailOf(next, head)), firstChainKnown: first !== -1 })
  }
  return open
}

/**
 * Infers the version order from read-modify-write transactions. If a transaction reads version A and writes
 * version B, then B directly follows A. This holds for snapshot isolation and stronger levels. Reports a lost
 * update if two transactions read and replace the same version.
 */
function inferFromReads(h: TransactionHistory, reads: Reads, chains: Chains): void {
  const { installed, source } = reads
  const lastWriteOf = new Int32Array(h.keys).fill(-1)
  for (let t = 0; t < h.transactions; t++) {
    const begin = h.first[t]!
    const end = h.first[t + 1]!
    for (let op = begin; op < end; op++) if (installed[op] === 1) lastWriteOf[h.key[op]!] = op
    for (let op = begin; op < end; op++) {
      const seen = source[op]!
      const key = h.key[op]!
      const write = lastWriteOf[key]!
      if (seen < NIL || write < begin) continue
      if (seen !== NIL && installed[seen] === 0) continue
      inferSuccessor(h, reads, chains, seen, write)
    }
  }
}

/**
 * Places `write` directly after `seen`, the version that its transaction has read, or reports a lost update.
 */
function inferSuccessor(
  h: TransactionHistory,
  reads: Reads,
  chains: Chains,
  seen: number,
  write: number,
): void {
  const { next, previous, initial, recorded, findings } = chains
  const key = h.key[write]!
  const successor = seen === NIL ? initial[key]! : next[seen]!
  if (successor === write) return
  if (successor !== -1) {
    const t = reads.transactionOf[write]!
    const rival = reads.transactionOf[successor]!
    if (!hasRead(h, reads, rival, key, seen)) return
    findings.push({
      type: 'lost-update',
      transactions: [rival, t],
      text: `${h.showTransaction(rival)} and ${h.showTransaction(t)} both read ${h.showKey(key)} = ${h.showValue(seen === NIL ? NIL : h.value[seen]!)} and both wrote ${h.showKey(key)}: one of the two updates is lost.`,
    })
    return
  }
  if (recorded[key] === 1 || previous[write] !== -1) return
  if (seen === NIL) {
    initial[key] = write
    previous[write] = AFTER_INITIAL
    return
  }
  // Skip this link if it would make the version order circular. The dependency graph reports this case as
  // a cycle of wr edges.
  if (tailOf(next, write) === seen) return
  next[seen] = write
  previous[write] = seen
}

function hasRead(h: TransactionHistory, { source }: Reads, t: number, key: number, version: number): boolean {
  for (let op = h.first[t]!; op < h.first[t + 1]!; op++) {
    if (h.key[op] === key && source[op] === version) return true
  }
  return false
}

function tailOf(next: Int32Array, head: number): number {
  let tail = head
  while (next[tail] !== -1) tail = next[tail]!
  return tail
}

function groupByKey(h: TransactionHistory, installed: Uint8Array): { start: Int32Array; op: Int32Array } {
  const start = new Int32Array(h.keys + 1)
  for (let op = 0; op < installed.length; op++) if (installed[op] === 1) start[h.key[op]! + 1]! += 1
  for (let key = 0; key < h.keys; key++) start[key + 1]! += start[key]!
  const place = start.slice(0, h.keys)
  const op = new Int32Array(start[h.keys]!)
  for (let o = 0; o < installed.length; o++) if (installed[o] === 1) op[place[h.key[o]!]!++] = o
  return { start, op }
}

/** Sorts writes by version number. Returns undefined if a number is missing or duplicated. */
function byVersionNumber(
  h: TransactionHistory,
  reads: Reads,
  ops: Int32Array,
  findings: DirectViolation[],
): readonly number[] | undefined {
  const version = h.version as Float64Array
  for (let i = 0; i < ops.length; i++) if (Number.isNaN(version[ops[i]!])) return undefined
  let sorted = true
  for (let i = 1; i < ops.length && sorted; i++) {
    sorted = version[ops[i - 1]!]! < version[ops[i]!]!
  }
  if (sorted) return ops as unknown as readonly number[]
  const order = Array.from(ops).sort((a, b) => version[a]! - version[b]!)
  for (let i = 1; i < order.length; i++) {
    if (version[order[i - 1]!] !== version[order[i]!]) continue
    const pair = [order[i - 1]!, order[i]!].map((op) => reads.transactionOf[op]!)
    const [a, b] = pair.map(h.showTransaction)
    findings.push({
      type: 'duplicate',
      transactions: pair,
      text: `${a} and ${b} both created version ${version[order[i]!]} of ${h.showKey(h.key[order[i]!]!)}.`,
    })
    return undefined
  }
  return order
}
