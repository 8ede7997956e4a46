import { byIndex, unindexed } from '../../store/sql/planner.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { IS_SAME_CLAIM } from '../journal/claim-guard.ts'
import { columns } from '../rows/columns.ts'
import { wakeRunner } from '../rows/wake-runners.ts'
import type { PrefetchedJob } from './prefetched.ts'

const HANDED_BACK = columns('incarnation epoch holder claimed_at_ms begun')

/**
 * Undoes the claims of prefetched jobs whose functions were not called. Each keeps its place in the queue, and nothing
 * counts as an attempt, a crash or an interruption. Its epoch stays raised, so that the next claim loads a
 * cancellation that has arrived since this claim.
 *
 * A debounced job stays begun, because a later start may have created its successor. Returns the jobs that were
 * skipped because their rows are locked. Repeating the call is harmless.
 */
export async function handBack(store: Store, jobs: readonly PrefetchedJob[]): Promise<PrefetchedJob[]> {
  const { dialect, table } = store
  const given = jobs.map(({ item: { row, isUnbegun }, holder }) => [
    row.incarnation,
    row.epoch,
    holder.owner,
    row.claimedAtMs,
    Number(!isUnbegun),
  ])
  const isGiven = dialect.isOneOf(
    sql`id`,
    'text',
    jobs.map(({ item }) => item.row.id),
  )
  const locked = await store.autocommit<{ id: string }>(
    byIndex(sql`
      with unlocked as materialized (
        select id from ${table('work')} where ${isGiven}${dialect.forUpdate({ skipLocked: true })}
      ),
      handed_back as (
        update ${table('work')} as s
        set held_epoch = null,
          begun = case when s.dedup in ('debounce', 'closed') or s.ended_at_ms is not null then 1 else g.begun end,
          due_at_ms = case when s.ended_at_ms is null then least(s.due_at_ms, s.claimed_at_ms) end,
          claimed_at_ms = case when g.begun = 1 then s.claimed_at_ms end
        from ${dialect.rowsAs('g', HANDED_BACK, given)}
        where s.id = any(array(select id from unlocked))
          and ${IS_SAME_CLAIM.g}
          and ${unindexed(sql`s.held_epoch is not null`)}
      )
      select id from ${table('work')} where ${isGiven} and id <> all (array(select id from unlocked))`),
    { urgent: true },
  )
  // Waking the runner for a locked row would make it spin.
  const isLocked = ({ item }: PrefetchedJob) => locked.some(({ id }) => id === item.row.id)
  for (const name of new Set(jobs.flatMap((one) => (isLocked(one) ? [] : one.item.row.name))))
    wakeRunner(store, name)
  return jobs.filter(isLocked)
}
