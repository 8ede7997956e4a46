/**
 * PostgreSQL: the statement that completes ordered jobs also passes each key's turn to its next job, the *successor*.
 * If no other job waits for the slot, it claims the successor too, so a busy key needs one round trip per job.
 *
 * This is only a shortcut. If the statement finds no successor that it can lock, the completed job keeps the turn, and
 * is a mark for turns.ts.
 */
import { unindexed } from '../../store/sql/planner.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { HandOver } from '../journal/journal-statements.ts'
import { isKindPaused } from '../rows/can-run.ts'
import { type Holder, isCurrent } from '../rows/holders.ts'
import { FIRST_IN_LINE, lineOf, mayGetTurn, setTurn } from '../rows/ordered.ts'
import { type StoredItem, WORK_ROW } from '../rows/work-columns.ts'
import { type ClaimedItem, hold } from './claim.ts'

interface Completing {
  readonly holder: Holder
  readonly ids: readonly string[]
  /** The jobs that have kept their slots for their successors. */
  readonly withSlots: readonly string[]
}

/**
 * Returns the parts of the statement:
 * - `successors` locks the next job of each key. One is claimed only if it has no journal to load.
 * - `passed` gives the turn to those that are not claimed, and `inherited` claims the others.
 */
export function handOverOf(store: Store, { holder, ids, withSlots }: Completing): HandOver {
  const { table, dialect } = store
  const hasNoJournal = sql`
    s.epoch = 0
    and (select 1 from ${table('work_signal')} as e where e.incarnation = s.incarnation limit 1) is null`
  const first = sql`
    select q.id
    from ${lineOf(store, sql`done.name`, sql`done.work_key`)} and q.id <> done.id
    ${FIRST_IN_LINE}`
  // A cancellation may have woken the job, so that a claim in this statement could update it too.
  const successor = sql`
    select s.id, ${hasNoJournal} and not ${isKindPaused(store, sql`s.name`)} as may_begin
    from ${table('work')} as s
    where s.id = (${first})
      and ${mayGetTurn(store)}
      and ${unindexed(sql`s.poll_at_ms is null and s.held_epoch is null`)}
    ${dialect.forUpdate({ skipLocked: true })}`
  const isChosen = (isClaimed: boolean) => sql`id = any(array(
    select id
    from successors
    where ${sql.raw(isClaimed ? 'is_claimed' : 'not is_claimed')}
      and after_incarnation = any(array(select incarnation from completed))
  ))`
  return {
    before: sql`
      successors as materialized (
        select
          next.id,
          done.id as after_id,
          done.incarnation as after_incarnation,
          next.may_begin and ${dialect.isOneOf(sql`done.id`, 'text', withSlots)} as is_claimed
        from ${table('work')} as done
        cross join lateral (${successor}) as next
        where ${dialect.isOneOf(sql`done.id`, 'text', ids)}
          and ${unindexed(sql`done.is_behind = 0`)}
          and ${isCurrent(store, holder)}
      )`,
    assignment: sql`is_behind = case when s.id <> all (array(select after_id from successors)) then s.is_behind end`,
    after: sql`
      passed as (update ${table('work')} set ${setTurn(store)} where ${isChosen(false)}),
      inherited as (${hold(store, holder, isChosen(true), sql`, ${setTurn(store)}`)})`,
    result: sql`(
      select cast(json_agg(job) as text)
      from (select ${WORK_ROW.selectList}, after_id from inherited join successors using (id)) as job
    )`,
  }
}

/** Parses the `result` of a hand-over. Returns the claimed successors by the ids of the jobs that they follow. */
export function parseSuccessors(result: string | null): Map<string, ClaimedItem> {
  const rows: (StoredItem & { readonly after_id: string })[] = JSON.parse(result ?? '[]')
  return new Map(rows.map((row) => [row.after_id, { row: WORK_ROW.read(row), calls: [], signals: [] }]))
}
