/**
 * Pruning of tombstones, the rows that mark deleted records.
 *
 * If a tombstone were pruned too early, a late message or a pull from an outdated member would restore the
 * record. A tombstone therefore stays until every member has pulled it, and all earlier messages are older
 * than `maxMessageAgeMs`. Such old messages cannot create a record (see merge-incoming.ts).
 *
 * Pruning also deletes the record's version vector. If a new record with the same key reused a count, members
 * that still have the tombstone would discard the new write. The store therefore keeps the highest pruned
 * count of each member, its *floor*, and new writes use higher counts.
 */

import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { emptyVector, mergeVectors, type ReplicaId, type VersionVector } from '../crdt/index.ts'
import { deleteFutureInstants, raiseFloors, readMembership, readPeers } from './members.ts'
import { decodeContextColumn } from './record-rows.ts'
import type { ResolvedReplica } from './replica-options.ts'

interface Pruned {
  readonly tombstones: number
}

/**
 * Deleted records are kept for this additional time, as a safety margin. It must exceed the longest
 * transaction and the allowed clock drift between members.
 */
export const PRUNE_MARGIN_MS = 600_000
const BATCH = 500

/**
 * Returns the cutoff time for tombstones, on the store's clock. Older tombstones can be pruned. Returns
 * undefined if the time of a member's last pull is unknown.
 *
 * Also returns undefined if there is no other member. A replica without peers merges messages of any age (see
 * running.ts), so a late message could restore a pruned record.
 */
export function pruneBefore(
  peers: readonly { readonly replica: ReplicaId; readonly hasOursAtMs: number | null }[],
  { members, id, maxMessageAgeMs }: { members: readonly ReplicaId[]; id: ReplicaId; maxMessageAgeMs: number },
): number | undefined {
  const instants = members
    .filter((member) => member !== id)
    .map((member) => peers.find(({ replica }) => replica === member)?.hasOursAtMs ?? null)
  if (instants.length === 0 || instants.some((at) => at === null)) return undefined
  return Math.min(...(instants as number[])) - maxMessageAgeMs - PRUNE_MARGIN_MS
}

/** Prunes old tombstones in batches. */
export async function prune(
  store: Store,
  { members, id }: ResolvedReplica,
  given: {
    readonly maxMessageAgeMs: number
    readonly signal?: AbortSignal
  },
): Promise<Pruned> {
  const { maxMessageAgeMs, signal } = given
  await deleteFutureInstants(store)
  // During a deploy, a newer process may have added a member that this one does not know.
  const all = [...members, ...((await readMembership(store))?.members ?? [])]
  const beforeMs = pruneBefore(await readPeers(store), { members: all, id, maxMessageAgeMs })
  let tombstones = 0
  for (let deleted = BATCH; beforeMs !== undefined && deleted === BATCH; tombstones += deleted) {
    deleted = await store.transaction((tx) => pruneBatch(tx, beforeMs), {
      isolation: 'read-committed',
      ...(signal && { signal }),
    })
  }
  return { tombstones }
}

/**
 * Deletes a batch of tombstones and raises `count_floor` in the same transaction. Rows locked by a writer are
 * skipped. A later writer waits for this transaction, so it sees the new `count_floor`.
 */
async function pruneBatch(tx: Transaction, beforeMs: number): Promise<number> {
  const { store } = tx
  const { dialect } = store
  const table = store.table('replica_record')
  const rows = await tx.query<{ collection: string; record_key: string; vector: string }>(
    sql`select collection, record_key, vector from ${table} where dead = 1 and changed_at_ms < ${beforeMs}
      order by changed_at_ms limit ${BATCH}${dialect.forUpdate(dialect.skipLocked ? { skipLocked: true } : {})}`,
  )
  let pruned: VersionVector = emptyVector
  for (const { collection, record_key, vector } of rows) {
    pruned = mergeVectors(pruned, decodeContextColumn(vector))
    await tx.execute(
      sql`delete from ${table} where collection = ${collection} and record_key = ${record_key}`,
    )
  }
  await raiseFloors(tx, pruned)
  return rows.length
}
