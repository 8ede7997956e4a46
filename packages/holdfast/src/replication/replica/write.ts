import { randomUUID } from 'node:crypto'
import * as v from 'valibot'
import { HoldfastError } from '../../core/errors/errors.ts'
import { flag, oneOf, text } from '../../core/validation/option-schemas.ts'
import type { Outbox } from '../../messaging/outbox/outbox.ts'
import type { Transaction } from '../../store/store.ts'
import { decodeHlcTimestamp, emptyVector, type VersionVector } from '../crdt/index.ts'
import { afterChange, type ChangeSettings } from './after-change.ts'
import type { Collection } from './collection.ts'
import { classifyContext, covers, decodeContext, encodeContext } from './context.ts'
import { readFloors, readWriteState } from './members.ts'
import { encodeReplicaMessage, topicOf } from './message.ts'
import { decodeRecordValue, isMergeable, recordExists } from './policy.ts'
import { changeRecord } from './record-rows.ts'
import { hashRecordId, type RecordId, type RecordState, recordState, writeRecord } from './record-state.ts'
import { encodeValue } from './values.ts'

export const WriteOptions = v.object({
  /** The `context` from your last read or write of this record. Default: the record's current context. */
  context: v.optional(text),
  /**
   * Asks the members to acknowledge the change over the broker. `confirmed` needs this only for members to which
   * it has no link. Default false.
   */
  confirm: v.optional(flag),
  /** Overrides the collection's `onStale` option for this write. Default: the collection's option. */
  onStale: v.optional(oneOf('refuse', 'sibling')),
})
export type WriteOptions = v.InferInput<typeof WriteOptions>

/** The result of a write. It becomes durable when the caller's transaction commits. */
export interface Change extends RecordId {
  readonly id: string
  readonly replica: string
  /** Pass this context to the next read or write of the record, at any replica. */
  readonly context: string
}

interface ReplicaWriter extends ChangeSettings {
  readonly outbox: Outbox
}

/**
 * Computes the new value from the state of the locked record. Returns `{ value: undefined }` to delete the
 * record, or undefined to leave it unchanged.
 */
export type ComputeValue = (
  local: RecordState,
) => Promise<{ readonly value: unknown } | undefined> | { readonly value: unknown } | undefined

/**
 * Stores the new state under the record's lock, logs a conflict if there is one, and publishes the change if
 * the members use a broker.
 */
export async function write(
  writer: ReplicaWriter,
  tx: Transaction,
  { collection, record, given }: { collection: Collection; record: RecordId; given: WriteOptions },
  decide: ComputeValue,
): Promise<Change | undefined> {
  const { options, outbox } = writer
  const { id: replica, maxDriftMs, maxPayloadBytes } = options
  let after: RecordState | undefined
  let seen = emptyVector
  let isPublished = false
  const before = await changeRecord(tx, record, async (found) => {
    after = undefined
    const local = found ?? recordState.empty
    const past = await checkWriterContext(tx, { local, collection, record, given, replica })
    const decided = await decide(local)
    if (decided === undefined) return undefined
    if (decided.value !== undefined && missesDeletion(past, local, collection))
      throw new HoldfastError('REPLICA_STALE_CONTEXT', { collection: collection.name })
    const value =
      decided.value === undefined
        ? undefined
        : {
            json: await encodeValue(
              collection,
              mergeWithStored(collection, local, decided.value),
              maxPayloadBytes,
            ),
          }
    const { countFloor, usesBroker } = await readWriteState(tx, replica)
    isPublished = usesBroker
    // A merged value includes all stored versions, whatever the caller has seen.
    seen = isMergeable(collection.merge) ? local.context : past
    after = writeRecord(local, {
      replica,
      nowMs: tx.store.clock.now(),
      past: isMergeable(collection.merge) ? ownWrites(local, replica) : past,
      value,
      countFloor,
      maxDriftMs,
    })
    return after
  })
  if (after === undefined) return undefined
  await afterChange(writer, tx, { record, before, after, isConcurrent: false })
  const id = randomUUID()
  if (isPublished)
    await outbox.publish(tx, {
      id,
      topic: topicOf(options.set),
      key: hashRecordId(record),
      payload: encodeReplicaMessage({
        kind: 'change',
        from: replica,
        at: ownStamp(after, replica),
        ...record,
        state: after,
        ack: given.confirm === true ? id : undefined,
      }),
    })
  return {
    id,
    replica,
    ...record,
    context: encodeContext(record, seenAfter(after, replica, { before, seen })),
  }
}

/**
 * Returns the writer's context after its write. It normally includes the new write.
 *
 * A version vector cannot have gaps, however. If the writer missed write 4 of this replica, its context
 * cannot include write 5. That writer gets its old context back and must read the record again.
 */
function seenAfter(
  after: RecordState,
  replica: string,
  { before, seen }: { before: RecordState | undefined; seen: VersionVector },
): VersionVector {
  const local = before?.context ?? emptyVector
  if ((seen.get(replica) ?? 0) < (local.get(replica) ?? 0)) return seen
  return new Map(seen).set(replica, after.context.get(replica) as number)
}

/**
 * A write of a `Mergeable` replaces only its own member's version. Suppose that it replaced all versions, and that
 * its store then lost it in a restore. The member's next write would replace it everywhere, and with it the only
 * copy of the other members' changes.
 */
function ownWrites({ context }: RecordState, replica: string): VersionVector {
  return new Map([...context].filter(([writer]) => writer === replica))
}

/** Returns the writer's context. @throws REPLICA_BEHIND, REPLICA_STALE_CONTEXT, REPLICA_SIBLINGS */
async function checkWriterContext(
  tx: Transaction,
  to: {
    local: RecordState
    collection: Collection
    record: RecordId
    given: WriteOptions
    replica: string
  },
): Promise<VersionVector> {
  const { local, collection, record, given, replica } = to
  if (given.context === undefined) return local.context
  const past = given.context === '' ? emptyVector : decodeContext(record, given.context)
  const relation = classifyContext(past, local.context, await readFloors(tx))
  if (relation === 'ahead')
    throw new HoldfastError('REPLICA_BEHIND', { collection: collection.name, replica })
  if (relation === 'stale') {
    if ((given.onStale ?? collection.onStale) === 'refuse')
      throw new HoldfastError('REPLICA_STALE_CONTEXT', { collection: collection.name })
    if (local.alive.length >= collection.maxSiblings && !isMergeable(collection.merge)) {
      throw new HoldfastError('REPLICA_SIBLINGS', {
        collection: collection.name,
        siblings: local.alive.length,
      })
    }
  }
  return past
}

/** True if the record was deleted after the writer read it. The write must not undo that deletion. */
function missesDeletion(past: VersionVector, local: RecordState, { merge }: Collection): boolean {
  if (past.size === 0 || covers(past, local.context)) return false
  return !recordExists(local, merge)
}

/** Merges the value of a `Mergeable` with the stored versions, so that one write cannot undo another. */
function mergeWithStored({ merge }: Collection, local: RecordState, value: unknown): unknown {
  if (!isMergeable(merge)) return value
  return local.alive.reduce(
    (sum, { value: stored }) =>
      'deleted' in stored ? sum : merge.merge(decodeRecordValue(merge, stored.value), sum),
    value,
  )
}

function ownStamp(state: RecordState, replica: string) {
  const own = state.alive.findLast((dot) => dot.replica === replica)
  if (own === undefined) throw new Error('the record does not contain the version that was just written')
  return decodeHlcTimestamp(own.value.at)
}
