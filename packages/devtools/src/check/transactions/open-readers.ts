// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import { NIL, type TransactionHistory } from './history.ts'
import type { Reads } from './reads.ts'
import type { Versions } from './versions.ts'

/**
 * Returns the transactions that read the value of `write`. Pass `NIL` for the initial state. Works only for
 * the keys in `versions.open`.
 */
export type ReadersOf = (write: number, key: number) => Int32Array

/** Builds an index from versions to their readers, for all keys whose version order is partly unknown. */
export function readersOfOpenKeys(h: TransactionHistory, reads: Reads, versions: Versions): ReadersOf {
  const { source, transactionOf } = reads
  const ops = source.length
  const isOpen = new Uint8Array(h.keys)
  for (const { key } of versions.open) isOpen[key] = 1
  // There is one row per write, followed by one row for the initial state of each key.
  const rowOf = (op: number): number => {
    const seen = source[op]!
    const key = h.key[op]!
    if (seen < NIL || isOpen[key] === 0) return -1
    return seen === NIL ? ops + key : seen
  }
  const end = new Int32Array(ops + h.keys + 1)
  for (let op = 0; op < ops; op++) {
    const row = rowOf(op)
    if (row >= 0) end[row]! += 1
  }
  let sum = 0
  for (let row = 0; row < end.length; row++) {
    const count = end[row]!
    end[row] = sum
    sum += count
  }
  const start = end.slice()
  const readers = new Int32Array(sum)
  for (let op = 0; op < ops; op++) {
    const row = rowOf(op)
    if (row < 0) continue
    const t = transactionOf[op]!
    const at = end[row]!
    if (at > start[row]! && readers[at - 1] === t) continue // the transaction read this version twice
    readers[at] = t
    end[row] = at + 1
  }
  return (write, key) => {
    const row = write === NIL ? ops + key : write
    return readers.subarray(start[row]!, end[row]!)
  }
}
