/**
 * Numbers the rows of `outbox` and `outbox_later` on PostgreSQL.
 *
 * Logical replication copies rows, but not sequences. A new row could then collide with a copied one, or
 * overtake it. So the first insert after a server's start raises both sequences above the stored rows. The
 * check is part of the column's default expression, so it applies to every client and needs no extra
 * statement.
 *
 * `outbox_checked` records the server start and the table for which the sequences were last raised. It is
 * itself a sequence, so that it is copied or lost together with the other two, and is not affected by
 * rollbacks or snapshots.
 */

import { type Ddl, quoteBody } from '../../store/migrations/ddl.ts'
import { literal } from '../../store/sql/sql.ts'
import { INDEX_SCANS_ONLY } from './floor.ts'
import { ALL_PARTITIONS } from './tables.ts'

export const outboxNumbers: Ddl = ({ table, nameOf, isQualified }, { dialect }) => {
  if (dialect !== 'postgres') return []
  const outbox = table('outbox')
  const later = table('outbox_later')
  const ofOutbox = nameOf('outbox_sequence_seq')
  const ofLater = nameOf('outbox_later_id_seq')
  const checked = nameOf('outbox_checked')
  const next = nameOf('outbox_next')
  const catchUp = nameOf('outbox_catch_up')
  const place = `(date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
      + pg_relation_filenode(${literal(outbox)})::bigint`
  const lastRow = (where: string): string =>
    `select name, partition_no, sequence from ${outbox}
      where ${where}
      order by name desc, partition_no desc, sequence desc limit 1`
  const raise = (sequence: string): string =>
    `perform setval(${literal(sequence)}, highest)
  from ${sequence} where last_value + is_called::integer <= highest`
  const catchUpBody = `declare
  highest bigint;
begin
  perform pg_advisory_xact_lock(hashtextextended(${literal(checked)}, 0));
  with recursive ends as (
    (${lastRow('true')})
    union all
    select earlier.* from ends, lateral (
      ${lastRow('(name, partition_no) < (ends.name, ends.partition_no)')}
    ) as earlier
  )
  select max(sequence) into highest from (
    select sequence from ends
    union all
    select (select max(sequence) from ${table('outbox_parked')} where partition_no = p)
    from ${ALL_PARTITIONS.postgres} as p
  ) as stored;
  ${raise(ofOutbox)};
  select max(id) into highest from ${later};
  ${raise(ofLater)};
  perform setval(${literal(checked)}, ${place});
  -- This rollback releases the lock before the caller's transaction ends. Sequences keep their values.
  raise sqlstate '55H03';
exception when sqlstate '55H03' then null;
end`
  const nextBody = `begin
  if pg_sequence_last_value(${literal(checked)})
    is distinct from ${place}
  then
    perform ${catchUp}();
  end if;
  return case
    when is_later then nextval(${literal(ofLater)})
    else nextval(${literal(ofOutbox)})
  end;
end`
  return [
    `create sequence ${ofOutbox} owned by ${outbox}.sequence`,
    `create sequence ${ofLater} owned by ${later}.id`,
    `create sequence ${checked}`,
    `create function ${catchUp}() returns void ${INDEX_SCANS_ONLY} as ${quoteBody(catchUpBody)}`,
    // SECURITY DEFINER is needed, because a publisher may only have the INSERT permission.
    `create function ${next}(is_later boolean) returns bigint
language plpgsql security definer${isQualified ? ' set search_path = pg_catalog, pg_temp' : ''}
as ${quoteBody(nextBody)}`,
    `alter table ${outbox} alter sequence set default ${next}(false)`,
    `alter table ${later} alter id set default ${next}(true)`,
  ]
}
