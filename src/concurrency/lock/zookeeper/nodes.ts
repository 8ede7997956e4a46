import type { LockMode, LockRequest } from '../engine.ts'
import { LOCK_LIMIT_MAX, type QueueEntry } from '../queue.ts'

/** A queue entry with the path and sequence number of its node. */
export interface NodeEntry extends QueueEntry {
  readonly path: string
  readonly sequence: number
}

/**
 * Returns false if the node's sequence number has overflowed. ZooKeeper numbers a node's children with a
 * 32-bit counter, and after an overflow it repeats the last number or returns negative ones. Such numbers do
 * not reflect the order of arrival, so these nodes are excluded from the queue.
 */
export function hasOrder({ sequence }: NodeEntry): boolean {
  return sequence >= 0 && sequence < 2 ** 31 - 1
}

/** Returns the parent node of a lock's queue. The prefix `n-` avoids the invalid node names `.` and `..`. */
export function nodeOf(root: string, name: string): string {
  return `${root}/n-${encodeURIComponent(name)}`
}

/** Returns the lock name for a child node of `root`. */
export function lockNameOf(node: string): string {
  return decodeURIComponent(node.slice(2))
}

/** Returns the prefix of an entry's node name. ZooKeeper appends the sequence number. */
export function entryPrefix({ mode, limit, holder }: LockRequest): string {
  return `${mode}_${Math.min(limit, LOCK_LIMIT_MAX)}_${encodeURIComponent(holder)}_`
}

/** Parses the children of a lock's node into entries, in arrival order. Skips nodes with other names. */
export function toEntries(parent: string, children: readonly string[]): NodeEntry[] {
  return children
    .flatMap((node) => {
      const [, mode, limit, holder = '', sequence] =
        /^([a-z]+)_(\d+)_(.+)_(\d{10}|-\d{9,10})$/.exec(node) ?? []
      if (sequence === undefined) return []
      return {
        path: `${parent}/${node}`,
        holder: decodeURIComponent(holder),
        mode: mode as LockMode,
        limit: Number(limit),
        sequence: Number(sequence),
      }
    })
    .sort((a, b) => a.sequence - b.sequence)
}
