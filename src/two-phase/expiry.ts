import type { Expiry } from '../primitives/worker/expiry.ts'
import { sql } from '../store/sql/sql.ts'

const IS_FINISHED_ABORT = "decision = 'abort' and finished_at_ms is not null"

/** Deleting an abort is safe, because the deadline for inserting a commit decision has passed by then. */
export const abortExpiry: Expiry = {
  table: 'two_phase',
  key: 'id',
  where: () => sql.raw(IS_FINISHED_ABORT),
  order: 'begun_at_ms + retention_ms',
  afterMs: 0,
}
