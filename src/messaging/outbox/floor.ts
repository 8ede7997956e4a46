/**
 * While an old snapshot is open, PostgreSQL keeps every deleted row of the outbox. Reads therefore start
 * above a *floor*: a sequence number at or below which a partition has no rows, and never will.
 *
 * A transaction locks the table before it gets a sequence number. To find a safe floor, we record the latest
 * number (`drawn`) and the transactions that hold the lock (`writers`). Once they have all ended, no row can
 * appear at or below that number, and it becomes `settled`. A floor rises to `settled`, but stays below the
 * partition's first row.
 *
 * The floors are stored, so a failover or a restore rolls them back together with the rows. They are treated
 * as 0 if the server has restarted or changed, if the table was copied, or if the sequence was set back. No
 * clock or transaction id is compared. Each change raises `version`, so that the index has the live row at
 * its end. See docs/design/flat-cost.md.
 */

import { type Ddl, quoteBody } from '../../store/migrations/ddl.ts'
import { literal, type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { ALL_PARTITIONS, OUTBOX_PARTITIONS } from './tables.ts'

/**
 * How often the outbox is read without a floor, to find rows that were reinserted manually. This also happens
 * at startup.
 */
export const FULL_CHECK_MS = 600_000

export const INDEX_SCANS_ONLY = `language plpgsql
set enable_seqscan = off set enable_bitmapscan = off
set plan_cache_mode = force_generic_plan set jit = off`

/** A text that changes if the server restarts or fails over, or if the relation is recreated or emptied. */
export function eraOf(relation: string): string {
  return `date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath(${literal(relation)}::regclass)`
}

export const floorTables: Ddl = ({ table, nameOf }, { dialect }) => {
  if (dialect !== 'postgres') return []
  const floor = table('outbox_floor')
  const outbox = nameOf('outbox')
  const sequence = nameOf('outbox_sequence_seq')
  const drawn = `${nameOf('outbox_drawn')}()`
  const era = eraOf(sequence)
  const zeros = `array_fill(0::bigint, array[${OUTBOX_PARTITIONS}])`
  const latest = `select * from ${floor} where name = outbox_name order by version desc limit 1`
  const lastDrawn = `begin
  return coalesce(pg_catalog.pg_sequence_last_value(${literal(sequence)}), 0);
end`
  const read = `begin
  return coalesce((
    select floors
    from (${latest}) as f
    where era = ${era}
      and drawn <= ${drawn}
  ), ${zeros});
end`
  const raise = `declare
  old record;
  new record;
  last_drawn bigint;
  open_writers text[];
  highest bigint;
begin
  if not pg_try_advisory_xact_lock(hashtextextended(${literal(floor)} || outbox_name, 0)) then
    return false;
  end if;
  ${latest} into old;
  last_drawn := ${drawn};
  perform set_config('synchronous_commit', 'off', true);
  if old.era is distinct from ${era}
    or old.drawn > last_drawn
  then
    delete from ${floor} where name = outbox_name;
    insert into ${floor} values (
      outbox_name, coalesce(old.version + 1, 0),
      ${era},
      ${zeros}, 0, 0, '{}'
    ) on conflict (name, version) do nothing;
    return false;
  end if;
  if last_drawn = all(old.floors) and not is_full then
    return true;
  end if;
  new := old;
  open_writers := array(
    select case when pid is null then 'prepared' else virtualtransaction end
    from pg_locks
    where relation = ${literal(outbox)}::regclass and mode = 'RowExclusiveLock'
      and database = (select oid from pg_database where datname = current_database())
  );
  if not open_writers && (old.writers || array['prepared']) then
    new.settled := case when open_writers = '{}' then last_drawn else old.drawn end;
    new.drawn := last_drawn;
    new.writers := open_writers;
  end if;
  -- At a higher isolation level, the snapshot is older than the look at the locks.
  highest := case
    when current_setting('transaction_isolation') = 'read committed' then new.settled
    else old.settled
  end;
  new.floors := array(
    select least(highest, (
      select sequence - 1 from ${outbox}
      where name = outbox_name and partition_no = p
        and sequence > case when is_full then 0 else old.floors[p + 1] end
      order by sequence limit 1
    ))
    from ${ALL_PARTITIONS.postgres} as p order by p
  );
  if new is distinct from old then
    update ${floor}
    set version = version + 1, floors = new.floors, settled = new.settled, drawn = new.drawn,
      writers = new.writers
    where name = outbox_name and version = old.version;
  end if;
  return last_drawn = all(new.floors);
end`
  return [
    `create table ${floor} (
  name text not null,
  version bigint not null,
  era text not null,
  floors bigint[] not null,
  settled bigint not null,
  drawn bigint not null,
  writers text[] not null,
  primary key (name, version)
)`,
    // Workers have no permissions on the sequence, hence SECURITY DEFINER. That is safe, because the body
    // uses no function or operator that a caller could override.
    `create function ${drawn} returns bigint language plpgsql security definer as ${quoteBody(lastDrawn)}`,
    `create function ${nameOf('outbox_floors')} (outbox_name text) returns bigint[] stable
${INDEX_SCANS_ONLY} as ${quoteBody(read)}`,
    `create function ${nameOf('outbox_raise_floors')} (outbox_name text, is_full boolean) returns boolean
${INDEX_SCANS_ONLY} as ${quoteBody(raise)}`,
  ]
}

/** PostgreSQL: returns the condition that a row of `outbox` lies above the floor of its partition. */
export function isAboveFloor({ table }: Store, outbox: string, partition: Sql): Sql {
  return sql`sequence > (select ${table('outbox_floors')}(${outbox}::text))[${partition} + 1]`
}

/** Returns true if the floors have reached the latest assigned sequence number. */
export async function raiseFloors(
  store: Store,
  outbox: string,
  isFull: boolean,
  signal: AbortSignal,
): Promise<boolean> {
  if (store.dialect.name !== 'postgres') return true
  const raise = sql`
    select ${store.table('outbox_raise_floors')}(${outbox}::text, ${isFull}::boolean) as is_done`
  return (await store.autocommit(raise, { signal }))[0]?.is_done === true
}

/**
 * Resets the floors of the outbox. Call it first in a transaction that inserts rows with old sequence
 * numbers.
 */
export async function dropFloors(tx: Transaction): Promise<void> {
  if (tx.store.dialect.name !== 'postgres') return
  await tx.execute(sql`lock table ${tx.store.table('outbox_floor')} in exclusive mode`)
  await tx.execute(sql`delete from ${tx.store.table('outbox_floor')}`)
}
