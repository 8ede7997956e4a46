/** The conditions under which a runner may still write for an item that it has claimed. */
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { columns, rowsOf } from '../rows/columns.ts'
import type { Holder } from '../rows/holders.ts'
import { CANCEL } from '../rows/signals.ts'
import { hasPrecondition, PRECONDITION, type Precondition, preconditionValues } from './preconditions.ts'

/**
 * Identifies the claim under which a runner writes. Each write checks three things, and the model in the
 * tests shows why:
 * - the lease, so that nothing commits after the runner was declared dead;
 * - the item's epoch, so that a delayed duplicate of a write has no effect after the same runner has claimed
 *   the item again;
 * - the holder, because a store that has lost a claim can give the same epoch to another runner.
 */
export interface Guard extends Holder {
  /** The epoch of the item. */
  readonly epoch: bigint
}

/** The claim and the preconditions that a statement must check before it writes for an item. */
export interface CallAuthor {
  readonly guard: Guard
  readonly id: string
  readonly incarnation: number
  /**
   * The time of the claim. If a store has lost a claim, the same runner can get the same epoch again. Only this time
   * then tells a late write of the former run apart from the writes of the new run. Null if the item is not held.
   */
  readonly claimedAtMs: number | null
  readonly preconditions: readonly Precondition[]
  /**
   * True if the writes take the item to its point of no return, such as its pivot or its completion. Such
   * writes are rejected if someone has requested the item's cancellation. See `cancelIfPossible`.
   */
  readonly isDecisive?: boolean
}

/** How a statement passes its rows. Plain parameters are faster, but they fit only one row per part. */
export type Form = 'plain' | 'arrays'

const isSameClaim = (given: string): Sql =>
  sql.raw(
    ['incarnation', 'epoch', 'holder', 'claimed_at_ms']
      .map((name) => `s.${name} = ${given}.${name}`)
      .join(' and '),
  )

/** The condition that the item `s` still has the claim in the given row, whose alias is `g` or `p`. */
export const IS_SAME_CLAIM = { g: isSameClaim('g'), p: isSameClaim('p') }

const ITEM_AND_PRECONDITION = [
  ...columns('id incarnation epoch holder claimed_at_ms is_decisive'),
  ...PRECONDITION,
]

/**
 * Builds a query for the items whose writes must be skipped: they were claimed again, the store has lost
 * one of their preconditions, or a cancellation forbids their writes. A cancellation is ignored if the item is no
 * longer held, because an earlier copy of the batch has then ended it.
 *
 * Each entry of `preconditions` costs two primary key lookups. Returns undefined if there is nothing to check.
 */
export function selectAhead(
  store: Store,
  batch: readonly CallAuthor[],
  form: Form,
  further = sql``,
): Sql | undefined {
  const { dialect, table } = store
  const rows = batch.flatMap(({ guard, id, incarnation, claimedAtMs, preconditions, isDecisive = false }) => {
    const item = [id, incarnation, guard.epoch, guard.owner, claimedAtMs, Number(isDecisive)]
    return preconditions.map((precondition) => [...item, ...preconditionValues(precondition)])
  })
  if (rows.length === 0) return undefined
  const mayWrite = sql`(
    select
      ${IS_SAME_CLAIM.p}
        ${further}
        and ${hasPrecondition(store)}
        and (p.is_decisive = 0 or s.held_epoch is null or ${isNotCancelled(store)})
    from ${table('work')} as s
    where s.id = p.id
    ${dialect.forKeyShare}
  )`
  return sql`
    select p.incarnation
    from ${form === 'arrays' ? dialect.rowsAs('p', ITEM_AND_PRECONDITION, rows) : rowsOf(dialect, 'p', ITEM_AND_PRECONDITION, rows)}
    where ${mayWrite} is not true`
}

/**
 * Returns the condition that nobody has asked the held item `s` to cancel. A cancellation inserts a signal,
 * and may also set `events`. See `cancelIfPossible`.
 */
export function isNotCancelled({ table }: Store): Sql {
  const cancellation = sql`
    select 1
    from ${table('work_signal')} as e
    where e.incarnation = s.incarnation
      and e.name = ${CANCEL}
    limit 1`
  return sql`(s.events = 0 and (${cancellation}) is null)`
}
