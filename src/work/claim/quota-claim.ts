/**
 * PostgreSQL: claims a *quota*, a given number of items, of each due kind with one statement. If the journal
 * has only completions waiting, the claim joins their statement. With a backlog, one round trip thus records
 * the results of finished jobs and claims the next ones.
 *
 * This claim takes only items that the scheduler would pick too, but may take fewer. It handles neither rates
 * nor items that are suspected of crashing their runner. It looks past the items of busy keys only if it has a
 * slot for every other key. In the remaining cases, the loader calls `claimScheduled`.
 */

import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { primaryReader } from '../../store/on-primary.ts'
import { byIndex, constantLimit, evaluatedOnce, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { limitReply } from '../../store/transaction/idle-limit.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import type { Journal } from '../journal/journal.ts'
import { type CarriedClaim, limitLockWaits, SHARED_BATCH } from '../journal/journal-statements.ts'
import { columns, rowsOf } from '../rows/columns.ts'
import { inIndex } from '../rows/conditions.ts'
import { type Holder, selectHeldWork } from '../rows/holders.ts'
import { WORK_ROW } from '../rows/work-columns.ts'
import { lockHeadsOfKeys, lockMostUrgent, selectTopRank } from './candidates.ts'
import { type ClaimedItem, type HeldRow, hold, lockIdOf, withinBudget, withJournals } from './claim.ts'
import type { DueKind } from './poll.ts'
import { SUSPECT_CRASHES } from './scheduler.ts'

export interface Quota extends Pick<DueKind, 'name' | 'sinceMs'> {
  readonly definition: ResolvedDefinition
  readonly count: number
  /** True if the claim looks for the kind's items key by key, because the first ones are probably blocked. */
  readonly walks: boolean
}

interface QuotaClaim {
  readonly holder: Holder
  readonly quotas: readonly Quota[]
  /**
   * True if the kinds compete for slots. The claim then takes only the highest priority that is due in any of
   * them.
   */
  readonly isContested: boolean
}

/** The maximum number of items per claim, across all kinds. */
export const CLAIMED_MAX = 200

export async function claimQuotas(
  store: Store,
  journal: Journal,
  options: QuotaClaim,
): Promise<ClaimedItem[]> {
  const query = <R extends object>(statement: Sql | string) =>
    store.autocommit<R>(statement as Sql, { urgent: true })
  const claim: CarriedClaim = {
    expressions: (afterWrites) => expressionsOf(store, options, afterWrites),
    columns: CLAIMED,
  }
  // A finished item still counts towards its limits until its final write has committed. So wait for the
  // writes in flight, which may free slots.
  const isLimited = options.quotas.some(({ definition }) => definition.isLimited)
  if (isLimited) await journal.answered()
  await failpoint('work.picked')
  let rows = (await journal.carry(claim)) as readonly ClaimedRow[] | undefined
  if (rows === undefined && isLimited) await journal.answered()
  // The statement takes its snapshot before it waits for the limits. After a long wait, it could overlook an
  // item that was claimed and released meanwhile, and take a later one of its key. So it waits only briefly,
  // as it does in a batch.
  const first = limitsKeys(options.quotas) ? limitLockWaits(SHARED_BATCH) : sql`true`
  try {
    rows ??= await query<ClaimedRow>(
      byIndex(sql`with ${claim.expressions(first)} select ${CLAIMED} from claimed`),
    )
  } catch (error) {
    if (isHoldfastError(error, 'LOCK_TIMEOUT') && limitsKeys(options.quotas)) return []
    throw error
  }
  const inTurn = rows.toSorted((a, b) => Number(a.turn) - Number(b.turn))
  return withJournals(primaryReader({ store, query }), await withinBudget(store, options.holder, inTurn))
}

interface ClaimedRow extends HeldRow {
  /** The place of the item among those of its kind, the most urgent first. */
  readonly turn: unknown
}

const CLAIMED = sql`${WORK_ROW.selectList}, journal_bytes, had_begun, turn`
const QUOTA = columns('kind due_at_ms quota lock_id concurrency concurrency_per_key')
const NO_LIMIT = Number.MAX_SAFE_INTEGER

/**
 * Returns the claim as common table expressions:
 * - `usage` locks the limits of each kind, and has one row for it. Its `keys` are the keys of the held items,
 *   or null if the limits could not be locked.
 * - `top`, if the kinds compete, is the highest priority that is due.
 * - `picked` locks the most urgent items, as many as the quota and `concurrency` allow. For a kind that `walks`,
 *   it leaves out the items of keys that are at their limit.
 * - `taken` marks the picked items as held, except those that would exceed `concurrencyPerKey`.
 * - `claimed` is the result.
 */
function expressionsOf(store: Store, { holder, quotas, isContested }: QuotaClaim, afterWrites: Sql): Sql {
  const search = { owner: holder.owner, crashThreshold: SUSPECT_CRASHES, locked: [] }
  const given = inLockOrder(quotas).map(({ name, sinceMs, count, definition }) => {
    const { concurrency = NO_LIMIT, concurrencyPerKey = NO_LIMIT } = definition.options
    return [
      name,
      sinceMs,
      count,
      definition.isLimited ? lockIdOf(definition) : null,
      concurrency,
      concurrencyPerKey as number, // the planner leaves a kind with a function to the scheduler
    ]
  })
  // This query reads `keys`, which forces PostgreSQL to lock a kind's limits before it locks any of the
  // kind's items.
  const limit = sql`
    select case
      when u.keys is null then 0
      else greatest(0, least(u.quota, u.concurrency - cardinality(u.keys)))
    end`
  const top = isContested ? sql`top as materialized (${selectTopRank(store, quotas, search)}),` : sql``
  const mostUrgent = lockMostUrgent(store, search, limit, isContested ? sql`(select rank from top)` : sql`0`)
  const walking = quotas.filter(({ walks }) => walks).map(({ name }) => name)
  const isWalking = store.dialect.isOneOf(sql`u.kind`, 'text', walking)
  const heads =
    walking.length === 0
      ? mostUrgent
      : sql`
        select id, begun, urgency, work_key
        from (${mostUrgent}) as s
        where not (${isWalking})
        union all
        select id, begun, urgency, work_key
        from (${lockHeadsOfKeys(store, search, limit)}) as s
        where ${isWalking}`
  const hasKeyLimit = limitsKeys(quotas)
  // Plain parameters are faster for a single kind. Only the most common claim has that form, because each form
  // is another prepared statement.
  const kinds =
    hasKeyLimit || isContested
      ? store.dialect.rowsAs('g', QUOTA, given)
      : rowsOf(store.dialect, 'g', QUOTA, given)
  const fitting = hasKeyLimit ? withinKeyLimits(store) : ALL_PICKED
  // This includes the runner's own items, because a later batch can park one of them during this statement.
  const held = selectHeldWork(store, sql`id`, sql`name = g.kind`)
  const seenHeld = hasKeyLimit ? sql`array(${held})` : sql`cast('{}' as text[])`
  return sql`
    usage as materialized (
      select
        g.kind, g.due_at_ms, g.quota, g.concurrency, g.concurrency_per_key,
        case
          when not (${afterWrites}) then null
          when g.lock_id is null then cast('{}' as text[])
          else ${store.table('work_lock_limits')}(g.kind, g.lock_id, ${seenHeld})
        end as keys
      from ${kinds}
      where ${limitReply(store)}
    ),${top} picked as materialized (
      select
        s.id,
        s.begun as had_begun,
        s.urgency, s.turn,
        u.kind as of_kind,
        s.key,
        u.concurrency_per_key - cardinality(array_positions(u.keys, s.key)) as room_of_key
      from usage as u
      cross join lateral (
        select id, begun, urgency, coalesce(work_key, '') as key, row_number() over () as turn
        from (${heads}) as heads
      ) as s
      ${constantLimit(CLAIMED_MAX)}
    ),
    taken as (${hold(store, holder, sql`id = any(array(${fitting}))`)}),
    claimed as (
      select ${CLAIMED}
      from taken
      join picked using (id)
    )`
}

function limitsKeys(quotas: readonly Quota[]): boolean {
  return quotas.some(({ definition }) => definition.options.concurrencyPerKey !== undefined)
}

const ALL_PICKED = sql`select id from picked`

/**
 * Selects the ids of the picked items that fit `concurrencyPerKey`. The claim may have skipped a due item
 * that has begun, because its row is locked. Such an item still counts towards the limit, so that no new item
 * of its key overtakes it.
 */
function withinKeyLimits({ table, dialect }: Store): Sql {
  const skipped = sql`
    select count(*)
    from ${table('work')} as s
    where name = p.of_kind
      and urgency = p.urgency + 1
      and ${inIndex('urgency')}
      and poll_at_ms <= ${evaluatedOnce(dialect.nowMs)}
      and coalesce(work_key, '') = p.key
      and ${unindexed(sql`not (id = any(array(${ALL_PICKED})))`)}`
  return sql`
    select id
    from (
      select
        id, had_begun, urgency, of_kind, key, room_of_key,
        row_number() over (partition by of_kind, key order by turn) as n
      from picked
    ) as p
    where n <= room_of_key - case when had_begun = 1 then 0 else (${skipped}) end`
}

/**
 * Sorts the kinds by the ids of their advisory locks. All claims lock in this order, so they cannot deadlock.
 */
function inLockOrder(quotas: readonly Quota[]): Quota[] {
  return quotas.toSorted((a, b) => Number(lockIdOf(a.definition) - lockIdOf(b.definition)))
}
