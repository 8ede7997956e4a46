import type { Ddl } from '../../store/migrations/ddl.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Expiry } from '../worker/expiry.ts'

export const RECORD_RETENTION_MS = 7 * 86_400_000

/** The scope prefix of a saga's own barrier. Its rows may belong to an unfinished saga of another database. */
const WORK_BARRIER = 'participant/work/'
const EXPIRES = 'recorded_at_ms + retention_ms'

/**
 * One row per idempotency record. Its writer sets `retention_ms`. The key is sorted bytewise, because
 * `holdfast find` searches it by prefix, and other collations do not keep all keys with the same prefix
 * adjacent.
 */
export const idempotencyTables: Ddl = ({ table, index }, { bigint, bytewiseText, clustered }) => [
  `create table ${table('idempotency_record')} (
  scope ${bytewiseText} not null,
  id ${bytewiseText} not null,
  phase text not null,
  epoch ${bigint} not null,
  result text,
  recorded_at_ms ${bigint} not null,
  retention_ms ${bigint} not null default ${RECORD_RETENTION_MS},
  primary key (scope, id, phase)
)${clustered}`,
  `create index ${index('idempotency_record_expiry')} on ${table('idempotency_record')} ((${EXPIRES}))
  where scope not like '${WORK_BARRIER}%'`,
  `create index ${index('idempotency_record_barrier')} on ${table('idempotency_record')} (scope, (${EXPIRES}))
  where scope like '${WORK_BARRIER}%'`,
]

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
