/**
 * Chooses the victims of deadlocks that span databases. Does no I/O.
 *
 * A server knows which of its sessions wait for each other. It does not know that a branch keeps its locks
 * for as long as another branch of the same attempt waits. An attempt *links* a cycle if the cycle enters it
 * through one branch and leaves it through another. A cycle without such a link is within one database, whose
 * server detects and resolves it.
 *
 * The victim is the youngest attempt that links the cycle. All processes choose the same one, so each process
 * only has to abort its own attempts. An attempt that is merely queued for a contended row does not link the
 * cycle, and is not aborted, because aborting it would not release the row.
 *
 * @see Obermarck, "Distributed Deadlock Detection Algorithm" (1982)
 */
import type { Locker, LockWait } from './lock-waits.ts'

/** Returns the labels of the attempts that must roll back. */
export function findVictims(waits: readonly LockWait[]): string[] {
  const holdersOf = new Map<string, Locker[]>()
  const waitingBranchesOf = new Map<string, Set<string>>()
  for (const { waiter, holder } of waits) {
    holdersOf.set(waiter.id, [...(holdersOf.get(waiter.id) ?? []), holder])
    if (waiter.label !== undefined)
      waitingBranchesOf.set(waiter.label, new Set(waitingBranchesOf.get(waiter.label)).add(waiter.id))
  }

  /**
   * True if a chain of waits leads from the branch `start` to another branch of the attempt `own`. The chain
   * may cross from one database to another only through attempts that are older than `own`.
   */
  function leadsBack(own: string, start: string): boolean {
    const reached = new Set([start])
    for (const waiter of reached) {
      for (const { id, label } of holdersOf.get(waiter) ?? []) {
        if (label === own && id !== start) return true
        reached.add(id)
        if (label === undefined || label >= own) continue
        for (const branch of waitingBranchesOf.get(label) ?? []) reached.add(branch)
      }
    }
    return false
  }

  return [...waitingBranchesOf]
    .filter(([label, branches]) => [...branches].some((branch) => leadsBack(label, branch)))
    .map(([label]) => label)
}

/**
 * Returns the waits that two consecutive readings have in common. The databases are read at different moments, so a
 * single reading can combine waits that never existed at the same time.
 */
export function lastingWaits(first: readonly LockWait[], second: readonly LockWait[]): LockWait[] {
  const earlier = new Set(first.map((wait) => JSON.stringify(wait)))
  return second.filter((wait) => earlier.has(JSON.stringify(wait)))
}
