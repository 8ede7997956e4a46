/**
 * Finds the `last-writer-wins` versions that a newer write has replaced without having seen them.
 *
 * A shop writes "wine", which reaches the office, and is then restored from a backup, and writes "cake". Counts follow
 * the clock, so the record's vector claims that "cake" has seen "wine". The other policies prevent that with a new
 * writer name (writer-name.ts), but a name can never leave a vector, so a record would grow with each start of a process.
 *
 * These records therefore count their writes under the member's id, and each version lists the writer names that it has
 * really seen, with their counts. "Cake" still replaces "wine", but the office can tell that it must log a conflict. The
 * list takes no part in merges or digests, so it can be shortened:
 *
 * - An entry with a member's plain id covers all of its names. A member folds its names into that entry once every other
 *   member has received them, because whoever had a lost write has logged it by then.
 * - While a member is unreachable, only the oldest and the newest names are kept, because peers most likely hold their
 *   versions. Forgetting a name can log a conflict that was none, but never hides one.
 *
 * A version of release 0.2.0 has no list, and is taken to have seen what its record's vector claims.
 */
import type { Transaction } from '../../../store/store.ts'
import {
  decodeVector,
  encodeVector,
  includesDot,
  mergeVectors,
  type ReplicaId,
  type VersionVector,
} from '../../crdt/index.ts'
import { withDot } from '../../crdt/version-vector.ts'
import { type Membership, readPeerTimes } from '../members.ts'
import type { RecordState } from '../record-state.ts'
import { memberOf, nameWriter } from '../writer-name.ts'

type Version = RecordState['alive'][number]

/** How many names of each member a version lists at most. */
const OLDEST_NAMES = 2
const NEWEST_NAMES = 6

/**
 * Returns the list for a new version of `local`, given that version's count.
 * @param pruned the highest count of this member in any pruned record
 */
export async function listSeenWriters(
  tx: Transaction,
  { id, members }: Membership,
  { local, pruned }: { local: RecordState; pruned: number },
): Promise<(count: number) => [ReplicaId, number][]> {
  const name = await nameWriter(tx, id)
  // Another member may still have the tombstone of a record that was pruned here.
  let seen =
    local.alive.length === 0
      ? withDot(plainEntries(local.context), { replica: id, count: pruned })
      : local.alive.map((version) => seenBy(version, local)).reduce(mergeVectors)
  const own = namesByMember(seen).get(id) ?? []
  if (!seen.has(name) && own.length > 1) {
    const delivered = await readPeerTimes(tx, 'has_ours_at_ms')
    const deliveredAtMs = Math.min(...members.flatMap((one) => (one === id ? [] : (delivered.get(one) ?? 0))))
    // The last of these writes may have committed after that time, but the row's lock shows that the others have not.
    const folded = own.filter(([, count]) => count / 1_000 < deliveredAtMs).at(-2)
    if (folded !== undefined) seen = withDot(seen, { replica: id, count: folded[1] })
  }
  return (count) => encodeVector(shorten(withDot(seen, { replica: name, count })))
}

/** Returns the versions of `before` that a merge has removed, although no version of `merged` has seen them. */
export function findUnseen(before: RecordState, merged: RecordState): Version[] {
  const removed = before.alive.filter(
    ({ replica, count }) =>
      memberOf(replica) === replica &&
      !merged.alive.some((kept) => kept.replica === replica && kept.count === count),
  )
  if (removed.length === 0 || merged.alive.length === 0) return []
  const seen = merged.alive.map((version) => seenBy(version, merged)).reduce(mergeVectors)
  return removed.filter(
    (version) =>
      !includesDot(seen, version) && !includesDot(seen, { replica: nameOf(version), count: version.count }),
  )
}

function seenBy({ value }: Version, { context }: RecordState): VersionVector {
  return value.seen === undefined ? plainEntries(context) : decodeVector(value.seen)
}

function plainEntries(vector: VersionVector): VersionVector {
  return new Map([...vector].filter(([name]) => memberOf(name) === name))
}

/** A version lists its own writer name, with its own count. */
function nameOf({ replica, count, value }: Version): ReplicaId {
  return value.seen?.find(([name, last]) => last === count && memberOf(name) === replica)?.[0] ?? replica
}

function shorten(seen: VersionVector): VersionVector {
  const names = [...namesByMember(seen).values()].flatMap((all) =>
    all.filter((_, i) => i < OLDEST_NAMES || i >= all.length - NEWEST_NAMES),
  )
  return new Map([...plainEntries(seen), ...names])
}

/** Returns the names that their member's plain entry does not cover, oldest first. */
function namesByMember(seen: VersionVector): Map<ReplicaId, [ReplicaId, number][]> {
  const names = [...seen].filter(([name, count]) => count > (seen.get(memberOf(name)) ?? 0))
  return Map.groupBy(
    names.sort(([, a], [, b]) => a - b),
    ([name]) => memberOf(name),
  )
}
