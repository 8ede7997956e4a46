import { type Ddl, quoteBody } from '../../../store/migrations/ddl.ts'

/** A checksum has 40 bits, so SQLite can add up eight million digests without an overflow. */
export const SUM_MASK = 2n ** 40n - 1n
/** Shifting a key hash right by this many bits leaves its first three hex digits. */
export const LEAF_SHIFT = 36

/**
 * `replica_sum` has the number of records and the checksum of each stored bucket. `replica_change` has the
 * deltas that have not been added to them yet. Its `leaf` column is the record's three-digit bucket. See
 * stored-sums.ts.
 */
export const replicaSumTables: Ddl = ({ table, index, nameOf }, { dialect, bigint, updated }) => {
  const tables = [
    `create table ${table('replica_sum')} (
  bucket integer primary key,
  records ${bigint} not null,
  digests ${bigint} not null
)${updated}`,
    `create table ${table('replica_change')} (
  leaf integer not null,
  records integer not null,
  digest ${bigint} not null
)`,
  ]
  const count = (row: string, sign = row === 'old' ? '-' : '') =>
    `insert into ${table('replica_change')}
    values (${row}.key_hash >> ${LEAF_SHIFT}, ${sign}1, ${sign}(${row}.digest & ${SUM_MASK}));`
  if (dialect === 'sqlite') {
    const bodies = { insert: count('new'), update: `${count('old')} ${count('new')}`, delete: count('old') }
    const trigger = ([event, body]: [string, string]) =>
      `create trigger ${index(`replica_count_${event}`)} after ${event} on ${table('replica_record')}
  begin ${body} end`
    return [...tables, ...Object.entries(bodies).map(trigger)]
  }
  const body = `begin
  if tg_op = 'TRUNCATE' then delete from ${table('replica_sum')}; end if;
  if tg_op in ('UPDATE', 'DELETE') then ${count('old')} end if;
  if tg_op in ('UPDATE', 'INSERT') then ${count('new')} end if;
  return null;
end`
  const execute = `execute function ${nameOf('replica_count')}()`
  return [
    ...tables,
    // With logical replication of all tables, PostgreSQL rejects a DELETE on a table that has no replica
    // identity.
    `alter table ${table('replica_change')} replica identity full`,
    `create function ${nameOf('replica_count')} () returns trigger language plpgsql as ${quoteBody(body)}`,
    `create trigger holdfast_count after insert or update or delete on ${table('replica_record')}
  for each row ${execute}`,
    `create trigger holdfast_count_all after truncate on ${table('replica_record')} ${execute}`,
  ]
}
