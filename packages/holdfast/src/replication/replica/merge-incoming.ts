import { checkSchema } from '../../core/validation/standard-schema.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { checkDrift } from '../crdt/hybrid-clock.ts'
import { decodeHlcTimestamp, type HlcTimestamp } from '../crdt/index.ts'
import type { Collection } from './collection.ts'
import { readFloors, storedMaxAgeMs } from './members.ts'
import { decodeRecordValue } from './policy.ts'
import { PRUNE_MARGIN_MS } from './prune.ts'
import { changeRecord } from './record-rows.ts'
import { mergeRecords, type RecordId, type RecordState, recordState } from './record-state.ts'
import type { ResolvedReplica } from './replica-options.ts'
import { logNewConflict } from './write.ts'

interface IncomingState {
  readonly record: RecordId
  readonly state: RecordState
  /**
   * A message older than `maxAgeMs` does not create a record, because the record may have been deleted and
   * pruned since the message was sent.
   */
  readonly oldest?: { readonly at: HlcTimestamp; readonly maxAgeMs: number }
}

export type Merged =
  | { readonly kind: 'merged' }
  /** The incoming state did not change this store. */
  | { readonly kind: 'known' }
  /** The message is too old to create a record. A pull fetches the current state. */
  | { readonly kind: 'too-old' }

export interface MergeSettings {
  readonly options: ResolvedReplica
  /** Called when this replica finds that it has lost some of its own writes, for example in a restore. */
  readonly onLostWrites: (record: RecordId) => void
}

/**
 * Merges another store's state of a record.
 * @throws CLOCK_DRIFT if a stamp is too far ahead; PAYLOAD_INVALID if a value is invalid for the collection
 */
export async function mergeIncoming(
  settings: MergeSettings,
  tx: Transaction,
  incoming: IncomingState,
): Promise<Merged> {
  const { record, state: theirs } = incoming
  const { options } = settings
  // A member with newer code may send a collection that is not declared here yet. Its records are stored too.
  const collection = options.collections.get(record.collection)
  await checkVersions(tx, settings, collection, theirs)
  let kind: Merged['kind'] = 'known'
  let after: RecordState | undefined
  const before = await changeRecord(tx, record, async (ours) => {
    after = undefined
    kind = 'known'
    if (ours === undefined && (await isTooOld(tx, incoming))) {
      kind = 'too-old'
      return undefined
    }
    await detectLostWrites(settings, tx, record, { ours, theirs })
    const merged = mergeRecords(ours ?? recordState.empty, theirs)
    if (merged === ours) return undefined
    kind = 'merged'
    after = merged
    return merged
  })
  if (after !== undefined) await logNewConflict(tx, collection, record, { before, after })
  return { kind }
}

async function isTooOld(tx: Transaction, { oldest }: IncomingState): Promise<boolean> {
  if (oldest === undefined) return false
  const ageMs = tx.store.clock.now() - oldest.at.wallMs
  if (ageMs > oldest.maxAgeMs) return true
  // A process that started later may have stored a shorter age. No tombstone goes within the margin.
  return (
    ageMs > PRUNE_MARGIN_MS / 2 &&
    (await tx.query(sql`select 1 as found where ${storedMaxAgeMs(tx.store)} < ${Math.floor(ageMs)}`)).length >
      0
  )
}

async function checkVersions(
  tx: Transaction,
  { options }: MergeSettings,
  collection: Collection | undefined,
  state: RecordState,
): Promise<void> {
  const nowMs = tx.store.clock.now()
  for (const { value } of state.alive) {
    checkDrift(decodeHlcTimestamp(value.at), { nowMs, maxDriftMs: options.maxDriftMs })
    if (collection === undefined || 'deleted' in value) continue
    decodeRecordValue(collection.merge, value.value)
    if (collection.schema !== undefined) {
      await checkSchema(`value of "${collection.name}"`, collection.schema, value.value)
    }
  }
}

/** Detects whether this replica has lost some of its own writes, for example in a restore. */
async function detectLostWrites(
  { options, onLostWrites }: MergeSettings,
  tx: Transaction,
  record: RecordId,
  { ours, theirs }: { ours: RecordState | undefined; theirs: RecordState },
): Promise<void> {
  const claimed = theirs.context.get(options.id) ?? 0
  if (claimed <= (ours?.context.get(options.id) ?? 0)) return
  const floor = (await readFloors(tx)).get(options.id) ?? 0
  if (claimed > floor) onLostWrites(record)
}
