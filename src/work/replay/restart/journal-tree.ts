import { sql } from '../../../store/sql/sql.ts'
import { type CallReader, readCalls } from '../../rows/call-statements.ts'
import { currentState } from '../../rows/current-state.ts'
import { IS_REFUSED_START } from '../../rows/refused-start.ts'
import { hasAncestor } from '../../rows/removal.ts'
import {
  begunJobRow,
  type CallRow,
  childOf,
  NEVER_STARTED,
  ON_FAILURE_PATH,
  STAGE,
  type WorkRow,
} from '../../rows/rows.ts'
import type { Wait, WorkState } from '../../rows/states.ts'
import { mayBeOvertaken, type NewerStartsRow, newerStartsColumns } from './newer-starts.ts'

/** The journal of an item, with those of its descendants. */
export interface JournalTree extends Pick<WorkRow, 'id' | 'incarnation' | 'name' | 'retryId' | 'parentId'> {
  readonly state: WorkState
  readonly reason: string | null
  readonly isJob: boolean
  /** True if the saga was started with the option `compensate`. */
  readonly hasCompensation: boolean
  readonly hasEnded: boolean
  /**
   * True if the item needs attention: it is stuck, or has failed without a business refusal. See the column `cause`.
   */
  readonly hasGivenUp: boolean
  /** True if a runner has the item in memory, so that an attempt may be running. */
  readonly isHeld: boolean
  readonly isErased: boolean
  readonly isOrdered: boolean
  /** The stored `phase` of the parent, if it still exists. */
  readonly parentPhase: string | null
  /** True if the item is a child saga that has given up, below an ancestor that may still compensate. */
  readonly hasUnfinishedAncestor: boolean
  /** True if the item only reports a start that its definition has rejected. See rows/refused-start.ts. */
  readonly isRefusedStart: boolean
  /** True if the item has ended, and a newer item of its key may have run since. */
  readonly isOvertaken: boolean
  readonly waitsForCode: boolean
  /** True if the item waits for other code because the schema of a worker has rejected its input. */
  readonly isInputRefused: boolean
  readonly calls: readonly CallRow[]
  /** The names of the transactions that a job's `onFailure` has committed. */
  readonly ofOnFailure: readonly string[]
  /**
   * The item's children, by the name of the call that has started each. Omits a child that was never started.
   */
  readonly children: ReadonlyMap<string, JournalTree>
}

interface TreeRow
  extends NewerStartsRow,
    Record<'id' | 'name' | 'kind', string>,
    Record<'parent_id' | 'parent_phase' | 'reason' | 'cause' | 'waits_for' | 'waits', string | null>,
    Record<
      | 'incarnation'
      | 'retry_id'
      | 'ended_at_ms'
      | 'held_epoch'
      | 'claimed_at_ms'
      | 'is_erased'
      | 'has_compensation'
      | 'has_unfinished_ancestor'
      | 'is_refused_start',
      unknown
    > {
  readonly state: WorkState
}

/** Reads the journals of these items and of their descendants. Omits items that do not exist. */
export async function readTrees(tx: CallReader, ids: readonly string[]): Promise<JournalTree[]> {
  if (ids.length === 0) return []
  const isBelowUnfinished = hasAncestor(tx.store, sql`s`, sql`ended_at_ms is null`)
  const rows = await tx.query<TreeRow>(sql`
    select
      id, incarnation, name, kind, retry_id, has_compensation,
      ${currentState(tx.store)} as state,
      waits_for, waits, parent_id, reason, cause, ended_at_ms, held_epoch, claimed_at_ms, is_erased, dedup_key,
      order_number,
      (select p.phase from ${tx.store.table('work')} as p where p.id = s.parent_id) as parent_phase,
      case when kind = 'job' or cause is null then 0 when ${isBelowUnfinished} then 1 end as has_unfinished_ancestor,
      case when phase = 'completed' then 0 when ${IS_REFUSED_START} then 1 end as is_refused_start,
      ${newerStartsColumns(tx.store)}
    from ${tx.store.table('work')} as s
    where ${tx.store.dialect.isOneOf(sql`id`, 'text', ids)}
    order by id`)
  const journals = await readCalls(
    tx,
    rows.map((row) => Number(row.incarnation)),
  )
  const ofOnFailure = await readOfOnFailure(
    tx,
    rows.flatMap((row) => (row.kind === 'job' && row.ended_at_ms !== null ? Number(row.incarnation) : [])),
  )
  const trees: Omit<JournalTree, 'children'>[] = []
  for (const row of rows) {
    const item = { id: row.id, incarnation: Number(row.incarnation) }
    const stored = journals.get(item.incarnation) ?? []
    const calls = stored.length === 0 && row.kind === 'job' ? impliedCalls(row) : stored
    trees.push({
      ...item,
      name: row.name,
      retryId: row.retry_id === null ? null : Number(row.retry_id),
      state: row.state,
      parentId: row.parent_id,
      reason: row.reason,
      isJob: row.kind === 'job',
      hasCompensation: Number(row.has_compensation) === 1,
      hasEnded: row.ended_at_ms !== null,
      hasGivenUp: row.cause !== null,
      isHeld: row.held_epoch !== null,
      isErased: Number(row.is_erased) === 1,
      parentPhase: row.parent_phase,
      hasUnfinishedAncestor: Number(row.has_unfinished_ancestor) === 1,
      isRefusedStart: Number(row.is_refused_start) === 1,
      isOrdered: row.order_number !== null,
      isOvertaken: mayBeOvertaken(row),
      waitsForCode: row.waits_for === 'code',
      isInputRefused: JSON.parse(row.waits ?? '[]').some((wait: Wait) => wait.isInputRefused),
      calls,
      ofOnFailure: ofOnFailure
        .filter((call) => Number(call.incarnation) === item.incarnation)
        .map(({ step }) => step),
    })
  }
  return withChildren(tx, trees)
}

async function readOfOnFailure(tx: CallReader, incarnations: readonly number[]) {
  if (incarnations.length === 0) return []
  return tx.query<{ incarnation: unknown; step: string }>(sql`
    select incarnation, step
    from ${tx.store.table('work_call')}
    where ${tx.store.dialect.isOneOf(sql`incarnation`, 'bigint', incarnations)}
      and position like ${`${ON_FAILURE_PATH}%`}
    order by began_at_ms, step`)
}

/**
 * Derives the call row of a job from the job's own row. The store has no call row while the first attempt is
 * running, or if that attempt has succeeded.
 */
function impliedCalls({ state, held_epoch, claimed_at_ms, ended_at_ms }: TreeRow): CallRow[] {
  const begun = begunJobRow(Number(claimed_at_ms))
  if (state !== 'completed') return held_epoch === null ? [] : [begun]
  return [
    { ...begun, stage: STAGE.settled, outcome: 'done', deliveryOrder: 1, settledAtMs: Number(ended_at_ms) },
  ]
}

/** Reads the children of all these items together. Sends no statement if they have none. */
async function withChildren(
  tx: CallReader,
  parents: readonly Omit<JournalTree, 'children'>[],
): Promise<JournalTree[]> {
  // Skip the calls that have not started their child. A child with that id may still exist from before an
  // operator's retry, but it does not belong to this call.
  const startedBy = (parent: Omit<JournalTree, 'children'>) =>
    parent.calls
      .filter(({ kind, result }) => kind === 'child' && result !== NEVER_STARTED)
      .map(({ step }) => ({ step, ...childOf(parent, step) }))
  const trees = await readTrees(
    tx,
    parents.flatMap(startedBy).map(({ id }) => id),
  )
  const byIncarnation = new Map(trees.map((tree) => [tree.incarnation, tree]))
  return parents.map((parent) => ({
    ...parent,
    children: new Map(
      startedBy(parent).flatMap(({ step, incarnation }) => {
        const child = byIncarnation.get(incarnation)
        return child === undefined ? [] : [[step, child]]
      }),
    ),
  }))
}
