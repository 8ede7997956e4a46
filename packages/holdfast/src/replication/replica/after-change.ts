import type { Transaction } from '../../store/store.ts'
import type { Collection } from './collection.ts'
import { describeConflict, logConflict } from './conflicts.ts'
import { isMergeable, recordExists } from './policy.ts'
import type { RecordChange } from './record-rows.ts'
import { isTombstone, type RecordId, type RecordState } from './record-state.ts'
import type { ResolvedReplica } from './replica-options.ts'

/** Publishes the application's event for a collection with the option `changes`. */
export type PublishChange = (tx: Transaction, record: RecordId, deleted: boolean) => Promise<void>

export interface ChangeSettings {
  readonly options: ResolvedReplica
  readonly publishChange: PublishChange
}

interface ObservedChange extends RecordChange {
  /** True if the stored state and a received state each had a write that the other lacked. */
  readonly isConcurrent: boolean
}

/**
 * Logs the conflict and publishes the event of a local or merged change, in its transaction. The record's row is
 * locked until COMMIT, so its events are in the order of its changes.
 */
export async function afterChange(
  { options, publishChange }: ChangeSettings,
  tx: Transaction,
  change: ObservedChange,
): Promise<void> {
  const { record, after } = change
  // A member with newer code may send a collection that is not declared here yet. Its records are only stored.
  const collection = options.collections.get(record.collection)
  if (collection === undefined) return
  if (collection.logConflicts && isNewConflict(collection, change))
    await logConflict(tx, await describeConflict(record, after, collection), collection.conflictRetentionMs)
  if (collection.changes) await publishChange(tx, record, !recordExists(after, collection.merge))
}

function isNewConflict({ merge }: Collection, { before, after, isConcurrent }: ObservedChange): boolean {
  if (after.alive.length < 2 || isTombstone(after)) return false
  // A value that merges has one version per member, also without a conflict.
  if (isMergeable(merge)) return isConcurrent
  const dots = (state: RecordState): string =>
    JSON.stringify(state.alive.map((dot) => [dot.replica, dot.count]))
  return before === undefined || dots(before) !== dots(after)
}
