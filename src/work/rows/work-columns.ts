/** Reads the columns of `WorkRow`. */
import { sql } from '../../store/sql/sql.ts'
import type { InputCheck, WorkRow } from './rows.ts'

export interface StoredItem {
  readonly id: string
  readonly incarnation: unknown
  readonly name: string
  readonly kind: string
  readonly progress_order: unknown
  readonly has_compensation: unknown
  readonly epoch: string | number | bigint
  readonly crashes: unknown
  readonly interruptions: unknown
  readonly mismatched_at_ms: unknown
  readonly priority: unknown
  readonly started_at_ms: unknown
  readonly claimed_at_ms: unknown
  readonly deadline_at_ms: unknown
  readonly parent_id: string | null
  readonly input: string | null
  readonly input_check: unknown
  readonly retry_id: unknown
  readonly context: string | null
  readonly trace: string | null
}

export const WORK_COLUMNS = sql.raw(
  'id, incarnation, name, kind, epoch, crashes, interruptions, mismatched_at_ms, priority, started_at_ms, ' +
    'claimed_at_ms, deadline_at_ms, parent_id, input, input_check, retry_id, context, trace, has_compensation, ' +
    'progress_order',
)

export function toWorkRow(row: StoredItem): WorkRow {
  return {
    id: row.id,
    incarnation: Number(row.incarnation),
    name: row.name,
    epoch: BigInt(row.epoch),
    isJob: row.kind === 'job',
    hasCompensation: Number(row.has_compensation) === 1,
    crashes: Number(row.crashes),
    interruptions: Number(row.interruptions),
    mismatchedAtMs: row.mismatched_at_ms === null ? null : Number(row.mismatched_at_ms),
    progressOrder: Number(row.progress_order),
    priority: Number(row.priority),
    startedAtMs: Number(row.started_at_ms),
    claimedAtMs: row.claimed_at_ms === null ? null : Number(row.claimed_at_ms),
    deadlineAtMs: row.deadline_at_ms === null ? null : Number(row.deadline_at_ms),
    parentId: row.parent_id,
    input: row.input,
    inputCheck: Number(row.input_check) as InputCheck,
    retryId: row.retry_id === null ? null : Number(row.retry_id),
    context: row.context,
    trace: row.trace,
  }
}
