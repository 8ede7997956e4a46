/**
 * Schema version 1 on PostgreSQL. It is released, so only its comments may change. `@schema@` stands for the
 * quoted name of the schema.
 *
 * Tables whose rows are updated often have a `fillfactor`. PostgreSQL then leaves free space in each page, which
 * makes updates cheaper.
 */
export default [
  /**
   * One row per lease. Expired leases keep their rows, because an epoch must never decrease.
   * - `until_ms` is the expiry time on the store's clock, or 0 after a release. It is not indexed, which makes
   *   renewals cheaper on PostgreSQL.
   * - `ttl_ms` is the duration of the last grant or renewal. It limits the remaining time.
   * - `heartbeat` extends the lease beyond `until_ms`, so read its expiry through primitives/lease/heartbeat.ts.
   * - `vacated_at_ms` is the time at which the lease was last released, or ended with its heartbeat. Only
   *   diagnostics read it.
   */
  `create table @schema@."holdfast_lease" (
  scope text not null,
  name text not null,
  owner text not null,
  epoch bigint not null,
  until_ms bigint not null,
  ttl_ms bigint not null default 10000,
  heartbeat text,
  vacated_at_ms bigint,
  primary key (scope, name)
) with (fillfactor = 50)`,
  `create index "holdfast_lease_member" on @schema@."holdfast_lease" (name) where name = owner`,

  `create table @schema@."holdfast_heartbeat" (
  id text not null,
  beat bigint not null,
  until_ms bigint not null,
  ttl_ms bigint not null,
  primary key (id, beat)
)`,

  /**
   * One row per idempotency record. Its writer sets `retention_ms`. The key is sorted bytewise, because
   * `holdfast find` searches it by prefix, and other collations do not keep all keys with the same prefix
   * adjacent.
   */
  `create table @schema@."holdfast_idempotency_record" (
  scope text collate "C" not null,
  id text collate "C" not null,
  phase text not null,
  epoch bigint not null,
  result text,
  recorded_at_ms bigint not null,
  retention_ms bigint not null default 604800000,
  primary key (scope, id, phase)
)`,
  `create index "holdfast_idempotency_record_expiry" on @schema@."holdfast_idempotency_record" ((recorded_at_ms + retention_ms))
  where scope not like 'participant/work/%'`,
  `create index "holdfast_idempotency_record_barrier" on @schema@."holdfast_idempotency_record" (scope, (recorded_at_ms + retention_ms))
  where scope like 'participant/work/%'`,

  /** One row per fenced resource, with the highest accepted token and its holder. */
  `create table @schema@."holdfast_fence" (
  resource text primary key,
  token bigint not null,
  holder text not null
) with (fillfactor = 50)`,

  /**
   * The tables of the outbox, which has 16 partitions.
   * - `outbox` holds the messages that are ready. The relay deletes a row when the broker has stored the
   *   message. `has_random_id` is 1 if the message cannot have a duplicate (messaging/queue/claim.ts).
   *   `ready_at_ms` is set after a delay or an operator's retry, because the time until then does not count as lag.
   * - `outbox_later` holds delayed messages.
   * - `outbox_parked` and `outbox_key_queue` hold messages that wait for a retry (messaging/outbox/relay/parking.ts).
   *
   * `outbox` has only one index, because each additional index would slow down every publish. The key includes
   * the partition, so that concurrent inserts go to different index pages.
   *
   * Autovacuum runs after a fixed number of dead rows, instead of a percentage of the table. These tables
   * stay small, but every message leaves a dead row behind.
   */
  `create table @schema@."holdfast_outbox" (
  name text not null,
  partition_no integer not null,
  has_random_id smallint not null default 0,
  sequence bigint not null,
  published_at_ms bigint not null default (date_part('epoch', clock_timestamp()) * 1000)::bigint,
  ready_at_ms bigint,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text,
  primary key (name, partition_no, sequence)
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_cost_delay = 0, autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 20000)`,

  `create table @schema@."holdfast_outbox_later" (
  id bigint primary key,
  name text not null,
  partition_no integer not null,
  due_at_ms bigint not null,
  published_at_ms bigint not null default (date_part('epoch', clock_timestamp()) * 1000)::bigint,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_cost_delay = 0, autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 20000)`,
  `create index "holdfast_outbox_later_due" on @schema@."holdfast_outbox_later" (partition_no, name, due_at_ms, id)`,
  `create index "holdfast_outbox_later_message" on @schema@."holdfast_outbox_later" (message_id)`,

  `create table @schema@."holdfast_outbox_parked" (
  name text not null,
  partition_no integer not null,
  sequence bigint not null,
  key_queue text not null,
  attempts integer not null,
  published_at_ms bigint not null,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text,
  error text,
  primary key (partition_no, sequence)
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_cost_delay = 0, autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 20000)`,
  `create index "holdfast_outbox_parked_key_queue"
  on @schema@."holdfast_outbox_parked" (key_queue, name, sequence)`,

  `create table @schema@."holdfast_outbox_key_queue" (
  key_queue text not null,
  name text not null,
  partition_no integer not null,
  due_at_ms bigint not null,
  primary key (key_queue, name)
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_cost_delay = 0, autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 20000)`,
  `create index "holdfast_outbox_key_queue_due"
  on @schema@."holdfast_outbox_key_queue" (partition_no, name, due_at_ms)`,

  /**
   * Numbers the rows of `outbox` and `outbox_later`.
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
  `create sequence @schema@."holdfast_outbox_sequence_seq" owned by @schema@."holdfast_outbox".sequence`,
  `create sequence @schema@."holdfast_outbox_later_id_seq" owned by @schema@."holdfast_outbox_later".id`,
  `create sequence @schema@."holdfast_outbox_checked"`,

  `create function @schema@."holdfast_outbox_catch_up"() returns void language plpgsql
set enable_seqscan = off set enable_bitmapscan = off
set plan_cache_mode = force_generic_plan set jit = off as $holdfast$
declare
  highest bigint;
begin
  perform pg_advisory_xact_lock(hashtextextended('@schema@."holdfast_outbox_checked"', 0));
  with recursive ends as (
    (select name, partition_no, sequence from @schema@."holdfast_outbox"
      where true
      order by name desc, partition_no desc, sequence desc limit 1)
    union all
    select earlier.* from ends, lateral (
      select name, partition_no, sequence from @schema@."holdfast_outbox"
      where (name, partition_no) < (ends.name, ends.partition_no)
      order by name desc, partition_no desc, sequence desc limit 1
    ) as earlier
  )
  select max(sequence) into highest from (
    select sequence from ends
    union all
    select (select max(sequence) from @schema@."holdfast_outbox_parked" where partition_no = p)
    from generate_series(0, 15) as p
  ) as stored;
  perform setval('@schema@."holdfast_outbox_sequence_seq"', highest)
  from @schema@."holdfast_outbox_sequence_seq" where last_value + is_called::integer <= highest;
  select max(id) into highest from @schema@."holdfast_outbox_later";
  perform setval('@schema@."holdfast_outbox_later_id_seq"', highest)
  from @schema@."holdfast_outbox_later_id_seq" where last_value + is_called::integer <= highest;
  perform setval('@schema@."holdfast_outbox_checked"', (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
      + pg_relation_filenode('@schema@."holdfast_outbox"')::bigint);
  -- This rollback releases the lock before the caller's transaction ends. Sequences keep their values.
  raise sqlstate '55H03';
exception when sqlstate '55H03' then null;
end $holdfast$`,

  /** SECURITY DEFINER is needed, because a publisher may only have the INSERT permission. */
  `create function @schema@."holdfast_outbox_next"(is_later boolean) returns bigint
language plpgsql security definer set search_path = pg_catalog, pg_temp
as $holdfast$
begin
  if pg_sequence_last_value('@schema@."holdfast_outbox_checked"')
    is distinct from (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
      + pg_relation_filenode('@schema@."holdfast_outbox"')::bigint
  then
    perform @schema@."holdfast_outbox_catch_up"();
  end if;
  return case
    when is_later then nextval('@schema@."holdfast_outbox_later_id_seq"')
    else nextval('@schema@."holdfast_outbox_sequence_seq"')
  end;
end $holdfast$`,
  `alter table @schema@."holdfast_outbox" alter sequence set default @schema@."holdfast_outbox_next"(false)`,
  `alter table @schema@."holdfast_outbox_later" alter id set default @schema@."holdfast_outbox_next"(true)`,

  /**
   * The dead letters of outboxes and inboxes, distinguished by `source`.
   *
   * `is_overtaken` becomes 1 when the consumer handles a newer message of the key.
   *
   * `error` is an `ErrorRecord` as JSON. `reason` is the error's summary line, and `cause` is the text by which
   * similar errors are grouped.
   */
  `create table @schema@."holdfast_dead_letter" (
  id text primary key,
  source text not null,
  partition_no integer,
  attempts integer not null,
  retry_requested integer not null default 0,
  requested_at_ms bigint,
  is_overtaken integer not null default 0,
  failed_at_ms bigint not null default (date_part('epoch', clock_timestamp()) * 1000)::bigint,
  published_at_ms bigint,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text,
  reason text not null,
  cause text not null default '',
  error text
)`,
  `create index "holdfast_dead_letter_source" on @schema@."holdfast_dead_letter" (source, failed_at_ms, id)`,
  `create index "holdfast_dead_letter_topic" on @schema@."holdfast_dead_letter" (topic, failed_at_ms, id)`,
  `create index "holdfast_dead_letter_cause" on @schema@."holdfast_dead_letter" (topic, cause, failed_at_ms, id)`,
  `create index "holdfast_dead_letter_key"
  on @schema@."holdfast_dead_letter" (substr(message_key, 1, 200), failed_at_ms, id)`,
  `create index "holdfast_dead_letter_retry" on @schema@."holdfast_dead_letter" (source, topic, failed_at_ms)
  where retry_requested = 1`,
  `create index "holdfast_dead_letter_in_order" on @schema@."holdfast_dead_letter" (source, topic, partition_no)
  where is_overtaken = 0`,

  /**
   * The tables of the inbox, whose code is in messaging/inbox:
   * - `inbox_attempt` counts the unfinished attempts of messages that may have caused a crash
   *   (crash-records.ts).
   * - `inbox_session` records which consumer reads each partition (crash-records.ts).
   * - `inbox_parked` holds the messages of failing and busy keys (parking.ts). An operator sets `request` to `retry` or
   *   `give-up`. `is_delay_asked` is 1 if the last `error` has a `retryAfterMs`, and `lacks_handler` is 1 if that error says
   *   that the consumer has no handler for the message.
   */
  `create table @schema@."holdfast_inbox_attempt" (
  scope text not null,
  id text not null,
  phase text not null,
  attempts integer not null,
  started_at_ms bigint not null,
  primary key (scope, id, phase)
)`,
  `create index "holdfast_inbox_attempt_started" on @schema@."holdfast_inbox_attempt" (started_at_ms)`,

  `create table @schema@."holdfast_inbox_session" (
  scope text not null,
  partition_no integer not null,
  owner text not null,
  primary key (scope, partition_no)
)`,

  `create table @schema@."holdfast_inbox_parked" (
  scope text not null,
  topic text not null,
  partition_no integer not null,
  key_queue text not null,
  sequence bigint not null,
  attempt integer not null,
  parked_at_ms bigint not null,
  due_at_ms bigint not null,
  published_at_ms text not null,
  message_id text not null,
  message_key text,
  headers text not null,
  payload text not null,
  error text,
  is_delay_asked smallint not null default 0,
  lacks_handler smallint not null default 0,
  request text,
  primary key (message_id, scope, topic)
)`,
  `create index "holdfast_inbox_parked_key_queue"
  on @schema@."holdfast_inbox_parked" (partition_no, scope, topic, key_queue, sequence)`,
  `create index "holdfast_inbox_parked_request" on @schema@."holdfast_inbox_parked" (scope) where request is not null`,

  /**
   * The tables of the queue. See docs/design/messages.md.
   *
   * - `queue_message` is the log. Offsets are unique across all topics. `expires_at_ms` is the time at which
   *   the event exceeds its `maxRetentionMs`. It is null for most events.
   * - `queue_group` has one row per consumer group and topic. The ids are random, because a counter would reuse
   *   ids after a restore or failover. `store_mark` identifies the store that owns the group
   *   (broker/store-mark.ts), and `rejected_mark` identifies the first other store that has since tried to
   *   subscribe.
   * - `consumer` has one row for each name that a consumer has had (inbox/consumer-life-cycle.ts). inbox/takeover.ts
   *   explains `takeovers`, `other_store_mark` and `rejected_at_ms`.
   * - `queue_pending` has one row per group and message that the group has not finished. Offsets are reused
   *   after a restore, so `appended_at_ms` is needed to identify the message.
   * - `queue_head` has one row. Every transaction that appends messages or adds a group updates this row, and
   *   so locks it until COMMIT. Offsets thus become visible in order, and a new group misses no message.
   *   `broker` is the broker that has replaced the queue, if any (messaging/queue/route.ts).
   * - `queue_topic` counts the messages that retention has deleted. Its lock keeps retention from deleting
   *   messages while a new group copies them. Below `first_offset`, the topic has only dead rows, which reads skip.
   */
  `create table @schema@."holdfast_queue_head" (
  id integer primary key,
  next_offset bigint not null default 0,
  broker text
) with (fillfactor = 50)`,

  `create table @schema@."holdfast_queue_topic" (
  topic text primary key,
  removed bigint not null,
  first_offset bigint not null default 0
)`,
  `create index "holdfast_queue_topic_swept" on @schema@."holdfast_queue_topic" (topic) where first_offset > 0`,

  `create table @schema@."holdfast_queue_group" (
  id bigint primary key,
  topic text not null,
  group_name text not null,
  partitions integer not null,
  store_mark text,
  rejected_mark text,
  unique (topic, group_name)
)`,

  `create table @schema@."holdfast_consumer" (
  topic text not null,
  name text not null,
  group_name text not null,
  renames integer not null default 0,
  deployed_at_ms bigint,
  removed_at_offset bigint,
  takeovers integer not null default 0,
  other_store_mark text,
  rejected_at_ms bigint,
  uses_broker smallint not null default 0,
  primary key (topic, name)
)`,

  `create table @schema@."holdfast_queue_message" (
  log_offset bigint not null,
  published_at_ms bigint not null,
  appended_at_ms bigint not null,
  partition_no smallint not null,
  has_random_id smallint not null default 0,
  topic text not null,
  message_id text not null,
  message_key text,
  payload text not null,
  headers text,
  expires_at_ms bigint,
  primary key (topic, log_offset)
)`,
  `create index "holdfast_queue_message_end" on @schema@."holdfast_queue_message" (topic, expires_at_ms)
  where expires_at_ms is not null`,

  `create table @schema@."holdfast_queue_pending" (
  group_id bigint not null,
  log_offset bigint not null,
  appended_at_ms bigint not null,
  partition_no integer not null,
  primary key (group_id, partition_no, log_offset)
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_cost_delay = 0, autovacuum_analyze_scale_factor = 0, autovacuum_analyze_threshold = 20000)`,

  /** The floors of the outbox. messaging/outbox/floor.ts explains this table and the three functions after it. */
  `create table @schema@."holdfast_outbox_floor" (
  name text not null,
  version bigint not null,
  era text not null,
  floors bigint[] not null,
  settled bigint not null,
  drawn bigint not null,
  writers text[] not null,
  primary key (name, version)
)`,

  /**
   * Workers have no permissions on the sequence, hence SECURITY DEFINER. That is safe, because the body
   * uses no function or operator that a caller could override.
   */
  `create function @schema@."holdfast_outbox_drawn"() returns bigint language plpgsql security definer as $holdfast$
begin
  return coalesce(pg_catalog.pg_sequence_last_value('@schema@."holdfast_outbox_sequence_seq"'), 0);
end $holdfast$`,

  `create function @schema@."holdfast_outbox_floors" (outbox_name text) returns bigint[] stable
language plpgsql
set enable_seqscan = off set enable_bitmapscan = off
set plan_cache_mode = force_generic_plan set jit = off as $holdfast$
begin
  return coalesce((
    select floors
    from (select * from @schema@."holdfast_outbox_floor" where name = outbox_name order by version desc limit 1) as f
    where era = date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath('@schema@."holdfast_outbox_sequence_seq"'::regclass)
      and drawn <= @schema@."holdfast_outbox_drawn"()
  ), array_fill(0::bigint, array[16]));
end $holdfast$`,

  `create function @schema@."holdfast_outbox_raise_floors" (outbox_name text, is_full boolean) returns boolean
language plpgsql
set enable_seqscan = off set enable_bitmapscan = off
set plan_cache_mode = force_generic_plan set jit = off as $holdfast$
declare
  old record;
  new record;
  last_drawn bigint;
  open_writers text[];
  highest bigint;
begin
  if not pg_try_advisory_xact_lock(hashtextextended('@schema@."holdfast_outbox_floor"' || outbox_name, 0)) then
    return false;
  end if;
  select * from @schema@."holdfast_outbox_floor" where name = outbox_name order by version desc limit 1 into old;
  last_drawn := @schema@."holdfast_outbox_drawn"();
  perform set_config('synchronous_commit', 'off', true);
  if old.era is distinct from date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath('@schema@."holdfast_outbox_sequence_seq"'::regclass)
    or old.drawn > last_drawn
  then
    delete from @schema@."holdfast_outbox_floor" where name = outbox_name;
    insert into @schema@."holdfast_outbox_floor" values (
      outbox_name, coalesce(old.version + 1, 0),
      date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath('@schema@."holdfast_outbox_sequence_seq"'::regclass),
      array_fill(0::bigint, array[16]), 0, 0, '{}'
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
    where relation = '@schema@."holdfast_outbox"'::regclass and mode = 'RowExclusiveLock'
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
      select sequence - 1 from @schema@."holdfast_outbox"
      where name = outbox_name and partition_no = p
        and sequence > case when is_full then 0 else old.floors[p + 1] end
      order by sequence limit 1
    ))
    from generate_series(0, 15) as p order by p
  );
  if new is distinct from old then
    update @schema@."holdfast_outbox_floor"
    set version = version + 1, floors = new.floors, settled = new.settled, drawn = new.drawn,
      writers = new.writers
    where name = outbox_name and version = old.version;
  end if;
  return last_drawn = all(new.floors);
end $holdfast$`,

  /**
   * The queue's functions. step.ts and claim.ts in messaging/queue call them, and do the same work on SQLite.
   *
   * A function saves round trips, and keeps its cached plans even behind a pooling proxy. It can also forbid
   * table scans: these tables are usually empty, and a plan for an empty table would read every row for each
   * message of a burst.
   *
   * `queue_step` moves messages from the outbox to the queue, finds the next delayed one, detects lost commits,
   * and reads. It returns one row with the summary, followed by the messages: see `StepRequest` and `StepSummary`.
   * It reads the `queue_head` row by its last known `ctid`. While an old snapshot is open, an index lookup would
   * visit every dead version of the row.
   */
  `create function @schema@."holdfast_queue_step" (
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
) language plpgsql
set enable_seqscan = off set enable_bitmapscan = off
set plan_cache_mode = force_generic_plan set jit = off as $holdfast$
#variable_conflict use_column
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
  if outbox_name is not null then
    if is_check then
      perform @schema@."holdfast_outbox_raise_floors"(outbox_name, is_full);
    end if;
    floors := @schema@."holdfast_outbox_floors"(outbox_name);
  end if;
  if outbox_name is not null and exists (
    select from generate_series(0, 15) as p, lateral (
      select from @schema@."holdfast_outbox"
      where name = outbox_name and partition_no = p and sequence > floors[p + 1]
      order by sequence limit 1
    ) as first_row
  ) then
    if not exists (select from @schema@."holdfast_queue_head" where ctid = head_at) then
      select ctid into head_at from @schema@."holdfast_queue_head" where id = 1;
    end if;
    select ctid, next_offset, broker into head_at, first_offset, route
    from @schema@."holdfast_queue_head" where ctid = head_at for no key update skip locked;
    if not found then
      is_more := false;
      moved := null;
    elsif route is null then
      -- Whoever has changed the head may also have dropped the floors.
      if head_at is distinct from known_place::tid then
        floors := @schema@."holdfast_outbox_floors"(outbox_name);
      end if;
      with taken as (
        delete from @schema@."holdfast_outbox" where ctid = any(array(
          select place from generate_series(0, 15) as p, lateral (
            select ctid as place,
              sum(octet_length(payload)) over (order by sequence rows unbounded preceding)
                - octet_length(payload) as bytes_before
            from @schema@."holdfast_outbox"
            where name = outbox_name and partition_no = p and sequence > floors[p + 1]
            order by sequence limit 64
          ) as first_rows
          where bytes_before < 1048576
        ))
        returning sequence, published_at_ms,
          partition_no, has_random_id, topic, message_id, message_key, payload, headers
      ), logged as (
        insert into @schema@."holdfast_queue_message" (log_offset, published_at_ms, appended_at_ms, expires_at_ms,
          partition_no, has_random_id, topic, message_id, message_key, payload, headers)
        select first_offset + row_number() over (order by sequence) - 1, published_at_ms, now_ms,
          now_ms + substring(headers from '[{,] *"holdfast-retention": *"[0-9]+,([0-9]{1,18})"')::bigint,
          partition_no, has_random_id, topic, message_id, message_key, payload, headers
        from taken
        returning log_offset, partition_no, topic, octet_length(payload) as bytes
      ), added as (
        insert into @schema@."holdfast_queue_pending" (group_id, log_offset, appended_at_ms, partition_no)
        select g.id, log_offset, now_ms, partition_no % g.partitions
        from logged, lateral (
          select id, partitions from @schema@."holdfast_queue_group" where topic = logged.topic offset 0
        ) as g
        returning group_id, partition_no
      )
      select count(*), sum(bytes), array(select distinct group_id || '/' || partition_no from added)
      into moved, moved_bytes, touched
      from logged;
      is_more := moved >= 64 or moved_bytes >= 1048576;
      update @schema@."holdfast_queue_head" set next_offset = next_offset + moved
      where ctid = head_at
      returning ctid into strict head_at;
      notice := concat_ws(' ', '', first_offset, first_offset + moved, head_at, array_to_string(touched, ','));
      -- The move is atomic, and the commit of any handler that depends on it also makes it durable.
      perform set_config('synchronous_commit', 'off', true),
        pg_notify('holdfast',
          sender || case when length(notice) <= 7000 then notice else '' end);
    end if;
  end if;
  if is_search and first_offset is null then
    if not exists (select from @schema@."holdfast_queue_head" where ctid = head_at) then
      select ctid into head_at from @schema@."holdfast_queue_head" where id = 1;
    end if;
    select ctid, next_offset into head_at, first_offset
    from @schema@."holdfast_queue_head" where ctid = head_at;
  end if;
  end_offset := first_offset + coalesce(moved, 0);
  head_place := head_at;
  if is_check and outbox_name is not null then
    select min(due_at_ms) - now_ms into due_ms
    from generate_series(0, 15) as p, lateral (
      select due_at_ms from @schema@."holdfast_outbox_later"
      where partition_no = p and name = outbox_name
        and due_at_ms between coalesce(due_floor, -9223372036854775807)
          and case when due_floor is null then 9223372036854775807 else now_ms + 30000 end
      order by due_at_ms limit 1
    ) as first_due;
  end if;
  is_lost := tail_topic is not null and coalesce(
    (select appended_at_ms <> tail_at_ms from @schema@."holdfast_queue_message"
      where topic = tail_topic and log_offset = tail_offset),
    (select next_offset <= tail_offset from @schema@."holdfast_queue_head" where id = 1),
    true
  );
  if is_check then
    -- The recovery from the crash of one session keeps the start time, but resets the statistics.
    era := concat(date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath('@schema@."holdfast_queue_pending"'::regclass), ' ',
      date_part('epoch', pg_stat_get_bgwriter_stat_reset_time())::numeric);
    is_lost := is_lost or not groups <@ array(select id from @schema@."holdfast_queue_group" where id = any(groups));
  end if;
  if is_full and not is_lost then
    is_lost := exists (
      select from unnest(groups, parts, afters, helds) as s (id, part, after, held)
      where (
        select count(*) from @schema@."holdfast_queue_pending"
        where group_id = s.id and partition_no = s.part and log_offset <= s.after
      ) > s.held
    );
  end if;
  return next;
  return query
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
        select log_offset from @schema@."holdfast_queue_pending"
        where group_id = s.id and partition_no = s.part and log_offset > s.after
        order by log_offset limit s.most
      ) as p, lateral (
        select *, octet_length(payload) + coalesce(octet_length(headers), 0) as bytes
        from @schema@."holdfast_queue_message"
        where topic = s.topic and log_offset = p.log_offset
        offset 0
      ) as l
    ) as m
    where m.bytes_before < 4194304;
end $holdfast$`,

  `create function @schema@."holdfast_queue_claim" (
  of_group bigint, part integer, at_offset bigint, at_ms bigint,
  lease_scope text, lease_epoch bigint, lease_owner text, run integer
) returns integer
language plpgsql set enable_seqscan = off as $holdfast$
declare
  claimed integer;
begin
  delete from @schema@."holdfast_queue_pending"
  where group_id = of_group and partition_no = part and log_offset = at_offset and appended_at_ms = at_ms
    and exists (
      select from @schema@."holdfast_lease"
      where scope = lease_scope and name = part::text and epoch = lease_epoch and owner = lease_owner
    );
  get diagnostics claimed = row_count;
  if claimed < 1 or run <> date_part('microseconds', pg_postmaster_start_time())::integer then
    raise 'the message is finished, or belongs to another consumer now' using errcode = '55000';
  end if;
  return claimed;
end $holdfast$`,

  /**
   * Each row is looked up by itself. Without statistics, PostgreSQL before version 17 would answer
   * `log_offset = any(offsets)` by reading the whole partition.
   */
  `create function @schema@."holdfast_queue_claim_all" (
  of_group bigint, part integer, offsets bigint[], times bigint[],
  lease_scope text, lease_epoch bigint, lease_owner text, run integer
) returns integer
language plpgsql set enable_seqscan = off set plan_cache_mode = force_generic_plan
as $holdfast$
declare
  claimed integer;
begin
  delete from @schema@."holdfast_queue_pending"
  where ctid = any(array(
      select (select ctid from @schema@."holdfast_queue_pending" where group_id = of_group and partition_no = part and log_offset = at_offset and appended_at_ms = at_ms)
      from unnest(offsets, times) as wanted (at_offset, at_ms)
    ))
    and exists (
      select from @schema@."holdfast_lease"
      where scope = lease_scope and name = part::text and epoch = lease_epoch and owner = lease_owner
    );
  get diagnostics claimed = row_count;
  if claimed < cardinality(offsets) or run <> date_part('microseconds', pg_postmaster_start_time())::integer then
    raise 'the message is finished, or belongs to another consumer now' using errcode = '55000';
  end if;
  return claimed;
end $holdfast$`,

  /**
   * The decision log. `two_phase_log` stores the id of each log, which is part of the global id of every
   * prepared transaction. `two_phase` stores the decisions; its primary key allows only one decision per
   * transaction. `finished_at_ms` stays null until all participants are known to have applied the decision.
   * `xid` lets an operator find the application's rows that committed together with the decision.
   *
   * In a participant, `two_phase_receipt` has a row for each committed branch, and `two_phase_pruned` records
   * the time up to which those rows were deleted. two-phase/verify.ts explains their use.
   */
  `create table @schema@."holdfast_two_phase_log" (
  name text primary key,
  id text not null,
  verified text not null default '{}',
  pruned_before_ms bigint not null default 0
)`,

  `create table @schema@."holdfast_two_phase" (
  id text primary key,
  log text not null,
  decision text not null,
  participants text not null,
  decided_by text not null,
  begun_at_ms bigint not null,
  decided_at_ms bigint not null,
  finished_at_ms bigint,
  lost_in text,
  xid bigint,
  retention_ms bigint not null default 3600000
)`,
  `create index "holdfast_two_phase_open" on @schema@."holdfast_two_phase" (log, begun_at_ms, id)
  where finished_at_ms is null`,
  `create index "holdfast_two_phase_finished" on @schema@."holdfast_two_phase" (log, decision, begun_at_ms, id)
  where finished_at_ms is not null`,
  `create index "holdfast_two_phase_expiry" on @schema@."holdfast_two_phase" ((begun_at_ms + retention_ms))
  where decision = 'abort' and finished_at_ms is not null`,

  `create table @schema@."holdfast_two_phase_receipt" (
  log text not null,
  participant text not null,
  begun_at_ms bigint not null,
  id text not null,
  primary key (log, participant, begun_at_ms, id)
)`,

  `create table @schema@."holdfast_two_phase_pruned" (
  log text not null,
  participant text not null,
  before_ms bigint not null,
  primary key (log, participant)
)`,

  /**
   * One row per lock name. `entries` is the queue: an array of `StoredEntry` in the order of arrival. `token`
   * is at least the highest token that was granted. It must not decrease, so the row is never deleted.
   * `changed_ms` is on the store's clock.
   *
   * `listed_hour` is an hour, counted from 1970, by which all entries will have expired. The index on it lets
   * `list` find the held locks without scanning every name that was ever used. The value changes only about
   * once an hour, so most grants and releases do not have to update that index.
   */
  `create table @schema@."holdfast_lock" (
  name text primary key,
  token bigint not null,
  entries jsonb not null,
  changed_ms bigint not null,
  listed_hour bigint not null default 0
) with (fillfactor = 50)`,
  `create index "holdfast_lock_held" on @schema@."holdfast_lock" (listed_hour)`,

  /**
   * One row per counter and instance. `next_sequence` is the first unreserved number, and never decreases.
   * `server_run` identifies the server process on which the latest block was reserved. See id/store-counter.ts.
   */
  `create table @schema@."holdfast_id_counter" (
  name text not null,
  instance integer not null,
  next_sequence bigint not null,
  server_run integer,
  primary key (name, instance)
) with (fillfactor = 50)`,

  /**
   * `work`: one row per item. docs/design/jobs.md has the reasons for its design.
   * - `phase`: see `WorkPhase`. `state` is generated from it. current-state.ts accounts for state changes that
   *   happen without a write, such as a delay that has passed.
   * - `due_at_ms`: the time at which the item resumes. Null if it waits for an event.
   * - `waits`: the `Wait`s of a parked item, as JSON. `waits_for` is the type of wait that comes first in
   *   `WORK_WAITS`.
   * - `parked_at_ms`: when a runner parked the item, or null if it is not parked. `claimed_at_ms`: when a
   *   runner last loaded it. Each write of that runner checks this time.
   * - `events`: 1 if an event has woken the parked item. A signal does not wake an item that has not `begun`.
   *   In a held item, it is 1 after a cancellation. See `cancelIfPossible`.
   * - `cancel`: 1 if the item must end, because it was cancelled or has timed out. It then bypasses its limits.
   * - `epoch` and `retry_id`: see `WorkRow`. `holder` is the runner that loaded the item last.
   * - `held_epoch`: the lease epoch of the runner that has the item in memory, or is still running an attempt
   *   after the item has finished. Otherwise null.
   * - `context`: the value that the application's `context.capture` returned at the start, as JSON.
   * - `trace`: the headers of the trace in which the item was started, as JSON. Null without tracing.
   * - `input_check`: see `INPUT_CHECK`. `input_hash` is always the hash of the original input, even if a worker
   *   changes `input`.
   * - `is_erased`: 1 if the data of the item or of a descendant was erased, so that it cannot be replayed.
   * - `retention_ms`, `failure_retention_ms`: null for the default. See `RETENTION`.
   * - `kept_ms`: how long the cleanup has extended the retention, because an ancestor was still kept.
   * - `kind`: `job`, `saga`, `schedule` for the function of `hf.cron`, or `declared` for a transaction of
   *   `holdfast serve`.
   * - `work_key`: the result of the option `key` at the start. The item counts towards that key's limit even if
   *   its worker's version of the code has no such limit.
   * - `dedup_key`: the unique key or the debounce key of the start. `dedup` is `unique` (insert-starts.ts), `debounce` or
   *   `closed` (debounce.ts), or null if the key no longer deduplicates starts.
   * - `is_ready`: 1 if the item is known to be due. See claim/candidates.ts.
   * - `place`: orders the items of one `startMany`.
   * - `mismatched_at_ms`: when a runner first found that its code does not match the journal.
   * - `mismatched_by`: the runners that have found such a mismatch, and leave the item to other runners. See
   *   mismatches.ts.
   * - `interruptions`: how many graceful shutdowns in a row have aborted `interrupted_step`. Only operators
   *   read it.
   * - `urgency`: among due items, the highest value is loaded first. Items with `cancel` have values from
   *   10,000, and jobs that must run their `onFailure` have values from 20,000, so both come before all other
   *   items. Those jobs bypass rate limits, but not concurrency limits.
   * - `poll_at_ms`: the time at which a runner must load the item.
   * - `reason`: the error that caused the item to compensate, become stuck or end. See `Reason`.
   * - `cause`: the group of that error if the item needs attention: it is stuck, or has failed without a
   *   business refusal. It is null for a failed child, because the parent handles that failure.
   *
   * Columns that never change come first, because PostgreSQL omits a row's unchanged prefix from the WAL if an
   * update stays on the same page.
   *
   * Autovacuum cleans `work` early. Each claim leaves a dead index entry exactly where the next poll
   * starts to read, and only a vacuum of the indexes removes it. Most rows are ended jobs, so the default
   * threshold of 20% dead rows would come too late. With less than 5%, the vacuum would read the large indexes
   * too often.
   */
  `create table @schema@."holdfast_work" (
  incarnation bigint not null,
  started_at_ms bigint not null,
  deadline_at_ms bigint,
  parent_incarnation bigint,
  retry_id bigint,
  retention_ms bigint,
  failure_retention_ms bigint,
  kept_ms bigint not null default 0,
  priority integer not null default 0,
  place integer not null default 0,
  id text primary key,
  name text not null,
  kind text not null default 'saga',
  parent_id text,
  work_key text,
  dedup_key text,
  input_hash text,
  input text,
  context text,
  trace text,
  dedup text,
  input_check smallint not null default 0,
  is_erased smallint not null default 0,
  events smallint not null default 0,
  begun smallint not null default 0,
  is_ready smallint not null default 0,
  cancel smallint not null default 0,
  crashes integer not null default 0,
  interruptions integer not null default 0,
  interrupted_step text,
  mismatched_at_ms bigint,
  mismatched_by text,
  due_at_ms bigint,
  parked_at_ms bigint,
  claimed_at_ms bigint,
  epoch bigint not null default 0,
  holder text,
  held_epoch bigint,
  ended_at_ms bigint,
  phase text not null,
  waits_for text,
  waits text,
  output text,
  reason text,
  cause text,
  poll_at_ms bigint generated always as (case
    when phase not in ('forward', 'compensating') or held_epoch is not null then null
    when events > 0 then 0
    else due_at_ms end) stored,
  urgency integer generated always as (priority * 2 + begun + case
    when cancel = 1 then 10000
    when kind = 'job' and phase = 'compensating' then 20000
    else 0 end) stored,
  state text generated always as (case
    when phase <> 'forward' then phase
    when held_epoch is not null then 'running'
    when events > 0 then 'queued'
    when waits_for = 'retry' then 'retrying'
    when waits_for is not null then 'waiting'
    when begun = 0 and due_at_ms > started_at_ms then 'scheduled'
    else 'queued' end) stored
) with (autovacuum_vacuum_scale_factor = 0.05, vacuum_index_cleanup = on)`,

  /**
   * The indexes of `work`. work/rows/conditions.ts explains their conditions. A job that is started without
   * options appears only in the primary key and in these:
   * - `work_poll`: the poll finds the earliest due time of a kind.
   * - `work_urgency`: the claim finds the first due items of each priority.
   * - `work_state`: lists and counts. Crash recovery and concurrency limits also find the running items there.
   * - `work_ended`, `work_expiry`: metrics find the recently finished items, and the cleanup the expired ones.
   *
   * The others contain only the rows that use a feature:
   * - `work_ready`, `work_unready`: the claim, if the first due items belong to a key at its limit.
   * - `work_deadline`: items that time out while they wait for a concurrency or rate limit.
   * - `work_timed`: the `scheduled` and `waiting` items that have become due.
   * - `work_held`: items that a worker still holds, although they are compensating or finished.
   * - `work_key`, `work_dedup_key`: lists and search by key.
   * - `work_dedup`: the start allows one unfinished item per key.
   * - `work_parked`, `work_mismatched`: a starting worker wakes the items that were parked under a wrong clock,
   *   or that wait for matching code.
   * - `work_cause`, `work_interrupted`: the operator's warnings.
   */
  `create index "holdfast_work_poll" on @schema@."holdfast_work" (name, poll_at_ms)
  where poll_at_ms is not null and urgency >= 0`,
  `create index "holdfast_work_urgency" on @schema@."holdfast_work" (name, urgency, poll_at_ms, place)
  where poll_at_ms is not null and priority >= 0`,
  `create index "holdfast_work_ready" on @schema@."holdfast_work" (name, urgency, work_key, poll_at_ms, place)
  where poll_at_ms is not null and work_key is not null and is_ready = 1`,
  `create index "holdfast_work_unready" on @schema@."holdfast_work" (name, poll_at_ms)
  where poll_at_ms is not null and work_key is not null and is_ready = 0`,
  `create index "holdfast_work_deadline" on @schema@."holdfast_work" (name, deadline_at_ms)
  where deadline_at_ms is not null and poll_at_ms is not null and urgency < 10000 and (begun = 1 or coalesce(dedup, 'unique') = 'unique')`,
  `create index "holdfast_work_state" on @schema@."holdfast_work" (state, name, started_at_ms, id)
  where state is not null`,
  `create index "holdfast_work_timed" on @schema@."holdfast_work" (state, name, poll_at_ms)
  where state in ('scheduled', 'waiting')`,
  `create index "holdfast_work_held" on @schema@."holdfast_work" (name)
  where held_epoch is not null and phase <> 'forward'`,
  `create index "holdfast_work_key" on @schema@."holdfast_work" (work_key, started_at_ms, id)
  where work_key > ''`,
  `create index "holdfast_work_dedup_key" on @schema@."holdfast_work" (dedup_key, started_at_ms, id)
  where dedup_key > ''`,
  `create index "holdfast_work_parked" on @schema@."holdfast_work" (parked_at_ms)
  where parked_at_ms is not null`,
  `create index "holdfast_work_mismatched" on @schema@."holdfast_work" (name)
  where mismatched_at_ms is not null`,
  `create index "holdfast_work_interrupted" on @schema@."holdfast_work" (name)
  where interruptions >= 3`,
  `create index "holdfast_work_cause" on @schema@."holdfast_work" (name, cause, started_at_ms, id)
  where cause is not null`,
  `create index "holdfast_work_ended" on @schema@."holdfast_work" (ended_at_ms)
  where ended_at_ms is not null`,
  `create index "holdfast_work_expiry" on @schema@."holdfast_work" ((ended_at_ms + (case
  when cause is not null and failure_retention_ms is not null then failure_retention_ms
  when cause is not null and retention_ms > 2592000000 then retention_ms
  when cause is not null then 2592000000
  when retention_ms is not null then retention_ms
  when kind = 'job' and phase = 'completed' then 86400000
  else 2592000000 end) + kept_ms))
  where ended_at_ms + (case
  when cause is not null and failure_retention_ms is not null then failure_retention_ms
  when cause is not null and retention_ms > 2592000000 then retention_ms
  when cause is not null then 2592000000
  when retention_ms is not null then retention_ms
  when kind = 'job' and phase = 'completed' then 86400000
  else 2592000000 end) + kept_ms is not null`,
  `create unique index "holdfast_work_dedup" on @schema@."holdfast_work" (name, dedup_key, (case when dedup = 'unique' then 0 when dedup = 'debounce' and begun = 0 then 1 end))
  where dedup is not null and ended_at_ms is null`,

  /**
   * `work_call`: one row per call of a saga's code, and per transaction or retried call of a job (see
   * `CallRow`). `lacks_handler` is 1 if the call failed because the called service has no handler for it yet.
   */
  `create table @schema@."holdfast_work_call" (
  incarnation bigint not null,
  began_at_ms bigint not null,
  begin_order integer not null,
  ids_drawn integer not null,
  made_after integer not null default 0,
  position text not null,
  kind text not null,
  step text not null,
  caller text,
  input_hash text,
  attempts integer not null,
  failures integer not null,
  delivery_order integer not null default 0,
  stage smallint not null,
  lacks_handler smallint not null default 0,
  outcome text,
  result text,
  error text,
  failure text,
  failed_attempts text,
  due_at_ms bigint,
  settled_at_ms bigint,
  finished_at_ms bigint,
  primary key (incarnation, position)
) with (fillfactor = 50)`,

  /**
   * `work_signal`: the events sent to items. `unread_in` contains the name of the item's kind until a runner
   * has read the event. `refusal` shows operators why `s.receive` skipped the signal.
   *
   * `number` orders the rows. It is the time in microseconds, because a sequence would restart if the database
   * were moved with logical replication.
   */
  `create table @schema@."holdfast_work_signal" (
  number bigint not null default (date_part('epoch', clock_timestamp()) * 1000000)::bigint,
  work_id text not null,
  incarnation bigint not null,
  unread_in text,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms bigint not null,
  refusal text,
  primary key (incarnation, name, id)
)`,
  `create index "holdfast_work_signal_order" on @schema@."holdfast_work_signal" (incarnation, number)`,
  `create index "holdfast_work_signal_unread" on @schema@."holdfast_work_signal" (unread_in, number)
  where unread_in is not null`,

  /** `work_schedule`: the current expression of each schedule, and its latest run. See schedule-rows.ts. */
  `create table @schema@."holdfast_work_schedule" (
  name text primary key,
  last_tick_ms bigint not null,
  cron text not null,
  timezone text not null,
  work_name text not null default '',
  runners text not null default '[]',
  run_id text,
  requested_at_ms bigint,
  next_at_ms bigint,
  paused_by text,
  is_declared smallint not null default 1,
  input_check smallint not null default 0,
  work_key text,
  input text,
  context text
)`,
  `create index "holdfast_work_schedule_next" on @schema@."holdfast_work_schedule" (work_name, next_at_ms)
  where next_at_ms is not null and paused_by is null`,
  `create index "holdfast_work_schedule_kind" on @schema@."holdfast_work_schedule" (work_name, name)`,
  `create index "holdfast_work_schedule_declared" on @schema@."holdfast_work_schedule" (name) where is_declared = 1`,
  `create index "holdfast_work_schedule_tick" on @schema@."holdfast_work_schedule" (last_tick_ms)`,

  /**
   * `work_runner`: the kinds of work that each runner executes, with their `kind` as in `work`, and their
   * `limits` as JSON. A row with an empty owner records that some runner has registered the kind in the past.
   */
  `create table @schema@."holdfast_work_runner" (
  name text not null,
  owner text not null,
  kind text not null,
  limits text not null default '{}',
  primary key (name, owner)
)`,
  `create index "holdfast_work_runner_owner" on @schema@."holdfast_work_runner" (owner)`,

  /** `work_rate_window`: the current window of each kind with a `rate`, and of each key with a `ratePerKey`. */
  `create table @schema@."holdfast_work_rate_window" (
  rate_key text primary key,
  window_at_ms bigint not null,
  window_ms bigint not null,
  used integer not null
)`,
  `create index "holdfast_work_rate_window_expiry"
  on @schema@."holdfast_work_rate_window" ((window_at_ms + window_ms))`,

  /** Stops the COMMIT that follows it, with one of the SQLSTATEs of `REFUSED_CALL`. */
  `create function @schema@."holdfast_work_assert" (held bigint, written bigint) returns integer
language plpgsql as $holdfast$
begin
  if held = 0 then
    raise 'the work belongs to another runner now' using errcode = '55H01';
  end if;
  if written = 0 then
    raise 'another attempt has finished the step' using errcode = '55H02';
  end if;
  return 1;
end $holdfast$`,

  /**
   * The quota claim calls this function. It takes the advisory lock of a kind's limits,
   * and returns the key of each held item of that kind. It is a function because, unlike the calling statement,
   * a function gets a new snapshot after its wait for the lock.
   *
   * In these cases it returns null, and the kind is left to the claim in work/claim/claim.ts:
   * - The isolation level prevents a new snapshot.
   * - The `lock_timeout` has passed. The journal's writes in the same statement must commit even if a frozen
   *   runner has the lock.
   * - An item of `seen_held`, which the calling statement sees as held, has been released or parked since. With
   *   its old snapshot, that statement would skip the item and claim a later item with the same key, out of
   *   order.
   */
  `create function @schema@."holdfast_work_lock_limits" (work_name text, lock_id bigint, seen_held text[])
returns text[] language plpgsql as $holdfast$
declare
  keys text[];
begin
  if current_setting('transaction_isolation') <> 'read committed' then
    return null;
  end if;
  begin
    perform pg_advisory_xact_lock(lock_id);
  exception when lock_not_available then
    return null;
  end;
  keys := array(
    select coalesce(work_key, '') from @schema@."holdfast_work" where state = 'running' and name = work_name
    union all select coalesce(work_key, '') from @schema@."holdfast_work" where held_epoch is not null and phase <> 'forward' and name = work_name
  );
  if (select count(poll_at_ms) > 0 from @schema@."holdfast_work" where id = any(seen_held)) then
    return null;
  end if;
  return keys;
end $holdfast$`,

  /**
   * `work_request`: one row per start that SQL or Python has requested, until a worker carries it out. See
   * start-requests.ts. The Python package inserts these rows itself.
   * - `request_id`: random. It becomes the item's id if the caller has given no `id`.
   * - `number`: orders the requests of one name.
   * - `input`: plain JSON, which no schema has checked.
   * - `trace`: the headers of the caller's trace, as JSON.
   *
   * The constraints reject requests that would be invalid for any job or saga. Their names say what is wrong,
   * because the caller sees them in the database's error. The function `start` sends no NOTIFY, which would
   * serialize commits and forbid two-phase commit.
   */
  `create table @schema@."holdfast_work_request" (
  number bigint not null default (date_part('epoch', clock_timestamp()) * 1000000)::bigint,
  request_id text not null primary key,
  requested_at_ms bigint not null default ((date_part('epoch', clock_timestamp()) * 1000)::bigint),
  name text not null constraint name_has_1_to_150_characters check (length(name) between 1 and 150),
  id text constraint id_has_1_to_380_characters
    check (length(id) between 1 and 380),
  input text constraint input_has_at_most_1_mib check (octet_length(input) <= 1048576),
  trace text,
  priority integer constraint priority_is_0_to_1000 check (priority between 0 and 1000),
  delay_ms bigint constraint delay_is_at_most_10_years check (delay_ms <= 315576000000),
  total_timeout_ms bigint constraint total_timeout_is_1_ms_to_10_years
    check (total_timeout_ms between 1 and 315576000000)
)`,
  `create index "holdfast_work_request_order" on @schema@."holdfast_work_request" (name, number)`,
  `create index "holdfast_work_request_id" on @schema@."holdfast_work_request" ((coalesce(id, request_id)))`,

  /**
   * The public function. `timeout_ms` is not a valid option. It is listed so that the
   * function can tell the caller to use `total_timeout_ms`. Without it, PostgreSQL would only say that there is
   * no such function.
   */
  `create function @schema@."holdfast_start" (
  name text,
  input jsonb,
  id text default null,
  delay_ms bigint default null,
  priority integer default null,
  total_timeout_ms bigint default null,
  due_at timestamptz default null,
  timeout_ms bigint default null
) returns text
language plpgsql as $holdfast$
declare
  random_id text := gen_random_uuid();
  now_ms bigint := (date_part('epoch', clock_timestamp()) * 1000)::bigint;
begin
  if timeout_ms is not null then
    raise 'a start has no timeout_ms; pass total_timeout_ms' using errcode = 'invalid_parameter_value';
  end if;
  if due_at is not null and delay_ms is not null then
    raise 'pass either delay_ms or due_at' using errcode = 'invalid_parameter_value';
  end if;
  delay_ms := coalesce(delay_ms, ceil(date_part('epoch', due_at) * 1000)::bigint - now_ms);
  insert into @schema@."holdfast_work_request"
    (request_id, requested_at_ms, name, id, input, priority, delay_ms, total_timeout_ms)
  values (random_id, now_ms, name, id, input::text, priority, delay_ms, total_timeout_ms);
  return coalesce(id, random_id);
end $holdfast$`,

  /**
   * The overloads accept the input as `json` or as `text`. A string literal, a parameter and null have
   * no type, and PostgreSQL passes them to the overload for `text`.
   */
  `create function @schema@."holdfast_start" (
  name text,
  input json,
  id text default null,
  delay_ms bigint default null,
  priority integer default null,
  total_timeout_ms bigint default null,
  due_at timestamptz default null,
  timeout_ms bigint default null
) returns text language sql
as $holdfast$
select @schema@."holdfast_start"(
  name, input::jsonb, id, delay_ms, priority, total_timeout_ms, due_at, timeout_ms
) $holdfast$`,

  `create function @schema@."holdfast_start" (
  name text,
  input text default null,
  id text default null,
  delay_ms bigint default null,
  priority integer default null,
  total_timeout_ms bigint default null,
  due_at timestamptz default null,
  timeout_ms bigint default null
) returns text language sql
as $holdfast$
select @schema@."holdfast_start"(
  name, input::jsonb, id, delay_ms, priority, total_timeout_ms, due_at, timeout_ms
) $holdfast$`,

  /**
   * The tables of a replica. All times are on this store's clock.
   *
   * `replica_record` has one row per record. A deleted record has `dead` = 1 until its row is pruned.
   * - `record_key`: sorted by code points on every database, so that a prefix is a range of the primary key
   * - `vector`, `siblings`: the context and the current versions
   * - `key_hash`, `digest`: the hashes that exchanges compare (see `digestOf`)
   * - `retention_ms`: for a deleted record, the value of the replica's `max_age_ms` when it was deleted
   */
  `create table @schema@."holdfast_replica_record" (
  collection text not null,
  record_key text collate "C" not null,
  vector text not null,
  siblings text not null,
  dead integer not null,
  key_hash bigint not null,
  digest bigint not null,
  changed_at_ms bigint not null,
  retention_ms bigint not null default 0,
  primary key (collection, record_key)
)`,
  `create index "holdfast_replica_record_hash" on @schema@."holdfast_replica_record" (key_hash, digest)`,
  `create index "holdfast_replica_record_changed" on @schema@."holdfast_replica_record" (changed_at_ms)`,
  `create index "holdfast_replica_record_dead" on @schema@."holdfast_replica_record" ((changed_at_ms + retention_ms))
  where dead = 1`,

  /**
   * `replica_member` has one row per member.
   * - `settings`, `uses_broker`, `max_age_ms`: only in this store's own row (see `storeSettings`)
   * - `count_floor`: the member's highest count in any record that this store has pruned
   * - `heard_at_ms`: the last contact with the member. In this store's own row, its first start
   * - `pulled_at_ms`: this store has every write that the member had at this time
   * - `has_ours_at_ms`: the member has every write that this store had at this time
   * - `has_all_at_ms`: the member has every write that any member had at this time
   */
  `create table @schema@."holdfast_replica_member" (
  replica text primary key,
  is_self integer not null default 0,
  settings text,
  uses_broker integer,
  max_age_ms bigint,
  count_floor bigint not null default 0,
  heard_at_ms bigint,
  pulled_at_ms bigint,
  has_ours_at_ms bigint,
  has_all_at_ms bigint
)`,
  `create unique index "holdfast_replica_member_self" on @schema@."holdfast_replica_member" (is_self)
  where is_self = 1`,

  /** `replica_conflict` is the conflict log. The same conflict always gets the same `id`, so it is stored once. */
  `create table @schema@."holdfast_replica_conflict" (
  id text primary key,
  collection text not null,
  record_key text not null,
  policy text not null,
  sides text not null,
  decision text not null,
  at_ms bigint not null,
  retention_ms bigint not null default 2592000000
)`,
  `create index "holdfast_replica_conflict_at" on @schema@."holdfast_replica_conflict" (at_ms, id)`,
  `create index "holdfast_replica_conflict_of" on @schema@."holdfast_replica_conflict" (collection, at_ms, id)`,
  `create index "holdfast_replica_conflict_key" on @schema@."holdfast_replica_conflict" (record_key, at_ms, id)`,
  `create index "holdfast_replica_conflict_expiry" on @schema@."holdfast_replica_conflict" ((at_ms + retention_ms))`,

  /** `replica_ack` holds the members' acknowledgements of writes with `confirm: true`. */
  `create table @schema@."holdfast_replica_ack" (
  change_id text not null,
  replica text not null,
  at_ms bigint not null,
  primary key (change_id, replica)
)`,
  `create index "holdfast_replica_ack_at" on @schema@."holdfast_replica_ack" (at_ms)`,

  /**
   * `replica_sum` has the number of records and the checksum of each stored bucket. `replica_change` has the
   * deltas that have not been added to them yet. Its `leaf` column is the record's three-digit bucket. See
   * stored-sums.ts.
   */
  `create table @schema@."holdfast_replica_sum" (
  bucket integer primary key,
  records bigint not null,
  digests bigint not null
) with (fillfactor = 50)`,

  `create table @schema@."holdfast_replica_change" (
  leaf integer not null,
  records integer not null,
  digest bigint not null
)`,

  /**
   * With logical replication of all tables, PostgreSQL rejects a DELETE on a table that has no replica
   * identity.
   */
  `alter table @schema@."holdfast_replica_change" replica identity full`,

  `create function @schema@."holdfast_replica_count" () returns trigger language plpgsql as $holdfast$
begin
  if tg_op = 'TRUNCATE' then delete from @schema@."holdfast_replica_sum"; end if;
  if tg_op in ('UPDATE', 'DELETE') then insert into @schema@."holdfast_replica_change"
    values (old.key_hash >> 36, -1, -(old.digest & 1099511627775)); end if;
  if tg_op in ('UPDATE', 'INSERT') then insert into @schema@."holdfast_replica_change"
    values (new.key_hash >> 36, 1, (new.digest & 1099511627775)); end if;
  return null;
end $holdfast$`,
  `create trigger holdfast_count after insert or update or delete on @schema@."holdfast_replica_record"
  for each row execute function @schema@."holdfast_replica_count"()`,
  `create trigger holdfast_count_all after truncate on @schema@."holdfast_replica_record" execute function @schema@."holdfast_replica_count"()`,

  /**
   * The audit log, with one row per operator action (see src/admin/actions/audit.ts).
   *
   * `history` has one row of statistics per minute and kind of work (src/admin/history.ts). `longest_wait` is
   * the lag in milliseconds. `counted_by` is set by the process that counts the `backlog` of that minute
   * (src/admin/backlog.ts).
   */
  `create table @schema@."holdfast_audit" (
  id text primary key,
  at_ms bigint not null,
  actor text not null,
  action_name text not null,
  target text not null,
  state text not null,
  totals text not null,
  results text not null,
  progress text,
  selection text,
  sent text
)`,
  `create index "holdfast_audit_state" on @schema@."holdfast_audit" (state, at_ms, id)`,

  `create table @schema@."holdfast_history" (
  at_ms bigint not null,
  scope text not null,
  handled bigint not null,
  retried bigint not null,
  failed bigint not null,
  longest_wait bigint not null,
  backlog bigint,
  counted_by text,
  primary key (scope, at_ms)
)`,
  `create index "holdfast_history_expiry" on @schema@."holdfast_history" (at_ms)`,

  /**
   * Records where data lives. The table holds the assignments that the stores of `holdfast/shards` have agreed on
   * (src/shards/directory.ts), which only `remove` changes. It also holds the target of an import (seal-file.ts).
   */
  `create table @schema@."holdfast_placement" (subject text primary key, value text not null)`,
]
