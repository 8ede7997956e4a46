import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { checkDrift } from '../crdt/hybrid-clock.ts'
import { decodeHlcTimestamp, emptyVector, includesDot, type VersionVector } from '../crdt/index.ts'
import { afterChange, type ChangeSettings, type SettledChange } from './after-change.ts'
import { findUnseen } from './late-arrivals/lost-writes.ts'
import { mayBeDeleted } from './late-arrivals/pruned-deletions.ts'
import { readFloors, storedMaxAgeMs } from './members.ts'
import { settle } from './policy.ts'
import { PRUNE_MARGIN_MS } from './prune.ts'
import {
  changeRecord,
  loadRecord,
  loadRecords,
  type RecordChange,
  readRows,
  saveRecords,
} from './record-rows.ts'
import { mergeRecords, type RecordId, type RecordState, recordState } from './record-state.ts'
import type { ResolvedReplica } from './replica-options.ts'
import { readValue } from './values.ts'
import { floorOf, memberOf } from './writer-name.ts'

export interface IncomingState {
  readonly record: RecordId
  readonly state: RecordState
  /**
   * A message older than `maxAgeMs` does not create a record, because the record may have been deleted and
   * pruned since the message was sent.
   */
  readonly sent?: { readonly atMs: number; readonly maxAgeMs?: number | undefined }
  /** True for a deletion that this store has received in an earlier pull. */
  readonly isPulledDeletion?: boolean
  /** The versions whose deletion the sender has missed or forgotten. See pruned-deletions.ts. */
  readonly deleted?: RecordState['alive'] | undefined
}

export type Merged =
  | { readonly kind: 'merged' }
  /** The incoming state did not change this store. */
  | { readonly kind: 'known' }
  /** The message is so old that it could bring a deleted version back. A pull fetches the current state. */
  | { readonly kind: 'too-old' }

export interface MergeSettings extends ChangeSettings {
  /** Called when this replica finds that it has lost some of its own writes, for example in a restore. */
  readonly onLostWrites: (record: RecordId) => void
}

/**
 * Merges another store's state of a record.
 * @throws CLOCK_DRIFT if a stamp is too far ahead
 */
export async function mergeIncoming(
  settings: MergeSettings,
  tx: Transaction,
  incoming: IncomingState,
): Promise<Merged> {
  checkStamps(settings.options, incoming, tx.store.clock.now())
  let isOld = false
  let change: MergedChange | undefined
  await changeRecord(tx, incoming.record, async (ours) => {
    const { sent, state } = incoming
    isOld =
      (ours === undefined && (await isTooOld(tx, sent))) ||
      (sent !== undefined && (await mayBeDeleted(tx, ours ?? recordState.empty, state)))
    change = isOld ? undefined : planMerge(settings, incoming, ours)
    return change?.after
  })
  if (change === undefined) return { kind: isOld ? 'too-old' : 'known' }
  await afterMerge(settings, tx, [change])
  return { kind: 'merged' }
}

/**
 * Merges a page of an exchange, and returns the number of changed records. The caller has checked the stamps.
 *
 * One transaction merges all records that it can lock without waiting. If it waited for a row while it holds
 * others, it could deadlock with the application. Each remaining record therefore gets its own transaction.
 */
export async function mergePage(
  settings: MergeSettings,
  store: Store,
  page: readonly IncomingState[],
  signal: AbortSignal | undefined,
): Promise<number> {
  const states = await loadRecords(
    store,
    page.map(({ record }) => record),
  )
  const floors = page.some(({ isPulledDeletion }) => isPulledDeletion) ? await readFloors(store) : emptyVector
  const planned = page.flatMap((incoming, i) =>
    states[i] === undefined && wasPruned(incoming, floors)
      ? []
      : (planMerge(settings, incoming, states[i]) ?? []),
  )
  if (planned.length === 0) return 0
  const saved = await store.transaction((tx) => mergeUnlocked(settings, tx, planned), { signal })
  const finished = new Set(saved.map(({ incoming }) => incoming))
  let merged = saved.length
  for (const { incoming } of planned) {
    if (finished.has(incoming)) continue
    // Usually, a pull from another peer has just merged the same state.
    if (planMerge(settings, incoming, await loadRecord(store, incoming.record)) === undefined) continue
    const { kind } = await store.transaction((tx) => mergeIncoming(settings, tx, incoming), { signal })
    if (kind === 'merged') merged++
  }
  return merged
}

interface MergedChange extends SettledChange {
  readonly incoming: IncomingState
}

/** Returns undefined if the incoming state changes nothing. */
function planMerge(
  { options }: MergeSettings,
  incoming: IncomingState,
  before: RecordState | undefined,
): MergedChange | undefined {
  const { record } = incoming
  const { context, alive } = incoming.state
  const deleted = incoming.deleted?.filter((dot) => !includesDot(before?.context ?? emptyVector, dot)) ?? []
  const state = { context, alive: alive.filter((dot) => !deleted.includes(dot)) }
  const concurrent = before === undefined ? state : mergeRecords(before, state)
  if (concurrent === before) return undefined
  const merge = options.collections.get(record.collection)?.merge
  return {
    record,
    before,
    concurrent,
    after: settle(concurrent, merge),
    unseen: merge === 'last-writer-wins' && before !== undefined ? findUnseen(before, concurrent) : [],
    discarded: deleted.length === 0 ? undefined : { context, alive: deleted },
    incoming,
  }
}

/**
 * Merges the records that no other transaction has locked. `planned` was computed without locks, so each
 * existing record is locked, read and merged again.
 */
async function mergeUnlocked(
  settings: MergeSettings,
  tx: Transaction,
  planned: readonly MergedChange[],
): Promise<MergedChange[]> {
  const existing = planned.filter(({ before }) => before !== undefined)
  const locked = await loadRecords(
    tx,
    existing.map(({ record }) => record),
    { tryLock: true },
  )
  const saved = await saveRecords(tx, [
    ...planned.filter(({ before }) => before === undefined),
    ...existing.flatMap(({ incoming }, i) => (locked[i] && planMerge(settings, incoming, locked[i])) ?? []),
  ])
  await afterMerge(settings, tx, saved)
  return saved
}

/**
 * True if this store has already received this deletion and pruned it. Such a deletion is not merged again,
 * or two members would keep restoring each other's pruned rows. The highest pruned counts, `floors`,
 * distinguish a pruned deletion from one that a restore has lost.
 */
function wasPruned({ isPulledDeletion, state }: IncomingState, floors: VersionVector): boolean {
  return (
    isPulledDeletion === true &&
    [...state.context].every(([writer, count]) => count <= floorOf(floors, writer))
  )
}

async function afterMerge(
  settings: MergeSettings,
  tx: Transaction,
  changes: readonly MergedChange[],
): Promise<void> {
  for (const change of changes) await afterChange(settings, tx, change)
  await detectLostWrites(settings, tx, changes)
  await warnOfUnreadable(settings.options, changes)
}

/** Returns whether a record that the sender had at `sent.atMs` may have been deleted and pruned since. */
export async function isTooOld(on: Store | Transaction, sent: IncomingState['sent']): Promise<boolean> {
  if (sent === undefined) return false
  const store = 'store' in on ? on.store : on
  const ageMs = store.clock.now() - sent.atMs
  if (ageMs > (sent.maxAgeMs ?? Infinity)) return true
  // Also check the stored `maxMessageAgeMs`, because a newer process may have lowered it. That is unnecessary
  // for a very recent message or before the first exchange, because no tombstone can have been pruned.
  if (ageMs <= PRUNE_MARGIN_MS / 2) return false
  const found = await readRows(
    on,
    sql`
      select 1 as found
      from ${store.table('replica_member')}
      where has_ours_at_ms is not null
        and ${storedMaxAgeMs(store)} < ${Math.floor(ageMs)}`,
  )
  return found.length > 0
}

/**
 * Rejects a `last-writer-wins` record whose timestamp is too far in the future, because it would win every
 * conflict until that time. Other merge policies are not checked, because they do not need accurate clocks.
 * @throws CLOCK_DRIFT
 */
export function checkStamps(
  { collections, maxDriftMs }: ResolvedReplica,
  { record, state }: IncomingState,
  nowMs: number,
): void {
  if (collections.get(record.collection)?.merge !== 'last-writer-wins') return
  for (const { value } of state.alive) checkDrift(decodeHlcTimestamp(value.at), { nowMs, maxDriftMs })
}

async function warnOfUnreadable(
  { collections, log }: ResolvedReplica,
  changes: readonly RecordChange[],
): Promise<void> {
  const undeclared = changes.find(({ record }) => !collections.has(record.collection))?.record.collection
  if (undeclared !== undefined)
    log.warn(
      'received records of a collection that this member has not declared; check its spelling, or deploy code that declares it',
      { collection: undeclared },
    )
  const failures: (RecordId & { error: unknown })[] = []
  for (const { record, after } of changes) {
    const collection = collections.get(record.collection)
    if (collection === undefined || (collection.schema === undefined && typeof collection.merge === 'string'))
      continue
    await readValue(collection, after).catch((error) => failures.push({ ...record, error }))
  }
  if (failures.length > 0)
    log.warn(
      'received a record that this member cannot read; deploy code that accepts it, or replace it with the onUnreadable option of update()',
      { records: failures.length, ...failures[0] },
    )
}

/** Detects whether this replica has lost some of its own writes, for example in a restore. */
async function detectLostWrites(
  { options, onLostWrites }: MergeSettings,
  tx: Transaction,
  changes: readonly RecordChange[],
): Promise<void> {
  const raised = changes.flatMap(({ record, before, after }) =>
    [...after.context]
      .filter(
        ([writer, count]) => memberOf(writer) === options.id && count > (before?.context.get(writer) ?? 0),
      )
      .map(([writer, count]) => ({ record, writer, count })),
  )
  if (raised.length === 0) return
  const floors = await readFloors(tx)
  const lost = raised.find(({ writer, count }) => count > floorOf(floors, writer))
  if (lost !== undefined) onLostWrites(lost.record)
}
