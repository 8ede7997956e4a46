import { sql } from '../../store/sql/sql.ts'
import type { Expiry } from '../worker/expiry.ts'

export const RECORD_RETENTION_MS = 7 * 86_400_000

/** The scope prefix of a saga's own barrier. Its rows may belong to an unfinished saga of another database. */
const WORK_BARRIER = 'participant/work/'
const EXPIRES = 'recorded_at_ms + retention_ms'

/** A duplicate is no longer detected after its idempotency record was deleted. */
export const recordExpiry: Expiry = {
  table: 'idempotency_record',
  key: 'scope, id, phase',
  where: () => sql.raw(`scope not like '${WORK_BARRIER}%'`),
  order: EXPIRES,
  afterMs: 0,
}

/** The barrier rows of one kind of work. */
export function barrierExpiry(name: string): Expiry {
  return {
    ...recordExpiry,
    where: () => sql`scope = ${WORK_BARRIER + name} and ${sql.raw(`scope like '${WORK_BARRIER}%'`)}`,
  }
}
