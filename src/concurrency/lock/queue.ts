/**
 * A lock is a queue of requests in arrival order. One rule, `holdsAt`, decides which entries hold the lock.
 * It covers exclusive locks (limit 1), semaphores (limit = permits) and shared locks (no limit).
 *
 * The rule considers earlier waiters as well as holders. Otherwise a steady stream of readers could overtake
 * a waiting writer forever. See docs/design/locks.md.
 */
import type { LockEntryInfo, LockInfo, LockMode } from './engine.ts'

export interface QueueEntry {
  readonly holder: string
  readonly mode: LockMode
  readonly limit: number
}

/** Limits a lock's queue in the store and in Redis, because a change can rewrite the whole queue. */
export const ENTRIES_MAX = 1_000
/** Engines store this number in place of a limit of `Infinity`. */
export const LOCK_LIMIT_MAX = 1_000_000_000

/**
 * Returns true if the entry at `index` holds the lock. It must be among the first `limit` entries, and all
 * earlier entries must have the same mode.
 *
 * The earlier entries then hold the lock too, provided that all callers use the same limit.
 */
export function holdsAt(queue: readonly QueueEntry[], index: number): boolean {
  const me = queue[index]
  if (me === undefined || index >= me.limit) return false
  for (let i = 0; i < index; i++) if (queue[i]?.mode !== me.mode) return false
  return true
}

/** Returns how many entries must leave the head of the queue before the entry at `index` holds the lock. */
export function blockersOf(queue: readonly QueueEntry[], index: number): number {
  const { mode, limit } = queue[index] as QueueEntry
  const lastOfOtherMode = queue.findLastIndex((entry, i) => i < index && entry.mode !== mode)
  return Math.max(index - limit, lastOfOtherMode) + 1
}

/** Returns the index of the entry that a waiter should watch, or undefined if it already holds the lock. */
export function predecessorOf(queue: readonly QueueEntry[], index: number): number | undefined {
  if (holdsAt(queue, index)) return undefined
  const me = queue[index]
  if (me?.mode === 'shared') {
    // Watch the nearest earlier entry of another mode, because readers do not block each other.
    for (let i = index - 1; i >= 0; i--) if (queue[i]?.mode !== 'shared') return i
  }
  return index - 1
}

/** Splits a queue into holders and waiters. */
export function describeQueue(name: string, queue: readonly (QueueEntry & LockEntryInfo)[]): LockInfo {
  const info = queue.map(({ holder, mode, token, ageMs, leftMs }) => ({ holder, mode, token, ageMs, leftMs }))
  return {
    name,
    holders: info.filter((_, i) => holdsAt(queue, i)),
    waiters: info.filter((_, i) => !holdsAt(queue, i)),
  }
}

/** If `holder` is given, omits all other holders. Returns undefined if `holder` does not hold the lock. */
export function heldBy(info: LockInfo | undefined, holder: string | undefined): LockInfo | undefined {
  if (info === undefined || holder === undefined) return info
  const holders = info.holders.filter((entry) => entry.holder === holder)
  return holders.length === 0 ? undefined : { ...info, holders }
}
