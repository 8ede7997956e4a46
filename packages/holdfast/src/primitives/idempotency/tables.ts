import type { Ddl } from '../../store/migrations/ddl.ts'

/**
 * One row per idempotency record. Only `pruneIdempotencyRecords` uses the second index. On PostgreSQL it is a BRIN
 * index, because rows arrive in time order and a B-tree would need an entry for each row.
 */
export const idempotencyTables: Ddl = ({ table, index }, { dialect, bigint, clustered }) => [
  `create table ${table('idempotency_record')} (scope text not null, id text not null, phase text not null, epoch ${bigint} not null, result text, recorded_at_ms ${bigint} not null, primary key (scope, id, phase))${clustered}`,
  `create index ${index('idempotency_record_recorded')} on ${table('idempotency_record')} ${BY_TIME[dialect]}`,
]

const BY_TIME = {
  postgres: 'using brin (recorded_at_ms) with (pages_per_range = 32)',
  sqlite: '(scope, recorded_at_ms)',
}
