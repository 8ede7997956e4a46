/**
 * The queue's functions on PostgreSQL. step.ts and claim.ts call them, and do the same work on SQLite.
 *
 * A function saves round trips, and keeps its cached plans even behind a pooling proxy. It can also forbid
 * table scans: these tables are usually empty, and a plan for an empty table would read every row for each
 * message of a burst.
 */

import { AHEAD_MS } from '../../primitives/worker/due-floor.ts'
import { type MigrationNames, quoteBody } from '../../store/migrations/ddl.ts'
import { CHANNEL, NOTICE_BYTES_MAX } from '../../store/notifications.ts'
import { eraOf, INDEX_SCANS_ONLY } from '../outbox/floor.ts'
import { ALL_PARTITIONS } from '../outbox/tables.ts'
import { MAX_RETENTION_SQL } from './retention-header.ts'

/**
 * One move from the outbox to the queue takes at most this many messages from each partition, and stops early
 * at this many bytes.
 */
export const MOVE_MAX = { messages: 64, bytes: 1_048_576 }
/** One read stops after this many bytes for each subscription. */
export const READ_BYTES_MAX = 4_194_304

/**
 * Returns the SQL for the queue's era: a text that changes whenever the table `pending` may have lost
 * commits.
 */
export function eraOfQueue(pending: string): string {
  return `concat(${eraOf(pending)}, ' ',
      date_part('epoch', pg_stat_get_bgwriter_stat_reset_time())::numeric)`
}

export function queueFunctions(names: MigrationNames): string[] {
  return [stepFunction(names), ...claimFunctions(names)]
}

/** Returns one row with the summary, followed by the messages. See `StepRequest` and `StepSummary`. */
function stepFunction(names: MigrationNames): string {
  const body = `#variable_conflict use_column
declare
  first_offset bigint;
  moved_bytes bigint;
  floors bigint[];
  head_at tid := known_place;
  touched text[];
  notice text;
begin
  subscription := 0;
  moved := 0;
  ${moveOutbox(names)}
  if is_search and first_offset is null then
    ${readHead(names, 'next_offset', 'first_offset')}
  end if;
  end_offset := first_offset + coalesce(moved, 0);
  head_place := head_at;
  ${findNextDelayed(names)}
  ${detectLostCommits(names)}
  return next;
  ${returnMessages(names)}
end`
  return `create function ${names.nameOf('queue_step')} (
  outbox_name text, sender text, now_ms bigint, due_floor bigint,
  is_search boolean, is_check boolean, is_full boolean,
  known_offset bigint, known_place text,
  tail_topic text, tail_offset bigint, tail_at_ms bigint,
  groups bigint[], parts integer[], topics text[], afters bigint[],
  limits integer[], helds integer[], wanted boolean[]
) returns table (
  subscription integer, moved integer, is_more boolean, is_lost boolean, due_ms bigint,
  route text, era text, end_offset bigint, head_place text,
  log_offset bigint, appended_at_ms bigint, published_at_ms bigint, has_random_id smallint,
  message_id text, message_key text, payload text, headers text, bytes integer
) ${INDEX_SCANS_ONLY} as ${quoteBody(body)}`
}

/**
 * Reads the `queue_head` row by its last known `ctid`. While an old snapshot is open, an index lookup would
 * visit every dead version of the row.
 */
function readHead({ table }: MigrationNames, columns: string, into: string, lock = ''): string {
  const head = table('queue_head')
  return `if not exists (select from ${head} where ctid = head_at) then
      select ctid into head_at from ${head} where id = 1;
    end if;
    select ctid, ${columns} into head_at, ${into}
    from ${head} where ctid = head_at${lock};`
}

function moveOutbox(names: MigrationNames): string {
  const { table, nameOf } = names
  const floors = `${nameOf('outbox_floors')}(outbox_name)`
  return `if outbox_name is not null then
    if is_check then
      perform ${nameOf('outbox_raise_floors')}(outbox_name, is_full);
    end if;
    floors := ${floors};
  end if;
  if outbox_name is not null and exists (
    select from ${ALL_PARTITIONS.postgres} as p, lateral (
      select from ${nameOf('outbox')}
      where name = outbox_name and partition_no = p and sequence > floors[p + 1]
      order by sequence limit 1
    ) as first_row
  ) then
    ${readHead(names, 'next_offset, broker', 'first_offset, route', ' for no key update skip locked')}
    if not found then
      is_more := false;
      moved := null;
    elsif route is null then
      -- Whoever has changed the head may also have dropped the floors.
      if head_at is distinct from known_place::tid then
        floors := ${floors};
      end if;
      ${moveRows(names)}
      is_more := moved >= ${MOVE_MAX.messages} or moved_bytes >= ${MOVE_MAX.bytes};
      update ${table('queue_head')} set next_offset = next_offset + moved
      where ctid = head_at
      returning ctid into strict head_at;
      notice := concat_ws(' ', '', first_offset, first_offset + moved, head_at, array_to_string(touched, ','));
      -- The move is atomic, and the commit of any handler that depends on it also makes it durable.
      perform set_config('synchronous_commit', 'off', true),
        pg_notify('${CHANNEL}',
          sender || case when length(notice) <= ${NOTICE_BYTES_MAX} then notice else '' end);
    end if;
  end if;`
}

function moveRows({ table, nameOf }: MigrationNames): string {
  const outbox = nameOf('outbox')
  const copied = 'partition_no, has_random_id, topic, message_id, message_key, payload, headers'
  return `with taken as (
        delete from ${outbox} where ctid = any(array(
          select place from ${ALL_PARTITIONS.postgres} as p, lateral (
            select ctid as place,
              sum(octet_length(payload)) over (order by sequence rows unbounded preceding)
                - octet_length(payload) as bytes_before
            from ${outbox}
            where name = outbox_name and partition_no = p and sequence > floors[p + 1]
            order by sequence limit ${MOVE_MAX.messages}
          ) as first_rows
          where bytes_before < ${MOVE_MAX.bytes}
        ))
        returning sequence, published_at_ms,
          ${copied}
      ), logged as (
        insert into ${table('queue_message')} (log_offset, published_at_ms, appended_at_ms, expires_at_ms,
          ${copied})
        select first_offset + row_number() over (order by sequence) - 1, published_at_ms, now_ms,
          now_ms + ${MAX_RETENTION_SQL.postgres},
          ${copied}
        from taken
        returning log_offset, partition_no, topic, octet_length(payload) as bytes
      ), added as (
        insert into ${table('queue_pending')} (group_id, log_offset, appended_at_ms, partition_no)
        select g.id, log_offset, now_ms, partition_no % g.partitions
        from logged, lateral (
          select id, partitions from ${table('queue_group')} where topic = logged.topic offset 0
        ) as g
        returning group_id, partition_no
      )
      select count(*), sum(bytes), array(select distinct group_id || '/' || partition_no from added)
      into moved, moved_bytes, touched
      from logged;`
}

function findNextDelayed({ nameOf }: MigrationNames): string {
  return `if is_check and outbox_name is not null then
    select min(due_at_ms) - now_ms into due_ms
    from ${ALL_PARTITIONS.postgres} as p, lateral (
      select due_at_ms from ${nameOf('outbox_later')}
      where partition_no = p and name = outbox_name
        and due_at_ms between coalesce(due_floor, -${NEVER})
          and case when due_floor is null then ${NEVER} else now_ms + ${AHEAD_MS} end
      order by due_at_ms limit 1
    ) as first_due;
  end if;`
}

function detectLostCommits({ table }: MigrationNames): string {
  return `is_lost := tail_topic is not null and coalesce(
    (select appended_at_ms <> tail_at_ms from ${table('queue_message')}
      where topic = tail_topic and log_offset = tail_offset),
    (select next_offset <= tail_offset from ${table('queue_head')} where id = 1),
    true
  );
  if is_check then
    -- The recovery from the crash of one session keeps the start time, but resets the statistics.
    era := ${eraOfQueue(table('queue_pending'))};
    is_lost := is_lost or not groups <@ array(select id from ${table('queue_group')} where id = any(groups));
  end if;
  if is_full and not is_lost then
    is_lost := exists (
      select from unnest(groups, parts, afters, helds) as s (id, part, after, held)
      where (
        select count(*) from ${table('queue_pending')}
        where group_id = s.id and partition_no = s.part and log_offset <= s.after
      ) > s.held
    );
  end if;`
}

function returnMessages({ table }: MigrationNames): string {
  return `return query
    select s.number::integer, null::integer, null::boolean, null::boolean, null::bigint,
      null::text, null::text, null::bigint, null::text,
      m.log_offset, m.appended_at_ms, m.published_at_ms, m.has_random_id,
      m.message_id, m.message_key, m.payload, m.headers, m.bytes
    from (
      select * from unnest(groups, parts, topics, afters, limits, wanted)
        with ordinality as s (id, part, topic, after, most, is_wanted, number)
      where is_wanted or coalesce(first_offset <> known_offset, is_search) or id || '/' || part = any(touched)
      offset 0
    ) as s, lateral (
      select l.*, sum(l.bytes) over (order by p.log_offset rows unbounded preceding) - l.bytes as bytes_before
      from (
        select log_offset from ${table('queue_pending')}
        where group_id = s.id and partition_no = s.part and log_offset > s.after
        order by log_offset limit s.most
      ) as p, lateral (
        select *, octet_length(payload) + coalesce(octet_length(headers), 0) as bytes
        from ${table('queue_message')}
        where topic = s.topic and log_offset = p.log_offset
        offset 0
      ) as l
    ) as m
    where m.bytes_before < ${READ_BYTES_MAX};`
}

function claimFunctions({ table, nameOf }: MigrationNames): string[] {
  const claim = (isClaimed: string, count: string) => `declare
  claimed integer;
begin
  delete from ${table('queue_pending')}
  where ${isClaimed}
    and exists (
      select from ${nameOf('lease')}
      where scope = lease_scope and name = part::text and epoch = lease_epoch and owner = lease_owner
    );
  get diagnostics claimed = row_count;
  if claimed < ${count} or run <> date_part('microseconds', pg_postmaster_start_time())::integer then
    raise 'the message is finished, or belongs to another consumer now' using errcode = '55000';
  end if;
  return claimed;
end`
  const lease = 'lease_scope text, lease_epoch bigint, lease_owner text, run integer'
  const isRow =
    'group_id = of_group and partition_no = part and log_offset = at_offset and appended_at_ms = at_ms'
  // Each row is looked up by itself. Without statistics, PostgreSQL before version 17 would answer
  // `log_offset = any(offsets)` by reading the whole partition.
  const isAnyRow = `ctid = any(array(
      select (select ctid from ${table('queue_pending')} where ${isRow})
      from unnest(offsets, times) as wanted (at_offset, at_ms)
    ))`
  return [
    `create function ${nameOf('queue_claim')} (
  of_group bigint, part integer, at_offset bigint, at_ms bigint,
  ${lease}
) returns integer
${SETTINGS} as ${quoteBody(claim(isRow, '1'))}`,
    `create function ${nameOf('queue_claim_all')} (
  of_group bigint, part integer, offsets bigint[], times bigint[],
  ${lease}
) returns integer
${SETTINGS} set plan_cache_mode = force_generic_plan
as ${quoteBody(claim(isAnyRow, 'cardinality(offsets)'))}`,
  ]
}

const NEVER = 2n ** 63n - 1n
const SETTINGS = 'language plpgsql set enable_seqscan = off'
