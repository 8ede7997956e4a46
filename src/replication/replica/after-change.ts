import type { Transaction } from '../../store/store.ts'
import { withLiveDot } from '../crdt/live-dots.ts'
import { describeConflict, logConflict } from './conflicts.ts'
import { recordExists } from './policy.ts'
import { type RecordChange, setEarly } from './record-rows.ts'
import { isTombstone, type RecordId, type RecordState } from './record-state.ts'
import type { ResolvedReplica } from './replica-options.ts'

/** Publishes the application's event for a collection with the `changes` option. */
export type PublishChange = (tx: Transaction, record: RecordId, deleted: boolean) => Promise<void>

export interface ChangeSettings {
  readonly options: ResolvedReplica
  readonly publishChange: PublishChange
}

export interface SettledChange extends RecordChange {
  /** The new state with all concurrent versions, including those that `settle` has removed from `after`. */
  readonly concurrent: RecordState
  /** The versions of an outdated peer that were deleted again (see pruned-deletions.ts). */
  readonly discarded?: RecordState | undefined
  /** The stored versions that a merge has replaced with writes that had not seen them (see lost-writes.ts). */
  readonly unseen?: RecordState['alive']
}

/**
 * Logs the conflict and publishes the event of a local or merged change, in its transaction. The record's row is
 * locked until COMMIT, so its events are in the order of its changes.
 */
export async function afterChange(
  { options, publishChange }: ChangeSettings,
  tx: Transaction,
  change: SettledChange,
): Promise<void> {
  const { record, before, after, unseen = [] } = change
  const concurrent = { ...change.concurrent, alive: unseen.reduce(withLiveDot, change.concurrent.alive) }
  const collection = options.collections.get(record.collection)
  if (collection === undefined) return setEarly(tx, record, true)
  if (collection.logConflicts && change.discarded !== undefined)
    await logConflict(
      tx,
      { ...(await describeConflict(record, change.discarded, collection)), decision: { kind: 'deleted' } },
      collection.conflictRetentionMs,
    )
  if (collection.logConflicts && isNewConflict(before, concurrent))
    await logConflict(
      tx,
      await describeConflict(record, concurrent, collection),
      collection.conflictRetentionMs,
    )
  if (collection.changes) await publishChange(tx, record, !recordExists(after, collection.merge))
}

function isNewConflict(before: RecordState | undefined, concurrent: RecordState): boolean {
  if (concurrent.alive.length < 2 || isTombstone(concurrent)) return false
  const dots = (state: RecordState): string =>
    JSON.stringify(state.alive.map((dot) => [dot.replica, dot.count]))
  return before === undefined || dots(before) !== dots(concurrent)
}
