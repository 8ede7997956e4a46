/** Finds out whether the retry of a finished item could overwrite the work of a newer item with the same key. */
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { inIndex } from '../../rows/conditions.ts'
import { JOB_RETENTION_MS, WORK_RETENTION_MS } from '../../rows/rows.ts'

export interface NewerStartsRow {
  readonly has_newer: unknown
  readonly dedup_key: string | null
  readonly limits: string | null
}

/**
 * Returns the columns `has_newer` and `limits` for the row `s` of `work`.
 *
 * With a plain key, newer items that have not run do not count, so that all failed items of a key can be retried
 * together. Completed items are deleted before failed ones, so after their retention a newer one must be assumed.
 */
export function newerStartsColumns({ table, dialect }: Store): Sql {
  const newer = sql`
    select 1
    from ${table('work')}
    where name = s.name
      and started_at_ms >= s.started_at_ms
      and (started_at_ms > s.started_at_ms or place > s.place)`
  const ofDedupKey = sql`${newer} and dedup_key = s.dedup_key and ${inIndex('dedupKey')}`
  const ofKey = sql`
    ${newer}
      and work_key = s.work_key
      and work_key > ''
      and (phase = 'completed' or (begun = 1 and ended_at_ms is null))`
  const retentionMs = sql`coalesce(
    s.retention_ms,
    case when s.kind = 'job' then ${sql.raw(`${JOB_RETENTION_MS}`)} else ${sql.raw(`${WORK_RETENTION_MS}`)} end
  )`
  return sql`
    case
      when s.ended_at_ms is null or coalesce(s.dedup_key, s.work_key) is null then 0
      when s.started_at_ms + ${retentionMs} <= ${dialect.nowMs} then 1
      when exists (${ofDedupKey}) or (s.dedup_key is null and exists (${ofKey})) then 1
      else 0
    end as has_newer,
    (select r.limits from ${table('work_runner')} as r where r.name = s.name and r.owner = '') as limits`
}

/** A plain key promises an order only if its items run one at a time. */
export function mayBeOvertaken({ has_newer, dedup_key, limits }: NewerStartsRow): boolean {
  return Number(has_newer) === 1 && (dedup_key !== null || JSON.parse(limits ?? '{}').concurrencyPerKey === 1)
}
