/** Finds out whether the retry of a finished item could overwrite the work of a newer item with the same key. */
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { inIndex } from '../../rows/conditions.ts'
import { JOB_RETENTION_MS, WORK_RETENTION_MS } from '../../rows/rows.ts'

export interface NewerStartsRow {
  readonly has_newer: unknown
  readonly dedup_key: string | null
  readonly order_number: unknown
  readonly limits: string | null
}

/**
 * Returns the columns `has_newer` and `limits` for the row `s` of `work`.
 *
 * With a plain key, newer items that have not run do not count, so that all failed items of a key can be retried
 * together. Completed items are deleted before failed ones, so after their retention a newer one must be assumed.
 */
export function newerStartsColumns({ table, dialect }: Store): Sql {
  const ofKind = sql`select 1 from ${table('work')} where name = s.name`
  const newer = sql`
    ${ofKind}
      and started_at_ms >= s.started_at_ms
      and (started_at_ms > s.started_at_ms or place > s.place)`
  const ofDedupKey = sql`${newer} and dedup_key = s.dedup_key and ${inIndex('dedupKey')}`
  const hasRun = sql`
    work_key = s.work_key
    and work_key > ''
    and (phase = 'completed' or (begun = 1 and ended_at_ms is null))`
  const ofKey = sql`${newer} and ${hasRun}`
  // An ordered job takes its place at its commit, so a job behind it can have an earlier start.
  const inLine = sql`${ofKind} and ${hasRun} and (order_number, place) > (s.order_number, s.place)`
  const retentionMs = sql`coalesce(
    s.retention_ms,
    case when s.kind = 'job' then ${sql.raw(`${JOB_RETENTION_MS}`)} else ${sql.raw(`${WORK_RETENTION_MS}`)} end
  )`
  // A job with a chosen id is kept longer than a newer one without, so the shorter retention counts. It counts from the
  // job's first end, because no newer job runs before that.
  const mayHaveLostNewer = sql`
    case when s.retry_id is null then s.ended_at_ms else s.started_at_ms end
      + case when s.retention_ms = ${sql.raw(`${WORK_RETENTION_MS}`)} then ${sql.raw(`${JOB_RETENTION_MS}`)} else ${retentionMs} end
      <= ${dialect.nowMs}`
  return sql`
    case
      when s.ended_at_ms is null or coalesce(s.dedup_key, s.work_key) is null then 0
      when s.order_number is not null then case when ${mayHaveLostNewer} or exists (${inLine}) then 1 else 0 end
      when s.started_at_ms + ${retentionMs} <= ${dialect.nowMs} then 1
      when exists (${ofDedupKey}) or (s.dedup_key is null and exists (${ofKey})) then 1
      else 0
    end as has_newer,
    (select r.limits from ${table('work_runner')} as r where r.name = s.name and r.owner = '') as limits`
}

/** A plain key promises an order only if its items run one at a time. */
export function mayBeOvertaken({ has_newer, dedup_key, order_number, limits }: NewerStartsRow): boolean {
  if (Number(has_newer) !== 1) return false
  return (dedup_key ?? order_number) !== null || JSON.parse(limits ?? '{}').concurrencyPerKey === 1
}
