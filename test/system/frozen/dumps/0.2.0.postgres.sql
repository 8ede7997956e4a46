SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA holdfast;
CREATE FUNCTION holdfast.holdfast_outbox_catch_up() RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
declare
  highest bigint;
begin
  perform pg_advisory_xact_lock(hashtextextended('"holdfast"."holdfast_outbox_checked"', 0));
  with recursive ends as (
    (select name, partition_no, sequence from "holdfast"."holdfast_outbox"
      where true
      order by name desc, partition_no desc, sequence desc limit 1)
    union all
    select earlier.* from ends, lateral (
      select name, partition_no, sequence from "holdfast"."holdfast_outbox"
      where (name, partition_no) < (ends.name, ends.partition_no)
      order by name desc, partition_no desc, sequence desc limit 1
    ) as earlier
  )
  select max(sequence) into highest from (
    select sequence from ends
    union all
    select (select max(sequence) from "holdfast"."holdfast_outbox_parked" where partition_no = p)
    from generate_series(0, 15) as p
  ) as stored;
  perform setval('"holdfast"."holdfast_outbox_sequence_seq"', highest)
  from "holdfast"."holdfast_outbox_sequence_seq" where last_value + is_called::integer <= highest;
  select max(id) into highest from "holdfast"."holdfast_outbox_later";
  perform setval('"holdfast"."holdfast_outbox_later_id_seq"', highest)
  from "holdfast"."holdfast_outbox_later_id_seq" where last_value + is_called::integer <= highest;
  perform setval('"holdfast"."holdfast_outbox_checked"', (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
      + pg_relation_filenode('"holdfast"."holdfast_outbox"')::bigint);
  -- This rollback releases the lock before the caller's transaction ends. Sequences keep their values.
  raise sqlstate '55H03';
exception when sqlstate '55H03' then null;
end $$;
CREATE FUNCTION holdfast.holdfast_outbox_drawn() RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    AS $$
begin
  return coalesce(pg_catalog.pg_sequence_last_value('"holdfast"."holdfast_outbox_sequence_seq"'), 0);
end $$;
CREATE FUNCTION holdfast.holdfast_outbox_floors(outbox_name text) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
begin
  return coalesce((
    select floors
    from (select * from "holdfast"."holdfast_outbox_floor" where name = outbox_name order by version desc limit 1) as f
    where era = date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath('"holdfast"."holdfast_outbox_sequence_seq"'::regclass)
      and drawn <= "holdfast"."holdfast_outbox_drawn"()
  ), array_fill(0::bigint, array[16]));
end $$;
CREATE FUNCTION holdfast.holdfast_outbox_next(is_later boolean) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  if pg_sequence_last_value('"holdfast"."holdfast_outbox_checked"')
    is distinct from (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
      + pg_relation_filenode('"holdfast"."holdfast_outbox"')::bigint
  then
    perform "holdfast"."holdfast_outbox_catch_up"();
  end if;
  return case
    when is_later then nextval('"holdfast"."holdfast_outbox_later_id_seq"')
    else nextval('"holdfast"."holdfast_outbox_sequence_seq"')
  end;
end $$;
CREATE FUNCTION holdfast.holdfast_outbox_raise_floors(outbox_name text, is_full boolean) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
declare
  old record;
  new record;
  last_drawn bigint;
  open_writers text[];
  highest bigint;
begin
  if not pg_try_advisory_xact_lock(hashtextextended('"holdfast"."holdfast_outbox_floor"' || outbox_name, 0)) then
    return false;
  end if;
  select * from "holdfast"."holdfast_outbox_floor" where name = outbox_name order by version desc limit 1 into old;
  last_drawn := "holdfast"."holdfast_outbox_drawn"();
  perform set_config('synchronous_commit', 'off', true);
  if old.era is distinct from date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath('"holdfast"."holdfast_outbox_sequence_seq"'::regclass)
    or old.drawn > last_drawn
  then
    delete from "holdfast"."holdfast_outbox_floor" where name = outbox_name;
    insert into "holdfast"."holdfast_outbox_floor" values (
      outbox_name, coalesce(old.version + 1, 0),
      date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath('"holdfast"."holdfast_outbox_sequence_seq"'::regclass),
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
    where relation = '"holdfast"."holdfast_outbox"'::regclass and mode = 'RowExclusiveLock'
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
      select sequence - 1 from "holdfast"."holdfast_outbox"
      where name = outbox_name and partition_no = p
        and sequence > case when is_full then 0 else old.floors[p + 1] end
      order by sequence limit 1
    ))
    from generate_series(0, 15) as p order by p
  );
  if new is distinct from old then
    update "holdfast"."holdfast_outbox_floor"
    set version = version + 1, floors = new.floors, settled = new.settled, drawn = new.drawn,
      writers = new.writers
    where name = outbox_name and version = old.version;
  end if;
  return last_drawn = all(new.floors);
end $$;
CREATE FUNCTION holdfast.holdfast_outbox_renumber() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
begin
  if current_setting('holdfast.is_renumbering', true) = 'on' or exists (
    select from "holdfast"."holdfast_outbox"
    where name = new.name and partition_no = new.partition_no and sequence > new.sequence
  ) or exists (
    select from "holdfast"."holdfast_outbox_parked"
    where partition_no = new.partition_no and sequence > new.sequence
  ) then
    perform set_config('holdfast.is_renumbering', 'on', true);
    update "holdfast"."holdfast_outbox"
    set sequence = default, published_at_ms = default
    where name = new.name and partition_no = new.partition_no and sequence = new.sequence;
  end if;
  return null;
end $$;
CREATE FUNCTION holdfast.holdfast_queue_claim(of_group bigint, part integer, at_offset bigint, at_ms bigint, lease_scope text, lease_epoch bigint, lease_owner text, run integer) RETURNS integer
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
declare
  claimed integer;
begin
  delete from "holdfast"."holdfast_queue_pending"
  where group_id = of_group and partition_no = part and log_offset = at_offset and appended_at_ms = at_ms
    and exists (
      select from "holdfast"."holdfast_lease"
      where scope = lease_scope and name = part::text and epoch = lease_epoch and owner = lease_owner
    );
  get diagnostics claimed = row_count;
  if claimed < 1 or run <> date_part('microseconds', pg_postmaster_start_time())::integer then
    raise 'the message is finished, or belongs to another consumer now' using errcode = '55000';
  end if;
  return claimed;
end $$;
CREATE FUNCTION holdfast.holdfast_queue_claim_all(of_group bigint, part integer, offsets bigint[], times bigint[], lease_scope text, lease_epoch bigint, lease_owner text, run integer) RETURNS integer
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
declare
  claimed integer;
begin
  delete from "holdfast"."holdfast_queue_pending"
  where ctid = any(array(
      select (select ctid from "holdfast"."holdfast_queue_pending" where group_id = of_group and partition_no = part and log_offset = at_offset and appended_at_ms = at_ms)
      from unnest(offsets, times) as wanted (at_offset, at_ms)
    ))
    and exists (
      select from "holdfast"."holdfast_lease"
      where scope = lease_scope and name = part::text and epoch = lease_epoch and owner = lease_owner
    );
  get diagnostics claimed = row_count;
  if claimed < cardinality(offsets) or run <> date_part('microseconds', pg_postmaster_start_time())::integer then
    raise 'the message is finished, or belongs to another consumer now' using errcode = '55000';
  end if;
  return claimed;
end $$;
CREATE FUNCTION holdfast.holdfast_queue_step(outbox_name text, sender text, now_ms bigint, due_floor bigint, is_search boolean, is_check boolean, is_full boolean, known_offset bigint, known_place text, tail_topic text, tail_offset bigint, tail_at_ms bigint, groups bigint[], parts integer[], topics text[], afters bigint[], limits integer[], helds integer[], wanted boolean[]) RETURNS TABLE(subscription integer, moved integer, is_more boolean, is_lost boolean, due_ms bigint, route text, era text, end_offset bigint, head_place text, log_offset bigint, appended_at_ms bigint, published_at_ms bigint, has_random_id smallint, message_id text, message_key text, payload text, headers text, bytes integer)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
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
      perform "holdfast"."holdfast_outbox_raise_floors"(outbox_name, is_full);
    end if;
    floors := "holdfast"."holdfast_outbox_floors"(outbox_name);
  end if;
  if outbox_name is not null and exists (
    select from generate_series(0, 15) as p, lateral (
      select from "holdfast"."holdfast_outbox"
      where name = outbox_name and partition_no = p and sequence > floors[p + 1]
      order by sequence limit 1
    ) as first_row
  ) then
    if not exists (select from "holdfast"."holdfast_queue_head" where ctid = head_at) then
      select ctid into head_at from "holdfast"."holdfast_queue_head" where id = 1;
    end if;
    select ctid, next_offset, broker into head_at, first_offset, route
    from "holdfast"."holdfast_queue_head" where ctid = head_at for no key update skip locked;
    if not found then
      is_more := false;
      moved := null;
    elsif route is null then
      -- Whoever has changed the head may also have dropped the floors.
      if head_at is distinct from known_place::tid then
        floors := "holdfast"."holdfast_outbox_floors"(outbox_name);
      end if;
      with taken as (
        delete from "holdfast"."holdfast_outbox" where ctid = any(array(
          select place from generate_series(0, 15) as p, lateral (
            select ctid as place,
              sum(octet_length(payload)) over (order by sequence rows unbounded preceding)
                - octet_length(payload) as bytes_before
            from "holdfast"."holdfast_outbox"
            where name = outbox_name and partition_no = p and sequence > floors[p + 1]
            order by sequence limit 64
          ) as first_rows
          where bytes_before < 1048576
        ))
        returning sequence, published_at_ms,
          partition_no, has_random_id, topic, message_id, message_key, payload, headers
      ), logged as (
        insert into "holdfast"."holdfast_queue_message" (log_offset, published_at_ms, appended_at_ms, expires_at_ms,
          partition_no, has_random_id, topic, message_id, message_key, payload, headers)
        select first_offset + row_number() over (order by sequence) - 1, published_at_ms, now_ms,
          now_ms + substring(headers from '[{,] *"holdfast-retention": *"[0-9]+,([0-9]{1,18})"')::bigint,
          partition_no, has_random_id, topic, message_id, message_key, payload, headers
        from taken
        returning log_offset, partition_no, topic, octet_length(payload) as bytes
      ), added as (
        insert into "holdfast"."holdfast_queue_pending" (group_id, log_offset, appended_at_ms, partition_no)
        select g.id, log_offset, now_ms, partition_no % g.partitions
        from logged, lateral (
          select id, partitions from "holdfast"."holdfast_queue_group" where topic = logged.topic offset 0
        ) as g
        returning group_id, partition_no
      )
      select count(*), sum(bytes), array(select distinct group_id || '/' || partition_no from added)
      into moved, moved_bytes, touched
      from logged;
      is_more := moved >= 64 or moved_bytes >= 1048576;
      update "holdfast"."holdfast_queue_head" set next_offset = next_offset + moved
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
    if not exists (select from "holdfast"."holdfast_queue_head" where ctid = head_at) then
      select ctid into head_at from "holdfast"."holdfast_queue_head" where id = 1;
    end if;
    select ctid, next_offset into head_at, first_offset
    from "holdfast"."holdfast_queue_head" where ctid = head_at;
  end if;
  end_offset := first_offset + coalesce(moved, 0);
  head_place := head_at;
  if is_check and outbox_name is not null then
    select min(due_at_ms) - now_ms into due_ms
    from generate_series(0, 15) as p, lateral (
      select due_at_ms from "holdfast"."holdfast_outbox_later"
      where partition_no = p and name = outbox_name
        and due_at_ms between coalesce(due_floor, -9223372036854775807)
          and case when due_floor is null then 9223372036854775807 else now_ms + 30000 end
      order by due_at_ms limit 1
    ) as first_due;
  end if;
  is_lost := tail_topic is not null and coalesce(
    (select appended_at_ms <> tail_at_ms from "holdfast"."holdfast_queue_message"
      where topic = tail_topic and log_offset = tail_offset),
    (select next_offset <= tail_offset from "holdfast"."holdfast_queue_head" where id = 1),
    true
  );
  if is_check then
    -- The recovery from the crash of one session keeps the start time, but resets the statistics.
    era := concat(date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath('"holdfast"."holdfast_queue_pending"'::regclass), ' ',
      date_part('epoch', pg_stat_get_bgwriter_stat_reset_time())::numeric);
    is_lost := is_lost or not groups <@ array(select id from "holdfast"."holdfast_queue_group" where id = any(groups));
  end if;
  if is_full and not is_lost then
    is_lost := exists (
      select from unnest(groups, parts, afters, helds) as s (id, part, after, held)
      where (
        select count(*) from "holdfast"."holdfast_queue_pending"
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
        select log_offset from "holdfast"."holdfast_queue_pending"
        where group_id = s.id and partition_no = s.part and log_offset > s.after
        order by log_offset limit s.most
      ) as p, lateral (
        select *, octet_length(payload) + coalesce(octet_length(headers), 0) as bytes
        from "holdfast"."holdfast_queue_message"
        where topic = s.topic and log_offset = p.log_offset
        offset 0
      ) as l
    ) as m
    where m.bytes_before < 4194304;
end $$;
CREATE FUNCTION holdfast.holdfast_replica_count() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  if tg_op = 'TRUNCATE' then delete from "holdfast"."holdfast_replica_sum"; end if;
  if tg_op in ('UPDATE', 'DELETE') then insert into "holdfast"."holdfast_replica_change"
    values (old.key_hash >> 36, -1, -(old.digest & 1099511627775)); end if;
  if tg_op in ('UPDATE', 'INSERT') then insert into "holdfast"."holdfast_replica_change"
    values (new.key_hash >> 36, 1, (new.digest & 1099511627775)); end if;
  return null;
end $$;
CREATE FUNCTION holdfast.holdfast_start(name text, input json, id text DEFAULT NULL::text, delay_ms bigint DEFAULT NULL::bigint, priority integer DEFAULT NULL::integer, total_timeout_ms bigint DEFAULT NULL::bigint, due_at timestamp with time zone DEFAULT NULL::timestamp with time zone, timeout_ms bigint DEFAULT NULL::bigint) RETURNS text
    LANGUAGE sql
    AS $$
select "holdfast"."holdfast_start"(
  name, input::jsonb, id, delay_ms, priority, total_timeout_ms, due_at, timeout_ms
) $$;
CREATE FUNCTION holdfast.holdfast_start(name text, input jsonb, id text DEFAULT NULL::text, delay_ms bigint DEFAULT NULL::bigint, priority integer DEFAULT NULL::integer, total_timeout_ms bigint DEFAULT NULL::bigint, due_at timestamp with time zone DEFAULT NULL::timestamp with time zone, timeout_ms bigint DEFAULT NULL::bigint) RETURNS text
    LANGUAGE plpgsql
    AS $$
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
  insert into "holdfast"."holdfast_work_request"
    (request_id, requested_at_ms, name, id, input, priority, delay_ms, total_timeout_ms)
  values (random_id, now_ms, name, id, input::text, priority, delay_ms, total_timeout_ms);
  return coalesce(id, random_id);
end $$;
CREATE FUNCTION holdfast.holdfast_start(name text, input text DEFAULT NULL::text, id text DEFAULT NULL::text, delay_ms bigint DEFAULT NULL::bigint, priority integer DEFAULT NULL::integer, total_timeout_ms bigint DEFAULT NULL::bigint, due_at timestamp with time zone DEFAULT NULL::timestamp with time zone, timeout_ms bigint DEFAULT NULL::bigint) RETURNS text
    LANGUAGE sql
    AS $$
select "holdfast"."holdfast_start"(
  name, input::jsonb, id, delay_ms, priority, total_timeout_ms, due_at, timeout_ms
) $$;
CREATE FUNCTION holdfast.holdfast_work_assert(held bigint, written bigint) RETURNS integer
    LANGUAGE plpgsql
    AS $$
begin
  if held = 0 then
    raise 'the work belongs to another runner now' using errcode = '55H01';
  end if;
  if written = 0 then
    raise 'another attempt has finished the step' using errcode = '55H02';
  end if;
  return 1;
end $$;
CREATE FUNCTION holdfast.holdfast_work_lock_limits(work_name text, lock_id bigint, seen_held text[]) RETURNS text[]
    LANGUAGE plpgsql
    AS $$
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
    select coalesce(work_key, '') from "holdfast"."holdfast_work" where state = 'running' and name = work_name
    union all select coalesce(work_key, '') from "holdfast"."holdfast_work" where held_epoch is not null and phase <> 'forward' and name = work_name
  );
  if (select count(poll_at_ms) > 0 from "holdfast"."holdfast_work" where id = any(seen_held)) then
    return null;
  end if;
  return keys;
end $$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE holdfast.holdfast_audit (
    id text NOT NULL,
    at_ms bigint NOT NULL,
    actor text NOT NULL,
    action_name text NOT NULL,
    target text NOT NULL,
    state text NOT NULL,
    totals text NOT NULL,
    results text NOT NULL,
    progress text,
    selection text,
    sent text
);
CREATE TABLE holdfast.holdfast_consumer (
    topic text NOT NULL,
    name text NOT NULL,
    group_name text NOT NULL,
    renames integer DEFAULT 0 NOT NULL,
    deployed_at_ms bigint,
    removed_at_offset bigint,
    takeovers integer DEFAULT 0 NOT NULL,
    other_store_mark text,
    rejected_at_ms bigint,
    uses_broker smallint DEFAULT 0 NOT NULL,
    code_hash text
);
CREATE TABLE holdfast.holdfast_dead_letter (
    id text NOT NULL,
    source text NOT NULL,
    partition_no integer,
    attempts integer NOT NULL,
    retry_requested integer DEFAULT 0 NOT NULL,
    requested_at_ms bigint,
    is_overtaken integer DEFAULT 0 NOT NULL,
    failed_at_ms bigint DEFAULT ((date_part('epoch'::text, clock_timestamp()) * (1000)::double precision))::bigint NOT NULL,
    published_at_ms bigint,
    message_id text NOT NULL,
    topic text NOT NULL,
    message_key text,
    payload text NOT NULL,
    headers text,
    reason text NOT NULL,
    cause text DEFAULT ''::text NOT NULL,
    error text
);
CREATE TABLE holdfast.holdfast_fence (
    resource text NOT NULL,
    token bigint NOT NULL,
    holder text NOT NULL,
    engine text,
    expires_at_ms bigint
)
WITH (fillfactor='50');
CREATE TABLE holdfast.holdfast_heartbeat (
    id text NOT NULL,
    beat bigint NOT NULL,
    until_ms bigint NOT NULL,
    ttl_ms bigint NOT NULL
);
CREATE TABLE holdfast.holdfast_history (
    at_ms bigint NOT NULL,
    scope text NOT NULL,
    handled bigint NOT NULL,
    retried bigint NOT NULL,
    failed bigint NOT NULL,
    longest_wait bigint NOT NULL,
    backlog bigint,
    counted_by text
);
CREATE TABLE holdfast.holdfast_id_counter (
    name text NOT NULL,
    instance integer NOT NULL,
    next_sequence bigint NOT NULL,
    server_run integer,
    permutation_key text
)
WITH (fillfactor='50');
CREATE TABLE holdfast.holdfast_idempotency_record (
    scope text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    phase text NOT NULL,
    epoch bigint NOT NULL,
    result text,
    recorded_at_ms bigint NOT NULL,
    retention_ms bigint DEFAULT 604800000 NOT NULL
);
CREATE TABLE holdfast.holdfast_inbox_attempt (
    scope text NOT NULL,
    id text NOT NULL,
    phase text NOT NULL,
    attempts integer NOT NULL,
    started_at_ms bigint NOT NULL
);
CREATE TABLE holdfast.holdfast_inbox_parked (
    scope text NOT NULL,
    topic text NOT NULL,
    partition_no integer NOT NULL,
    key_queue text NOT NULL,
    sequence bigint NOT NULL,
    attempt integer NOT NULL,
    parked_at_ms bigint NOT NULL,
    due_at_ms bigint NOT NULL,
    published_at_ms text NOT NULL,
    message_id text NOT NULL,
    message_key text,
    headers text NOT NULL,
    payload text NOT NULL,
    error text,
    is_delay_asked smallint DEFAULT 0 NOT NULL,
    lacks_handler smallint DEFAULT 0 NOT NULL,
    request text
);
CREATE TABLE holdfast.holdfast_inbox_session (
    scope text NOT NULL,
    partition_no integer NOT NULL,
    owner text NOT NULL,
    position_owner text,
    position_offset bigint,
    position_details text,
    position_at_ms bigint
);
CREATE TABLE holdfast.holdfast_lease (
    scope text NOT NULL,
    name text NOT NULL,
    owner text NOT NULL,
    epoch bigint NOT NULL,
    until_ms bigint NOT NULL,
    ttl_ms bigint DEFAULT 10000 NOT NULL,
    heartbeat text,
    vacated_at_ms bigint
)
WITH (fillfactor='50');
CREATE TABLE holdfast.holdfast_lock (
    name text NOT NULL,
    token bigint NOT NULL,
    entries jsonb NOT NULL,
    changed_ms bigint NOT NULL,
    listed_hour bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE holdfast.holdfast_outbox (
    name text NOT NULL,
    partition_no integer NOT NULL,
    has_random_id smallint DEFAULT 0 NOT NULL,
    sequence bigint DEFAULT holdfast.holdfast_outbox_next(false) NOT NULL,
    published_at_ms bigint DEFAULT ((date_part('epoch'::text, clock_timestamp()) * (1000)::double precision))::bigint NOT NULL,
    ready_at_ms bigint,
    message_id text NOT NULL,
    topic text NOT NULL,
    message_key text,
    payload text NOT NULL,
    headers text,
    is_provisional smallint
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', autovacuum_vacuum_cost_delay='0', autovacuum_analyze_scale_factor='0', autovacuum_analyze_threshold='20000');
CREATE SEQUENCE holdfast.holdfast_outbox_checked
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
CREATE TABLE holdfast.holdfast_outbox_floor (
    name text NOT NULL,
    version bigint NOT NULL,
    era text NOT NULL,
    floors bigint[] NOT NULL,
    settled bigint NOT NULL,
    drawn bigint NOT NULL,
    writers text[] NOT NULL
);
CREATE TABLE holdfast.holdfast_outbox_key_queue (
    key_queue text NOT NULL,
    name text NOT NULL,
    partition_no integer NOT NULL,
    due_at_ms bigint NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', autovacuum_vacuum_cost_delay='0', autovacuum_analyze_scale_factor='0', autovacuum_analyze_threshold='20000');
CREATE TABLE holdfast.holdfast_outbox_later (
    id bigint DEFAULT holdfast.holdfast_outbox_next(true) NOT NULL,
    name text NOT NULL,
    partition_no integer NOT NULL,
    due_at_ms bigint NOT NULL,
    published_at_ms bigint DEFAULT ((date_part('epoch'::text, clock_timestamp()) * (1000)::double precision))::bigint NOT NULL,
    message_id text NOT NULL,
    topic text NOT NULL,
    message_key text,
    payload text NOT NULL,
    headers text
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', autovacuum_vacuum_cost_delay='0', autovacuum_analyze_scale_factor='0', autovacuum_analyze_threshold='20000');
CREATE SEQUENCE holdfast.holdfast_outbox_later_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE holdfast.holdfast_outbox_later_id_seq OWNED BY holdfast.holdfast_outbox_later.id;
CREATE TABLE holdfast.holdfast_outbox_parked (
    name text NOT NULL,
    partition_no integer NOT NULL,
    sequence bigint NOT NULL,
    key_queue text NOT NULL,
    attempts integer NOT NULL,
    published_at_ms bigint NOT NULL,
    message_id text NOT NULL,
    topic text NOT NULL,
    message_key text,
    payload text NOT NULL,
    headers text,
    error text
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', autovacuum_vacuum_cost_delay='0', autovacuum_analyze_scale_factor='0', autovacuum_analyze_threshold='20000');
CREATE SEQUENCE holdfast.holdfast_outbox_sequence_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE holdfast.holdfast_outbox_sequence_seq OWNED BY holdfast.holdfast_outbox.sequence;
CREATE TABLE holdfast.holdfast_placement (
    subject text NOT NULL,
    value text NOT NULL
);
CREATE TABLE holdfast.holdfast_queue_group (
    id bigint NOT NULL,
    topic text NOT NULL,
    group_name text NOT NULL,
    partitions integer NOT NULL,
    store_mark text,
    rejected_mark text
);
CREATE TABLE holdfast.holdfast_queue_head (
    id integer NOT NULL,
    next_offset bigint DEFAULT 0 NOT NULL,
    broker text
)
WITH (fillfactor='50');
CREATE TABLE holdfast.holdfast_queue_message (
    log_offset bigint NOT NULL,
    published_at_ms bigint NOT NULL,
    appended_at_ms bigint NOT NULL,
    partition_no smallint NOT NULL,
    has_random_id smallint DEFAULT 0 NOT NULL,
    topic text NOT NULL,
    message_id text NOT NULL,
    message_key text,
    payload text NOT NULL,
    headers text,
    expires_at_ms bigint
);
CREATE TABLE holdfast.holdfast_queue_pending (
    group_id bigint NOT NULL,
    log_offset bigint NOT NULL,
    appended_at_ms bigint NOT NULL,
    partition_no integer NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', autovacuum_vacuum_cost_delay='0', autovacuum_analyze_scale_factor='0', autovacuum_analyze_threshold='20000');
CREATE TABLE holdfast.holdfast_queue_topic (
    topic text NOT NULL,
    removed bigint NOT NULL,
    first_offset bigint DEFAULT 0 NOT NULL,
    erased bigint
);
CREATE TABLE holdfast.holdfast_replica_ack (
    change_id text NOT NULL,
    replica text NOT NULL,
    at_ms bigint NOT NULL
);
CREATE TABLE holdfast.holdfast_replica_change (
    leaf integer NOT NULL,
    records integer NOT NULL,
    digest bigint NOT NULL
);
ALTER TABLE ONLY holdfast.holdfast_replica_change REPLICA IDENTITY FULL;
CREATE TABLE holdfast.holdfast_replica_conflict (
    id text NOT NULL,
    collection text NOT NULL,
    record_key text NOT NULL,
    policy text NOT NULL,
    sides text NOT NULL,
    decision text NOT NULL,
    at_ms bigint NOT NULL,
    retention_ms bigint DEFAULT '2592000000'::bigint NOT NULL
);
CREATE TABLE holdfast.holdfast_replica_member (
    replica text NOT NULL,
    is_self integer DEFAULT 0 NOT NULL,
    settings text,
    uses_broker integer,
    max_age_ms bigint,
    count_floor bigint DEFAULT 0 NOT NULL,
    heard_at_ms bigint,
    pulled_at_ms bigint,
    has_ours_at_ms bigint,
    has_all_at_ms bigint
);
CREATE TABLE holdfast.holdfast_replica_record (
    collection text NOT NULL,
    record_key text NOT NULL COLLATE pg_catalog."C",
    vector text NOT NULL,
    siblings text NOT NULL,
    dead integer NOT NULL,
    key_hash bigint NOT NULL,
    digest bigint NOT NULL,
    changed_at_ms bigint NOT NULL,
    retention_ms bigint DEFAULT 0 NOT NULL,
    is_early integer
);
CREATE TABLE holdfast.holdfast_replica_sum (
    bucket integer NOT NULL,
    records bigint NOT NULL,
    digests bigint NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE holdfast.holdfast_schema (
    id integer NOT NULL,
    version integer NOT NULL,
    readable_from integer NOT NULL,
    store_id text DEFAULT replace((gen_random_uuid())::text, '-'::text, ''::text) NOT NULL
);
CREATE TABLE holdfast.holdfast_two_phase (
    id text NOT NULL,
    log text NOT NULL,
    decision text NOT NULL,
    participants text NOT NULL,
    decided_by text NOT NULL,
    begun_at_ms bigint NOT NULL,
    decided_at_ms bigint NOT NULL,
    finished_at_ms bigint,
    lost_in text,
    xid bigint,
    retention_ms bigint DEFAULT 3600000 NOT NULL
);
CREATE TABLE holdfast.holdfast_two_phase_log (
    name text NOT NULL,
    id text NOT NULL,
    verified text DEFAULT '{}'::text NOT NULL,
    pruned_before_ms bigint DEFAULT 0 NOT NULL
);
CREATE TABLE holdfast.holdfast_two_phase_pruned (
    log text NOT NULL,
    participant text NOT NULL,
    before_ms bigint NOT NULL
);
CREATE TABLE holdfast.holdfast_two_phase_receipt (
    log text NOT NULL,
    participant text NOT NULL,
    begun_at_ms bigint NOT NULL,
    id text NOT NULL
);
CREATE TABLE holdfast.holdfast_work (
    incarnation bigint NOT NULL,
    started_at_ms bigint NOT NULL,
    deadline_at_ms bigint,
    parent_incarnation bigint,
    retry_id bigint,
    retention_ms bigint,
    failure_retention_ms bigint,
    kept_ms bigint DEFAULT 0 NOT NULL,
    priority integer DEFAULT 0 NOT NULL,
    place integer DEFAULT 0 NOT NULL,
    id text NOT NULL,
    name text NOT NULL,
    kind text DEFAULT 'saga'::text NOT NULL,
    parent_id text,
    work_key text,
    dedup_key text,
    input_hash text,
    input text,
    context text,
    trace text,
    dedup text,
    input_check smallint DEFAULT 0 NOT NULL,
    is_erased smallint DEFAULT 0 NOT NULL,
    events smallint DEFAULT 0 NOT NULL,
    begun smallint DEFAULT 0 NOT NULL,
    is_ready smallint DEFAULT 0 NOT NULL,
    cancel smallint DEFAULT 0 NOT NULL,
    crashes integer DEFAULT 0 NOT NULL,
    interruptions integer DEFAULT 0 NOT NULL,
    interrupted_step text,
    mismatched_at_ms bigint,
    mismatched_by text,
    due_at_ms bigint,
    parked_at_ms bigint,
    claimed_at_ms bigint,
    epoch bigint DEFAULT 0 NOT NULL,
    holder text,
    held_epoch bigint,
    ended_at_ms bigint,
    phase text NOT NULL,
    waits_for text,
    waits text,
    output text,
    reason text,
    cause text,
    poll_at_ms bigint GENERATED ALWAYS AS (
CASE
    WHEN ((phase <> ALL (ARRAY['forward'::text, 'compensating'::text])) OR (held_epoch IS NOT NULL)) THEN NULL::bigint
    WHEN (events > 0) THEN (0)::bigint
    ELSE due_at_ms
END) STORED,
    urgency integer GENERATED ALWAYS AS ((((priority * 2) + begun) +
CASE
    WHEN (cancel = 1) THEN 10000
    WHEN ((kind = 'job'::text) AND (phase = 'compensating'::text)) THEN 20000
    ELSE 0
END)) STORED,
    state text GENERATED ALWAYS AS (
CASE
    WHEN (phase <> 'forward'::text) THEN phase
    WHEN (held_epoch IS NOT NULL) THEN 'running'::text
    WHEN (events > 0) THEN 'queued'::text
    WHEN (waits_for = 'retry'::text) THEN 'retrying'::text
    WHEN (waits_for IS NOT NULL) THEN 'waiting'::text
    WHEN ((begun = 0) AND (due_at_ms > started_at_ms)) THEN 'scheduled'::text
    ELSE 'queued'::text
END) STORED,
    has_compensation smallint,
    progress text,
    progress_order bigint,
    key_concurrency integer,
    key_rate integer,
    subject text
)
WITH (autovacuum_vacuum_scale_factor='0.05', vacuum_index_cleanup='on');
CREATE TABLE holdfast.holdfast_work_call (
    incarnation bigint NOT NULL,
    began_at_ms bigint NOT NULL,
    begin_order integer NOT NULL,
    ids_drawn integer NOT NULL,
    made_after integer DEFAULT 0 NOT NULL,
    "position" text NOT NULL,
    kind text NOT NULL,
    step text NOT NULL,
    caller text,
    input_hash text,
    attempts integer NOT NULL,
    failures integer NOT NULL,
    delivery_order integer DEFAULT 0 NOT NULL,
    stage smallint NOT NULL,
    lacks_handler smallint DEFAULT 0 NOT NULL,
    outcome text,
    result text,
    error text,
    failure text,
    failed_attempts text,
    due_at_ms bigint,
    settled_at_ms bigint,
    finished_at_ms bigint
)
WITH (fillfactor='50');
CREATE TABLE holdfast.holdfast_work_rate_window (
    rate_key text NOT NULL,
    window_at_ms bigint NOT NULL,
    window_ms bigint NOT NULL,
    used integer NOT NULL
);
CREATE TABLE holdfast.holdfast_work_request (
    number bigint DEFAULT ((date_part('epoch'::text, clock_timestamp()) * (1000000)::double precision))::bigint NOT NULL,
    request_id text NOT NULL,
    requested_at_ms bigint DEFAULT ((date_part('epoch'::text, clock_timestamp()) * (1000)::double precision))::bigint NOT NULL,
    name text NOT NULL,
    id text,
    input text,
    trace text,
    priority integer,
    delay_ms bigint,
    total_timeout_ms bigint,
    CONSTRAINT delay_is_at_most_10_years CHECK ((delay_ms <= '315576000000'::bigint)),
    CONSTRAINT id_has_1_to_380_characters CHECK (((length(id) >= 1) AND (length(id) <= 380))),
    CONSTRAINT input_has_at_most_1_mib CHECK ((octet_length(input) <= 1048576)),
    CONSTRAINT name_has_1_to_150_characters CHECK (((length(name) >= 1) AND (length(name) <= 150))),
    CONSTRAINT priority_is_0_to_1000 CHECK (((priority >= 0) AND (priority <= 1000))),
    CONSTRAINT total_timeout_is_1_ms_to_10_years CHECK (((total_timeout_ms >= 1) AND (total_timeout_ms <= '315576000000'::bigint)))
);
CREATE TABLE holdfast.holdfast_work_runner (
    name text NOT NULL,
    owner text NOT NULL,
    kind text NOT NULL,
    limits text DEFAULT '{}'::text NOT NULL
);
CREATE TABLE holdfast.holdfast_work_schedule (
    name text NOT NULL,
    last_tick_ms bigint NOT NULL,
    cron text NOT NULL,
    timezone text NOT NULL,
    work_name text DEFAULT ''::text NOT NULL,
    runners text DEFAULT '[]'::text NOT NULL,
    run_id text,
    requested_at_ms bigint,
    next_at_ms bigint,
    paused_by text,
    is_declared smallint DEFAULT 1 NOT NULL,
    input_check smallint DEFAULT 0 NOT NULL,
    work_key text,
    input text,
    context text,
    subject text
);
CREATE TABLE holdfast.holdfast_work_signal (
    number bigint DEFAULT ((date_part('epoch'::text, clock_timestamp()) * (1000000)::double precision))::bigint NOT NULL,
    work_id text NOT NULL,
    incarnation bigint NOT NULL,
    unread_in text,
    name text NOT NULL,
    id text NOT NULL,
    payload text,
    sent_at_ms bigint NOT NULL,
    refusal text
);
CREATE TABLE public.effect (
    what text,
    detail text
);
INSERT INTO holdfast.holdfast_audit VALUES
	('4caca9df-7303-4a60-9ec3-d83763d465fa', 1799421643013, 'ada', 'data.erase', '{"subject":"eve"}', 'done', '{"done":1,"skipped":0,"failed":0,"unknown":0}', '[{"id":"1 message with the subject eve","outcome":"done","reason":null}]', NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_consumer VALUES
	('orders', 'mail', 'mail', 0, NULL, NULL, 0, NULL, NULL, 0, 'RHVEg5KYDv0QgH6Srhpr90GF1Prsp3V1lswQiG0uue0'),
	('members', 'greet', 'greet', 0, NULL, NULL, 0, NULL, NULL, 0, 'HkLepfAwtRUNLsKblpyX1XwJixR4BU7hkprYTgemL3s'),
	('orders', 'billing', 'billing', 0, NULL, NULL, 0, NULL, NULL, 0, 'RHVEg5KYDv0QgH6Srhpr90GF1Prsp3V1lswQiG0uue0'),
	('tickets', 'kitchen', 'kitchen', 0, NULL, NULL, 0, NULL, NULL, 0, NULL),
	('replies', 'sagas', 'sagas', 0, NULL, NULL, 0, NULL, NULL, 0, NULL);
INSERT INTO holdfast.holdfast_dead_letter VALUES
	('01a2f5e3-4b95-8000-936e-cbf471a0473c', 'inbox/billing', 7, 1, 0, NULL, 0, 1799421643670, 1799421643077, 'dead', 'orders', 'dead', '{"type":"placed","data":{"key":"dead","name":"dead"}}', '{"holdfast-retention":"315360000000,"}', 'no such customer', '924c9702de', '{"group":"924c9702de","headline":"no such customer","name":"HoldfastError","message":"no such customer","code":"MESSAGE_INVALID","outcome":"not-applied"}');
INSERT INTO holdfast.holdfast_fence VALUES
	('audit', 1799421643017000, 'host:14100:3:523219cd-7078/1', 'postgres locks', 1799425800000),
	('import', 1799421643891000, 'host:14100:12:523219cd-7078/1', NULL, NULL);
INSERT INTO holdfast.holdfast_heartbeat VALUES
	('0d89addc-51d5-451f-885d-eb04812b2843', 1, 1799421652439, 10000),
	('eb33312e-1bf6-4d97-a3af-14c76133dd98', 2, 1799421652715, 10000),
	('4ff08170-6832-4b96-a3a8-a602544173a4', 4, 1799421653204, 10000),
	('ce1f23f0-c49b-4261-9478-4e85974983c9', 4, 1799421653974, 10000);
INSERT INTO holdfast.holdfast_history VALUES
	(1799421600000, 'inbox/greet/members', 3, 0, 0, 0, NULL, NULL),
	(1799421600000, 'work/digest', 1, 0, 0, 0, NULL, NULL),
	(1799421600000, '', 8, 3, 2, 698, NULL, NULL),
	(1799421600000, 'inbox/billing/orders', 1, 1, 1, 563, NULL, NULL),
	(1799421600000, 'inbox/kitchen/tickets', 2, 0, 0, 0, NULL, NULL),
	(1799421600000, 'inbox/mail/orders', 0, 0, 0, 563, NULL, NULL),
	(1799421600000, 'work/checkout', 1, 2, 1, 0, NULL, NULL),
	(1799421600000, 'work/hold', 0, 0, 0, 698, NULL, NULL);
INSERT INTO holdfast.holdfast_id_counter VALUES
	('members', 0, 4096, 42024722, '0xd1d2fe0804d9c8e1'),
	('ids', 0, 0, NULL, '0x16b8492e169eb0af'),
	('ids', 1, 4096, 42024722, NULL);
INSERT INTO holdfast.holdfast_idempotency_record VALUES
	('once', 'k', 'ada', 0, 'dCNOmK_nSY-12vHzasLXiswzlGT5UHA7jAGYkvmCuQs {"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', 1799421643060, 315360000000),
	('inbox/billing', 'handled', 'orders', 1, 'type:placed', 1799421643649, 315360000000),
	('inbox/billing', 'dead', 'orders', 1, 'type:placed', 1799421643666, 315360000000),
	('inbox/kitchen', 'asking~1eogk3x3m3/cook:do', 'tickets', 1, 'type:create', 1799421643682, 604800000),
	('inbox/kitchen', 'cancelled~1de0mp00g1/cook:do', 'tickets', 1, 'type:create', 1799421643682, 604800000),
	('command/cook/do', 'asking~1eogk3x3m3', '', 0, 'inbox/kitchen/tickets', 1799421643687, 315360000000),
	('command/cook/do', 'cancelled~1de0mp00g1', '', 0, 'inbox/kitchen/tickets', 1799421643689, 315360000000),
	('participant/messages', 'asking~1eogk3x3m3', '', 0, NULL, 1799421643690, 315360000000),
	('participant/messages', 'asking~1eogk3x3m3', 'cook/do', 0, NULL, 1799421643690, 315360000000),
	('participant/messages', 'cancelled~1de0mp00g1', '', 0, NULL, 1799421643691, 315360000000),
	('participant/messages', 'cancelled~1de0mp00g1', 'cook/do', 0, NULL, 1799421643691, 315360000000);
INSERT INTO holdfast.holdfast_inbox_parked VALUES
	('inbox/billing', 'orders', 1, 'key parked', 1799421643234001, 2, 1799421643170, 1799502079121, '1799421643079', 'parked', 'parked', '{"holdfast-retention":"315360000000,"}', '{"type":"placed","data":{"key":"parked","name":"parked"}}', '{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}', 0, 0, NULL),
	('inbox/billing', 'orders', 1, 'key parked', 1799421643234002, 1, 1799421643170, 1799421643670, '1799421643082', 'behind', 'parked', '{"holdfast-retention":"315360000000,"}', '{"type":"placed","data":{"key":"parked","name":"behind"}}', NULL, 0, 0, NULL);
INSERT INTO holdfast.holdfast_inbox_session VALUES
	('inbox/billing/orders', 0, 'host:14100:15:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 1, 'host:14100:15:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 2, 'host:14100:15:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 3, 'host:14100:15:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 4, 'host:14100:15:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 5, 'host:14100:15:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 6, 'host:14100:15:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 7, 'host:14100:15:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 0, 'host:14100:16:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 1, 'host:14100:16:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 2, 'host:14100:16:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 3, 'host:14100:16:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 4, 'host:14100:16:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 5, 'host:14100:16:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 6, 'host:14100:16:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 7, 'host:14100:16:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 0, 'host:14100:17:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 1, 'host:14100:17:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 2, 'host:14100:17:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 3, 'host:14100:17:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 4, 'host:14100:17:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 5, 'host:14100:17:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 6, 'host:14100:17:523219cd-7078', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 7, 'host:14100:17:523219cd-7078', NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_lease VALUES
	('drained', 'inbox/mail/orders', 'drain', 1, 1799421642491, 600000, NULL, NULL),
	('drained', 'outbox/default', 'drain', 1, 1799421642491, 600000, NULL, NULL),
	('inbox/greet/members', '0', 'host:14100:6:523219cd-7078', 1, 0, 10000, NULL, 1799421642962),
	('inbox/mail/orders', '0', 'host:14100:2:523219cd-7078', 1, 0, 10000, NULL, 1799421642506),
	('inbox/mail/orders', '1', 'host:14100:2:523219cd-7078', 1, 0, 10000, NULL, 1799421642506),
	('inbox/mail/orders', '2', 'host:14100:2:523219cd-7078', 1, 0, 10000, NULL, 1799421642506),
	('inbox/mail/orders', '3', 'host:14100:2:523219cd-7078', 1, 0, 10000, NULL, 1799421642506),
	('inbox/mail/orders', '4', 'host:14100:2:523219cd-7078', 1, 0, 10000, NULL, 1799421642506),
	('inbox/mail/orders', '5', 'host:14100:2:523219cd-7078', 1, 0, 10000, NULL, 1799421642506),
	('inbox/mail/orders', '6', 'host:14100:2:523219cd-7078', 1, 0, 10000, NULL, 1799421642506),
	('inbox/mail/orders', '7', 'host:14100:2:523219cd-7078', 1, 0, 10000, NULL, 1799421642506),
	('inbox/greet/members', '1', 'host:14100:6:523219cd-7078', 1, 0, 10000, NULL, 1799421642962),
	('drained', 'inbox/greet/members', 'drain', 1, 1799421642942, 600000, NULL, NULL),
	('drained', 'work/digest', 'drain', 1, 1799421642942, 600000, NULL, NULL),
	('drained', 'work/hold', 'drain', 1, 1799421642942, 600000, NULL, NULL),
	('inbox/greet/members', '2', 'host:14100:6:523219cd-7078', 1, 0, 10000, NULL, 1799421642962),
	('inbox/greet/members', '3', 'host:14100:6:523219cd-7078', 1, 0, 10000, NULL, 1799421642962),
	('inbox/greet/members', '4', 'host:14100:6:523219cd-7078', 1, 0, 10000, NULL, 1799421642962),
	('inbox/greet/members', '5', 'host:14100:6:523219cd-7078', 1, 0, 10000, NULL, 1799421642962),
	('inbox/greet/members', '6', 'host:14100:6:523219cd-7078', 1, 0, 10000, NULL, 1799421642962),
	('inbox/greet/members', '7', 'host:14100:6:523219cd-7078', 1, 0, 10000, NULL, 1799421642962),
	('inbox/sagas/replies/members', 'host:14100:17:523219cd-7078', 'host:14100:17:523219cd-7078', 1, 1799421654004, 10000, NULL, NULL),
	('inbox/billing/orders', '0', 'host:14100:15:523219cd-7078', 2, 1799421654009, 10000, NULL, 1799421643753),
	('inbox/billing/orders', '1', 'host:14100:15:523219cd-7078', 2, 1799421654009, 10000, NULL, 1799421643754),
	('inbox/billing/orders', '2', 'host:14100:15:523219cd-7078', 2, 1799421654009, 10000, NULL, 1799421643754),
	('inbox/billing/orders', '3', 'host:14100:15:523219cd-7078', 2, 1799421654009, 10000, NULL, 1799421643754),
	('inbox/billing/orders', '4', 'host:14100:15:523219cd-7078', 2, 1799421654009, 10000, NULL, 1799421643754),
	('inbox/billing/orders', '5', 'host:14100:15:523219cd-7078', 2, 1799421654009, 10000, NULL, 1799421643754),
	('inbox/billing/orders', '6', 'host:14100:15:523219cd-7078', 2, 1799421654009, 10000, NULL, 1799421643754),
	('inbox/billing/orders', '7', 'host:14100:15:523219cd-7078', 2, 1799421654009, 10000, NULL, 1799421643754),
	('work-runners/members', 'host:14100:13:523219cd-7078', 'host:14100:13:523219cd-7078', 1, 1799421653944, 10000, 'ce1f23f0-c49b-4261-9478-4e85974983c9', NULL),
	('inbox/sagas/replies', '0', 'host:14100:17:523219cd-7078', 2, 1799421654027, 10000, NULL, 1799421643752),
	('inbox/sagas/replies', '1', 'host:14100:17:523219cd-7078', 2, 1799421654027, 10000, NULL, 1799421643752),
	('inbox/sagas/replies', '2', 'host:14100:17:523219cd-7078', 2, 1799421654027, 10000, NULL, 1799421643752),
	('inbox/sagas/replies', '3', 'host:14100:17:523219cd-7078', 2, 1799421654027, 10000, NULL, 1799421643752),
	('inbox/sagas/replies', '4', 'host:14100:17:523219cd-7078', 2, 1799421654027, 10000, NULL, 1799421643752),
	('inbox/sagas/replies', '5', 'host:14100:17:523219cd-7078', 2, 1799421654027, 10000, NULL, 1799421643752),
	('inbox/sagas/replies', '6', 'host:14100:17:523219cd-7078', 2, 1799421654027, 10000, NULL, 1799421643752),
	('inbox/sagas/replies', '7', 'host:14100:17:523219cd-7078', 2, 1799421654027, 10000, NULL, 1799421643752),
	('drained', 'inbox/billing/orders', 'drain', 1, 1799421643736, 600000, NULL, NULL),
	('drained', 'inbox/kitchen/tickets', 'drain', 1, 1799421643736, 600000, NULL, NULL),
	('drained', 'inbox/sagas/replies', 'drain', 1, 1799421643736, 600000, NULL, NULL),
	('drained', 'schedule/report', 'drain', 1, 1799421643736, 600000, NULL, NULL),
	('drained', 'work/checkout', 'drain', 1, 1799421643736, 600000, NULL, NULL),
	('drained', 'work/child', 'drain', 1, 1799421643737, 600000, NULL, NULL),
	('drained', 'work/index', 'drain', 1, 1799421643737, 600000, NULL, NULL),
	('drained', 'work/report', 'drain', 1, 1799421643737, 600000, NULL, NULL),
	('outbox/default/members', 'host:14100:14:523219cd-7078', 'host:14100:14:523219cd-7078', 1, 1799421653947, 10000, NULL, NULL),
	('inbox/billing/orders/members', 'host:14100:15:523219cd-7078', 'host:14100:15:523219cd-7078', 1, 1799421653966, 10000, NULL, NULL),
	('outbox/default', 'mover', 'host:14100:14:523219cd-7078', 1, 1799421653970, 10000, NULL, NULL),
	('inbox/kitchen/tickets/members', 'host:14100:16:523219cd-7078', 'host:14100:16:523219cd-7078', 1, 1799421653990, 10000, NULL, NULL),
	('inbox/kitchen/tickets', '0', 'host:14100:16:523219cd-7078', 2, 1799421654021, 10000, NULL, 1799421643753),
	('inbox/kitchen/tickets', '1', 'host:14100:16:523219cd-7078', 2, 1799421654021, 10000, NULL, 1799421643753),
	('inbox/kitchen/tickets', '2', 'host:14100:16:523219cd-7078', 2, 1799421654021, 10000, NULL, 1799421643753),
	('inbox/kitchen/tickets', '3', 'host:14100:16:523219cd-7078', 2, 1799421654021, 10000, NULL, 1799421643753),
	('inbox/kitchen/tickets', '4', 'host:14100:16:523219cd-7078', 2, 1799421654021, 10000, NULL, 1799421643753),
	('inbox/kitchen/tickets', '5', 'host:14100:16:523219cd-7078', 2, 1799421654021, 10000, NULL, 1799421643753),
	('inbox/kitchen/tickets', '6', 'host:14100:16:523219cd-7078', 2, 1799421654021, 10000, NULL, 1799421643753),
	('inbox/kitchen/tickets', '7', 'host:14100:16:523219cd-7078', 2, 1799421654021, 10000, NULL, 1799421643753);
INSERT INTO holdfast.holdfast_lock VALUES
	('audit', 1799421643017000, '[]', 1799421643017, 499840),
	('import', 1799421643891000, '[{"mode": "exclusive", "ageMs": 0, "limit": 1, "behind": 0, "holder": "host:14100:12:523219cd-7078/1", "leftMs": 5000}]', 1799421643891, 499840);
INSERT INTO holdfast.holdfast_outbox VALUES
	('replica', 6, 0, 10, 1799421644109, NULL, 'a32b10d0-2536-4942-805c-9c7218d5b481', 'replica.default', 'EtB9RYRIHuKtWhbV', '{"v":1,"kind":"change","from":"berlin","at":"01a2f5e34d3e-0000-berlin","collection":"cart","key":"ada","state":{"context":[["berlin~pN-9CpxP",1799421644094001]],"alive":[["berlin~pN-9CpxP",1799421644094001,{"at":"01a2f5e34d3e-0000-berlin","value":"soup"}]]}}', NULL, NULL),
	('default', 9, 1, 11, 1799421644111, NULL, '5b475801-5c0b-427d-bf87-f01eb5ae7777', 'orders', 'parked', '{"type":"placed","data":{"key":"parked","name":"unsent"}}', '{"holdfast-retention":"315360000000,"}', NULL);
INSERT INTO holdfast.holdfast_outbox_floor VALUES
	('default', 3, '1799421642.02472 base/5/16461', '{9,9,9,9,9,9,9,9,9,9,9,9,9,9,9,9}', 9, 9, '{}');
INSERT INTO holdfast.holdfast_outbox_later VALUES
	(1, 'default', 13, 1799508043084, 1799421643085, 'delayed', 'orders', 'delayed', '{"type":"placed","data":{"key":"delayed","name":"delayed"}}', '{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast.holdfast_queue_group VALUES
	(76366285803057, 'orders', 'mail', 8, 'f962c848345441cab4cbb373535fe3a9.0', NULL),
	(25292813901585, 'members', 'greet', 8, 'f962c848345441cab4cbb373535fe3a9.0', NULL),
	(93720813789889, 'orders', 'billing', 8, 'f962c848345441cab4cbb373535fe3a9.0', NULL),
	(110643274058568, 'replies', 'sagas', 8, 'f962c848345441cab4cbb373535fe3a9.0', NULL),
	(48748312453669, 'tickets', 'kitchen', 8, 'f962c848345441cab4cbb373535fe3a9.0', NULL);
INSERT INTO holdfast.holdfast_queue_head VALUES
	(1, 9, NULL);
INSERT INTO holdfast.holdfast_queue_message VALUES
	(0, 1799421642522, 1799421642611, 15, 1, 'members', '91e9bb1b-469c-44b6-b50f-5c6319c7f453', 'club', '{"type":"joined","data":"ada"}', '{"holdfast-retention":"31557600000000,","holdfast-subject":"_e5DDUC9V97qwYbNl5ADPQ"}', NULL),
	(1, 1799421642527, 1799421642611, 15, 1, 'members', '793fac0f-856b-4f24-9a11-703a50cfe8a5', 'club', '{"type":"joined","data":"bob"}', '{"holdfast-retention":"31557600000000,","holdfast-subject":"gbY32PzSxtpjWeaWMROhFw"}', NULL),
	(3, 1799421643068, 1799421643170, 13, 0, 'orders', 'handled', 'handled', '{"type":"placed","data":{"key":"handled","name":"handled"}}', '{"holdfast-retention":"315360000000,"}', NULL),
	(4, 1799421643077, 1799421643170, 7, 0, 'orders', 'dead', 'dead', '{"type":"placed","data":{"key":"dead","name":"dead"}}', '{"holdfast-retention":"315360000000,"}', NULL),
	(5, 1799421643079, 1799421643170, 9, 0, 'orders', 'parked', 'parked', '{"type":"placed","data":{"key":"parked","name":"parked"}}', '{"holdfast-retention":"315360000000,"}', NULL),
	(6, 1799421643082, 1799421643170, 9, 0, 'orders', 'behind', 'parked', '{"type":"placed","data":{"key":"parked","name":"behind"}}', '{"holdfast-retention":"315360000000,"}', NULL),
	(7, 1799421643493, 1799421643537, 11, 0, 'tickets', 'asking~1eogk3x3m3/cook:do', 'asking', '{"type":"create","data":"asking"}', '{"holdfast-reply-topic":"replies","holdfast-saga":"asking~1eogk3x3m3","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}', NULL),
	(8, 1799421643589, 1799421643599, 15, 0, 'tickets', 'cancelled~1de0mp00g1/cook:do', 'cancelled', '{"type":"create","data":"cancelled"}', '{"holdfast-reply-topic":"replies","holdfast-saga":"cancelled~1de0mp00g1","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}', NULL);
INSERT INTO holdfast.holdfast_queue_pending VALUES
	(76366285803057, 3, 1799421643170, 5),
	(76366285803057, 4, 1799421643170, 7),
	(76366285803057, 5, 1799421643170, 1),
	(76366285803057, 6, 1799421643170, 1);
INSERT INTO holdfast.holdfast_queue_topic VALUES
	('members', 1, 0, 1),
	('orders', 0, 0, 0),
	('replies', 0, 0, 0),
	('tickets', 0, 0, 0);
INSERT INTO holdfast.holdfast_replica_change VALUES
	(301, 1, 67777766042);
INSERT INTO holdfast.holdfast_replica_member VALUES
	('berlin', 1, '{"set":"default","members":["berlin","paris"]}', NULL, NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_replica_record VALUES
	('cart', 'ada', '[["berlin~pN-9CpxP",1799421644094001]]', '[["berlin~pN-9CpxP",1799421644094001,{"at":"01a2f5e34d3e-0000-berlin","value":"soup"}]]', 0, 20686664205384, 267249103315610, 1799421644097, 0, NULL);
INSERT INTO holdfast.holdfast_schema VALUES
	(1, 2, 1, 'f962c848345441cab4cbb373535fe3a9');
INSERT INTO holdfast.holdfast_two_phase VALUES
	('c0c54208ba9e78fea26bd1a0', 'e0da41c3e12126d7', 'commit', '{"bank":"7728457100658362170/5"}', '50780777-7fc1-4451-9de9-db06766de662', 1799421643792, 1799421643810, 1799421643846, NULL, 903, 315360000000),
	('3c044b4b90f19ff9a31f7c66', 'e0da41c3e12126d7', 'commit', '{"bank":"7728457100658362170/5"}', '50780777-7fc1-4451-9de9-db06766de662', 1799421643875, 1799421643879, NULL, NULL, 907, 315360000000);
INSERT INTO holdfast.holdfast_two_phase_log VALUES
	('default', 'e0da41c3e12126d7', '{"shop":"7728457100658362170/5 42024722 7728457100658362170/5 42024722","bank":"7728457100658362170/5 42024722 7728457100658362170/5 42024722"}', 0);
INSERT INTO holdfast.holdfast_two_phase_receipt VALUES
	('e0da41c3e12126d7', 'bank', 1799421643792, 'c0c54208ba9e78fea26bd1a0');
INSERT INTO holdfast.holdfast_work VALUES
	(4466508236121, 1799421642536, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, '9db2574c-3cfd-4d07-8165-b1ee46f66f4a', 'digest', 'job', NULL, 'ada', NULL, 'UasgyMy6UneiQwwl', '"ada"', NULL, NULL, NULL, 1, 0, 0, 0, 0, 0, 0, 0, NULL, NULL, NULL, 1799508042536, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, 2, 2, 'ada'),
	(73357300475784, 1799421642533, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'hold ada', 'hold', 'saga', NULL, NULL, NULL, 'UasgyMy6UneiQwwl', '"ada"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799421642790, 1799421642754, 1, 'host:14100:4:523219cd-7078', NULL, NULL, 'forward', 'signal', '[{"for":"signal","name":"paid"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, 1, '{"url":"https://pay.example/ada"}', 16777217, NULL, NULL, 'ada'),
	(130331628891483, 1799421642540, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'digest bob', 'digest', 'job', NULL, 'bob', NULL, 'STpRCJgAmLG2IY-U', '"bob"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799421642809, 1, 'host:14100:4:523219cd-7078', NULL, 1799421642819, 'completed', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, 1, 1, 'bob'),
	(54920372957643, 1799421643035, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'hold cy', 'hold', 'saga', NULL, NULL, NULL, '90rDAp9T7k03Ubls', '"cy"', NULL, NULL, NULL, 1, 0, 0, 0, 1, 0, 0, 0, NULL, NULL, NULL, 1799421643035, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, 1, NULL, NULL, NULL, NULL, 'cy'),
	(86318557150739, 1799421643122, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'delayed', 'checkout', 'saga', NULL, NULL, NULL, 'JZxj9vS9O1HIWokS', '"delayed"', NULL, NULL, NULL, 1, 0, 0, 0, 0, 0, 0, 0, NULL, NULL, NULL, 1799508043122, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(132522376820510, 1799421643127, NULL, NULL, NULL, NULL, NULL, 0, 0, 0, 'ed02a3e5-91d1-44dc-86ae-299d6046e1aa', 'index', 'saga', NULL, NULL, 'page', 'hBSe1SrjMv-5LVbU', '"last"', NULL, NULL, 'debounce', 1, 0, 0, 0, 0, 0, 0, 0, NULL, NULL, NULL, 1799508043129, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(129540635295909, 1799421643119, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'stuck', 'checkout', 'saga', NULL, NULL, NULL, '8GKjV9dYpOPYHu5z', '"stuck"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799421643235, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'stuck', NULL, NULL, NULL, '{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","position":"0","phase":"compensate"}', 'ad87ef1434', DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(267843685837156, 1799421643112, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'retrying', 'checkout', 'saga', NULL, NULL, NULL, 'h9hbsnjpM2VrNDb-', '"retrying"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799501630874, 1799421643524, 1799421643235, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'forward', 'retry', '[{"for":"retry","name":"charge"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(142972279735179, 1799421643106, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'asking', 'checkout', 'saga', NULL, NULL, NULL, 'NSsBwZpdteKzNkN8', '"asking"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799421643459, 1799421643234, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'forward', 'reply', '[{"for":"reply","name":"cook"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(8635199332768, 1799421643093, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'sleeping', 'checkout', 'saga', NULL, NULL, NULL, 'vtU38ODCjkEJXXvN', '"sleeping"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799508043436, 1799421643460, 1799421643235, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'forward', 'timer', '[{"for":"timer","name":"wait"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(212896210488679, 1799421643099, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'waiting', 'checkout', 'saga', NULL, NULL, NULL, 'Wem_IMAoB8PLYXod', '"waiting"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799421643460, 1799421643235, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'forward', 'signal', '[{"for":"signal","name":"approved"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(152049735390586, 1799421643103, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'signalled', 'checkout', 'saga', NULL, NULL, NULL, 'MVHkhBTzvk0oRRp5', '"signalled"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799421643460, 1799421643235, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'forward', 'signal', '[{"for":"signal","name":"approved"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(77956792081916, 1799421643114, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'compensating', 'checkout', 'saga', NULL, NULL, NULL, 'vrutQc-XKEoNYDf3', '"compensating"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799477722012, 1799421643529, 1799421643235, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'compensating', 'retry', '[{"for":"retry","name":"reserve"}]', NULL, '{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}', NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(245979906217233, 1799421643098, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'parent', 'checkout', 'saga', NULL, NULL, NULL, 'Z9cwxzeiDFobfrmb', '"parent"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799421643575, 1799421643235, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'forward', 'child', '[{"for":"child","name":"parent/child"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(225766119877051, 1799421643087, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'completed', 'checkout', 'saga', NULL, NULL, NULL, 'jKfSbg1zaAx6lvfY', '"completed"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799421643235, 1, 'host:14100:7:523219cd-7078', NULL, 1799421643583, 'completed', NULL, NULL, '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(132627696222999, 1799421644056, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'crashed', 'checkout', 'saga', NULL, NULL, NULL, 'oWISMgFX5keyYUOa', '"crashed"', NULL, NULL, NULL, 1, 0, 0, 1, 1, 0, 0, 0, NULL, NULL, NULL, 1799421644056, NULL, 1799421644056, 1, 'host:14100:13:523219cd-7078', 1, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(119879721701596, 1799421644101, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'new', 'checkout', 'saga', NULL, NULL, NULL, 'CDgtwqxAhKDGwSZg', '"new"', NULL, NULL, NULL, 1, 0, 0, 1, 1, 0, 0, 0, NULL, NULL, NULL, 1799421644101, NULL, 1799421644101, 1, 'host:14100:13:523219cd-7078', 1, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(139332856009537, 1799421643109, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'cancelled', 'checkout', 'saga', NULL, NULL, NULL, 'Mv01wqzc6cDmFihD', '"cancelled"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799421643575, 1799421643235, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'forward', 'reply', '[{"for":"reply","name":"cook"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL),
	(87757605007172, 1799421643524, NULL, 245979906217233, NULL, 315360000000, NULL, 0, 0, 0, 'parent/child', 'child', 'saga', 'parent', NULL, NULL, 'K-iMpCQsduglOsYk', 'null', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799508043604, 1799421643621, 1799421643583, 1, 'host:14100:7:523219cd-7078', NULL, NULL, 'forward', 'timer', '[{"for":"timer","name":"wait"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_work_call VALUES
	(73357300475784, 1799421642779, 1, 0, 0, '0', 'receive', 'paid', NULL, NULL, 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(130331628891483, 1799421642813, 1, 0, 0, '0/send', 'job-transaction', 'send', NULL, NULL, 0, 0, 0, 1, 0, 'done', '1', NULL, NULL, NULL, NULL, 1799421642816, NULL),
	(142972279735179, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799421643312, NULL),
	(225766119877051, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799421643338, NULL),
	(8635199332768, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799421643340, NULL),
	(245979906217233, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799421643344, NULL),
	(212896210488679, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799421643345, NULL),
	(152049735390586, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799421643352, NULL),
	(139332856009537, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799421643365, NULL),
	(267843685837156, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799421643419, NULL),
	(142972279735179, 1799421643336, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799421643416, NULL),
	(225766119877051, 1799421643376, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799421643433, NULL),
	(8635199332768, 1799421643380, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799421643433, NULL),
	(245979906217233, 1799421643388, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799421643433, NULL),
	(212896210488679, 1799421643389, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799421643433, NULL),
	(152049735390586, 1799421643389, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799421643433, NULL),
	(77956792081916, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 1, 1, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, '{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1799421643515}', '[{"phase":"compensate","beganAtMs":1799421643505,"retryAtMs":1799477722012,"endedAtMs":1799421643514,"worker":"host:14100:7:523219cd-7078","number":1,"error":{"name":"Error","headline":"the service fails"}}]', 1799477722012, 1799421643419, NULL),
	(139332856009537, 1799421643404, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799421643534, NULL),
	(267843685837156, 1799421643450, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 1, 1, 0, 0, 0, 'failed', NULL, '{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}', '{"group":"ad87ef1434","headline":"step \"charge\" failed: the service fails","name":"Error","message":"the service fails","during":"step \"charge\"","phase":"do","sinceMs":1799421643475}', '[{"phase":"do","beganAtMs":1799421643469,"retryAtMs":1799501630874,"endedAtMs":1799421643474,"worker":"host:14100:7:523219cd-7078","number":1,"error":{"name":"Error","headline":"the service fails"}}]', 1799501630874, NULL, NULL),
	(77956792081916, 1799421643453, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799421643480, NULL),
	(129540635295909, 1799421643454, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799421643480, NULL),
	(77956792081916, 1799421643481, 3, 0, 0, '#compensate', 'compensate', '', NULL, NULL, 0, 0, 0, 1, 0, 'done', '{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}', NULL, NULL, NULL, NULL, 1799421643481, NULL),
	(129540635295909, 1799421643482, 3, 0, 0, '#compensate', 'compensate', '', NULL, NULL, 0, 0, 0, 1, 0, 'done', '{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}', NULL, NULL, NULL, NULL, 1799421643482, NULL),
	(129540635295909, 1799421643242, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 1, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, '{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1799421643515}', '[{"phase":"compensate","beganAtMs":1799421643505,"endedAtMs":1799421643515,"worker":"host:14100:7:523219cd-7078","number":1,"error":{"name":"Error","headline":"the service fails"}}]', NULL, 1799421643427, NULL),
	(87757605007172, 1799421643604, 1, 0, 0, '0', 'sleep', 'wait', NULL, NULL, 0, 0, 0, 1, 0, 'done', NULL, NULL, NULL, NULL, 1799508043604, 1799421643604, NULL),
	(142972279735179, 1799421643417, 3, 0, 3, '2', 'message', 'cook', NULL, 'NSsBwZpdteKzNkN8', 0, 0, 0, 0, 0, NULL, '"asking"', NULL, NULL, NULL, NULL, NULL, NULL),
	(8635199332768, 1799421643436, 3, 0, 3, '2', 'sleep', 'wait', NULL, NULL, 0, 0, 0, 1, 0, 'done', NULL, NULL, NULL, NULL, 1799508043436, 1799421643436, NULL),
	(245979906217233, 1799421643436, 3, 0, 3, '2', 'child', 'child', NULL, 'K-iMpCQsduglOsYk', 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(212896210488679, 1799421643436, 3, 0, 3, '2', 'receive', 'approved', NULL, NULL, 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(152049735390586, 1799421643436, 3, 0, 3, '2', 'receive', 'approved', NULL, NULL, 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(139332856009537, 1799421643542, 3, 0, 3, '2', 'message', 'cook', NULL, 'Mv01wqzc6cDmFihD', 0, 0, 0, 0, 0, NULL, '"cancelled"', NULL, NULL, NULL, NULL, NULL, NULL),
	(225766119877051, 1799421643436, 3, 0, 3, '2', 'transaction', 'ship', NULL, NULL, 0, 0, 5, 1, 0, 'done', '1', NULL, NULL, NULL, NULL, 1799421643566, NULL),
	(132627696222999, 1799421644057, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799421644069, NULL),
	(132627696222999, 1799421644072, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_work_runner VALUES
	('digest', '', 'job', '{"concurrencyPerKey":"varies","concurrencyPerWorker":10,"ratePerKey":{"limit":"varies","perMs":1000}}'),
	('hold', '', 'saga', '{"concurrencyPerWorker":100}'),
	('checkout', '', 'saga', '{"concurrencyPerWorker":100}'),
	('child', '', 'saga', '{"concurrencyPerWorker":100}'),
	('index', '', 'saga', '{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}'),
	('report', '', 'schedule', '{"concurrencyPerWorker":100}'),
	('checkout', 'host:14100:13:523219cd-7078', 'saga', '{"concurrencyPerWorker":100}'),
	('child', 'host:14100:13:523219cd-7078', 'saga', '{"concurrencyPerWorker":100}'),
	('index', 'host:14100:13:523219cd-7078', 'saga', '{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}'),
	('report', 'host:14100:13:523219cd-7078', 'schedule', '{"concurrencyPerWorker":100}');
INSERT INTO holdfast.holdfast_work_schedule VALUES
	('digest/ada', 1799421642543, '0 4 * * *', 'UTC', 'digest', '[]', NULL, NULL, 1799467200000, NULL, 0, 1, 'ada', '"ada"', NULL, 'ada'),
	('digest/bob', 1799421642547, '0 4 * * *', 'UTC', 'digest', '[]', NULL, NULL, 1799467200000, NULL, 0, 1, 'bob', '"bob"', NULL, 'bob'),
	('report', 1799421643236, '0 3 * * *', 'UTC', 'report', '[{"cron":"0 3 * * *","timezone":"UTC","workName":"report","owner":"host:14100:13:523219cd-7078","isFunction":true}]', NULL, NULL, 1799463600000, NULL, 1, 0, NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_work_signal VALUES
	(1799421644103594, 'signalled', 152049735390586, 'checkout', 'approved', '208764a8-0918-4a50-8002-dc19f0716c20', 'null', 1799421644104, NULL),
	(1799421644106633, 'cancelled', 139332856009537, 'checkout', '/cancel', 'a97f3d80-0954-4cca-9bc8-e77215dc966b', NULL, 1799421644107, NULL);
INSERT INTO public.effect VALUES
	('club digest bob', ''),
	('club audit', ''),
	('club member', '{"id":"17561955867149017014","sequence":"0"}'),
	('request', ''),
	('asking reserve', ''),
	('completed reserve', ''),
	('sleeping reserve', ''),
	('parent reserve', ''),
	('waiting reserve', ''),
	('signalled reserve', ''),
	('cancelled reserve', ''),
	('retrying reserve', ''),
	('compensating reserve', ''),
	('stuck reserve', ''),
	('completed ship', ''),
	('billing handled', ''),
	('asking cook', '["replies","asking~1eogk3x3m3","cook"]'),
	('cancelled cook', '["replies","cancelled~1de0mp00g1","cook"]'),
	('transfer finished credit', ''),
	('transfer finished debit', ''),
	('transfer decided credit', ''),
	('crashed reserve', ''),
	('given', '{"key":"76223a33-d444-8286-af70-15e9b9cf172f","context":"EtB9RYRIHuKtWhbV.W1siYmVybGlufnBOLTlDcHhQIiwxNzk5NDIxNjQ0MDk0MDAxXV0","id":"7825488622542424286","token":"1799421643891000"}');
SELECT pg_catalog.setval('holdfast.holdfast_outbox_checked', 1799421642041148, true);
SELECT pg_catalog.setval('holdfast.holdfast_outbox_later_id_seq', 1, true);
SELECT pg_catalog.setval('holdfast.holdfast_outbox_sequence_seq', 11, true);
ALTER TABLE ONLY holdfast.holdfast_audit
    ADD CONSTRAINT holdfast_audit_pkey PRIMARY KEY (id);
ALTER TABLE ONLY holdfast.holdfast_consumer
    ADD CONSTRAINT holdfast_consumer_pkey PRIMARY KEY (topic, name);
ALTER TABLE ONLY holdfast.holdfast_dead_letter
    ADD CONSTRAINT holdfast_dead_letter_pkey PRIMARY KEY (id);
ALTER TABLE ONLY holdfast.holdfast_fence
    ADD CONSTRAINT holdfast_fence_pkey PRIMARY KEY (resource);
ALTER TABLE ONLY holdfast.holdfast_heartbeat
    ADD CONSTRAINT holdfast_heartbeat_pkey PRIMARY KEY (id, beat);
ALTER TABLE ONLY holdfast.holdfast_history
    ADD CONSTRAINT holdfast_history_pkey PRIMARY KEY (scope, at_ms);
ALTER TABLE ONLY holdfast.holdfast_id_counter
    ADD CONSTRAINT holdfast_id_counter_pkey PRIMARY KEY (name, instance);
ALTER TABLE ONLY holdfast.holdfast_idempotency_record
    ADD CONSTRAINT holdfast_idempotency_record_pkey PRIMARY KEY (scope, id, phase);
ALTER TABLE ONLY holdfast.holdfast_inbox_attempt
    ADD CONSTRAINT holdfast_inbox_attempt_pkey PRIMARY KEY (scope, id, phase);
ALTER TABLE ONLY holdfast.holdfast_inbox_parked
    ADD CONSTRAINT holdfast_inbox_parked_pkey PRIMARY KEY (message_id, scope, topic);
ALTER TABLE ONLY holdfast.holdfast_inbox_session
    ADD CONSTRAINT holdfast_inbox_session_pkey PRIMARY KEY (scope, partition_no);
ALTER TABLE ONLY holdfast.holdfast_lease
    ADD CONSTRAINT holdfast_lease_pkey PRIMARY KEY (scope, name);
ALTER TABLE ONLY holdfast.holdfast_lock
    ADD CONSTRAINT holdfast_lock_pkey PRIMARY KEY (name);
ALTER TABLE ONLY holdfast.holdfast_outbox_floor
    ADD CONSTRAINT holdfast_outbox_floor_pkey PRIMARY KEY (name, version);
ALTER TABLE ONLY holdfast.holdfast_outbox_key_queue
    ADD CONSTRAINT holdfast_outbox_key_queue_pkey PRIMARY KEY (key_queue, name);
ALTER TABLE ONLY holdfast.holdfast_outbox_later
    ADD CONSTRAINT holdfast_outbox_later_pkey PRIMARY KEY (id);
ALTER TABLE ONLY holdfast.holdfast_outbox_parked
    ADD CONSTRAINT holdfast_outbox_parked_pkey PRIMARY KEY (partition_no, sequence);
ALTER TABLE ONLY holdfast.holdfast_outbox
    ADD CONSTRAINT holdfast_outbox_pkey PRIMARY KEY (name, partition_no, sequence);
ALTER TABLE ONLY holdfast.holdfast_placement
    ADD CONSTRAINT holdfast_placement_pkey PRIMARY KEY (subject);
ALTER TABLE ONLY holdfast.holdfast_queue_group
    ADD CONSTRAINT holdfast_queue_group_pkey PRIMARY KEY (id);
ALTER TABLE ONLY holdfast.holdfast_queue_group
    ADD CONSTRAINT holdfast_queue_group_topic_group_name_key UNIQUE (topic, group_name);
ALTER TABLE ONLY holdfast.holdfast_queue_head
    ADD CONSTRAINT holdfast_queue_head_pkey PRIMARY KEY (id);
ALTER TABLE ONLY holdfast.holdfast_queue_message
    ADD CONSTRAINT holdfast_queue_message_pkey PRIMARY KEY (topic, log_offset);
ALTER TABLE ONLY holdfast.holdfast_queue_pending
    ADD CONSTRAINT holdfast_queue_pending_pkey PRIMARY KEY (group_id, partition_no, log_offset);
ALTER TABLE ONLY holdfast.holdfast_queue_topic
    ADD CONSTRAINT holdfast_queue_topic_pkey PRIMARY KEY (topic);
ALTER TABLE ONLY holdfast.holdfast_replica_ack
    ADD CONSTRAINT holdfast_replica_ack_pkey PRIMARY KEY (change_id, replica);
ALTER TABLE ONLY holdfast.holdfast_replica_conflict
    ADD CONSTRAINT holdfast_replica_conflict_pkey PRIMARY KEY (id);
ALTER TABLE ONLY holdfast.holdfast_replica_member
    ADD CONSTRAINT holdfast_replica_member_pkey PRIMARY KEY (replica);
ALTER TABLE ONLY holdfast.holdfast_replica_record
    ADD CONSTRAINT holdfast_replica_record_pkey PRIMARY KEY (collection, record_key);
ALTER TABLE ONLY holdfast.holdfast_replica_sum
    ADD CONSTRAINT holdfast_replica_sum_pkey PRIMARY KEY (bucket);
ALTER TABLE ONLY holdfast.holdfast_schema
    ADD CONSTRAINT holdfast_schema_pkey PRIMARY KEY (id);
ALTER TABLE ONLY holdfast.holdfast_two_phase_log
    ADD CONSTRAINT holdfast_two_phase_log_pkey PRIMARY KEY (name);
ALTER TABLE ONLY holdfast.holdfast_two_phase
    ADD CONSTRAINT holdfast_two_phase_pkey PRIMARY KEY (id);
ALTER TABLE ONLY holdfast.holdfast_two_phase_pruned
    ADD CONSTRAINT holdfast_two_phase_pruned_pkey PRIMARY KEY (log, participant);
ALTER TABLE ONLY holdfast.holdfast_two_phase_receipt
    ADD CONSTRAINT holdfast_two_phase_receipt_pkey PRIMARY KEY (log, participant, begun_at_ms, id);
ALTER TABLE ONLY holdfast.holdfast_work_call
    ADD CONSTRAINT holdfast_work_call_pkey PRIMARY KEY (incarnation, "position");
ALTER TABLE ONLY holdfast.holdfast_work
    ADD CONSTRAINT holdfast_work_pkey PRIMARY KEY (id);
ALTER TABLE ONLY holdfast.holdfast_work_rate_window
    ADD CONSTRAINT holdfast_work_rate_window_pkey PRIMARY KEY (rate_key);
ALTER TABLE ONLY holdfast.holdfast_work_request
    ADD CONSTRAINT holdfast_work_request_pkey PRIMARY KEY (request_id);
ALTER TABLE ONLY holdfast.holdfast_work_runner
    ADD CONSTRAINT holdfast_work_runner_pkey PRIMARY KEY (name, owner);
ALTER TABLE ONLY holdfast.holdfast_work_schedule
    ADD CONSTRAINT holdfast_work_schedule_pkey PRIMARY KEY (name);
ALTER TABLE ONLY holdfast.holdfast_work_signal
    ADD CONSTRAINT holdfast_work_signal_pkey PRIMARY KEY (incarnation, name, id);
CREATE INDEX holdfast_audit_state ON holdfast.holdfast_audit USING btree (state, at_ms, id);
CREATE INDEX holdfast_dead_letter_cause ON holdfast.holdfast_dead_letter USING btree (topic, cause, failed_at_ms, id);
CREATE INDEX holdfast_dead_letter_in_order ON holdfast.holdfast_dead_letter USING btree (source, topic, partition_no) WHERE (is_overtaken = 0);
CREATE INDEX holdfast_dead_letter_key ON holdfast.holdfast_dead_letter USING btree (substr(message_key, 1, 200), failed_at_ms, id);
CREATE INDEX holdfast_dead_letter_retry ON holdfast.holdfast_dead_letter USING btree (source, topic, failed_at_ms) WHERE (retry_requested = 1);
CREATE INDEX holdfast_dead_letter_source ON holdfast.holdfast_dead_letter USING btree (source, failed_at_ms, id);
CREATE INDEX holdfast_dead_letter_subject ON holdfast.holdfast_dead_letter USING btree (substr(headers, (strpos(headers, '"holdfast-subject":"'::text) + 20), 22)) WHERE (strpos(headers, '"holdfast-subject":"'::text) > 0);
CREATE INDEX holdfast_dead_letter_topic ON holdfast.holdfast_dead_letter USING btree (topic, failed_at_ms, id);
CREATE INDEX holdfast_fence_expiry ON holdfast.holdfast_fence USING btree (expires_at_ms) WHERE (expires_at_ms IS NOT NULL);
CREATE INDEX holdfast_history_expiry ON holdfast.holdfast_history USING btree (at_ms);
CREATE INDEX holdfast_idempotency_record_barrier ON holdfast.holdfast_idempotency_record USING btree (scope, ((recorded_at_ms + retention_ms))) WHERE (scope ~~ 'participant/work/%'::text);
CREATE INDEX holdfast_idempotency_record_expiry ON holdfast.holdfast_idempotency_record USING btree (((recorded_at_ms + retention_ms))) WHERE (scope !~~ 'participant/work/%'::text);
CREATE INDEX holdfast_inbox_attempt_started ON holdfast.holdfast_inbox_attempt USING btree (started_at_ms);
CREATE INDEX holdfast_inbox_parked_key_queue ON holdfast.holdfast_inbox_parked USING btree (partition_no, scope, topic, key_queue, sequence);
CREATE INDEX holdfast_inbox_parked_request ON holdfast.holdfast_inbox_parked USING btree (scope) WHERE (request IS NOT NULL);
CREATE INDEX holdfast_lease_member ON holdfast.holdfast_lease USING btree (name) WHERE (name = owner);
CREATE INDEX holdfast_lock_held ON holdfast.holdfast_lock USING btree (listed_hour);
CREATE INDEX holdfast_outbox_key_queue_due ON holdfast.holdfast_outbox_key_queue USING btree (partition_no, name, due_at_ms);
CREATE INDEX holdfast_outbox_later_due ON holdfast.holdfast_outbox_later USING btree (partition_no, name, due_at_ms, id);
CREATE INDEX holdfast_outbox_later_message ON holdfast.holdfast_outbox_later USING btree (message_id);
CREATE INDEX holdfast_outbox_later_subject ON holdfast.holdfast_outbox_later USING btree (substr(headers, (strpos(headers, '"holdfast-subject":"'::text) + 20), 22)) WHERE (strpos(headers, '"holdfast-subject":"'::text) > 0);
CREATE INDEX holdfast_outbox_parked_key_queue ON holdfast.holdfast_outbox_parked USING btree (key_queue, name, sequence);
CREATE INDEX holdfast_queue_message_end ON holdfast.holdfast_queue_message USING btree (topic, expires_at_ms) WHERE (expires_at_ms IS NOT NULL);
CREATE INDEX holdfast_queue_message_subject ON holdfast.holdfast_queue_message USING btree (substr(headers, (strpos(headers, '"holdfast-subject":"'::text) + 20), 22)) WHERE (strpos(headers, '"holdfast-subject":"'::text) > 0);
CREATE INDEX holdfast_queue_topic_swept ON holdfast.holdfast_queue_topic USING btree (topic) WHERE (first_offset > 0);
CREATE INDEX holdfast_replica_ack_at ON holdfast.holdfast_replica_ack USING btree (at_ms);
CREATE INDEX holdfast_replica_conflict_at ON holdfast.holdfast_replica_conflict USING btree (at_ms, id);
CREATE INDEX holdfast_replica_conflict_expiry ON holdfast.holdfast_replica_conflict USING btree (((at_ms + retention_ms)));
CREATE INDEX holdfast_replica_conflict_key ON holdfast.holdfast_replica_conflict USING btree (record_key, at_ms, id);
CREATE INDEX holdfast_replica_conflict_of ON holdfast.holdfast_replica_conflict USING btree (collection, at_ms, id);
CREATE UNIQUE INDEX holdfast_replica_member_self ON holdfast.holdfast_replica_member USING btree (is_self) WHERE (is_self = 1);
CREATE INDEX holdfast_replica_record_changed ON holdfast.holdfast_replica_record USING btree (changed_at_ms);
CREATE INDEX holdfast_replica_record_dead ON holdfast.holdfast_replica_record USING btree (((changed_at_ms + retention_ms))) WHERE (dead = 1);
CREATE INDEX holdfast_replica_record_early ON holdfast.holdfast_replica_record USING btree (collection) WHERE (is_early = 1);
CREATE INDEX holdfast_replica_record_hash ON holdfast.holdfast_replica_record USING btree (key_hash, digest);
CREATE INDEX holdfast_two_phase_expiry ON holdfast.holdfast_two_phase USING btree (((begun_at_ms + retention_ms))) WHERE ((decision = 'abort'::text) AND (finished_at_ms IS NOT NULL));
CREATE INDEX holdfast_two_phase_finished ON holdfast.holdfast_two_phase USING btree (log, decision, begun_at_ms, id) WHERE (finished_at_ms IS NOT NULL);
CREATE INDEX holdfast_two_phase_open ON holdfast.holdfast_two_phase USING btree (log, begun_at_ms, id) WHERE (finished_at_ms IS NULL);
CREATE INDEX holdfast_work_cause ON holdfast.holdfast_work USING btree (name, cause, started_at_ms, id) WHERE (cause IS NOT NULL);
CREATE INDEX holdfast_work_deadline ON holdfast.holdfast_work USING btree (name, deadline_at_ms) WHERE ((deadline_at_ms IS NOT NULL) AND (poll_at_ms IS NOT NULL) AND (urgency < 10000) AND ((begun = 1) OR (COALESCE(dedup, 'unique'::text) = 'unique'::text)));
CREATE UNIQUE INDEX holdfast_work_dedup ON holdfast.holdfast_work USING btree (name, dedup_key, (
CASE
    WHEN (dedup = 'unique'::text) THEN 0
    WHEN ((dedup = 'debounce'::text) AND (begun = 0)) THEN 1
    ELSE NULL::integer
END)) WHERE ((dedup IS NOT NULL) AND (ended_at_ms IS NULL));
CREATE INDEX holdfast_work_dedup_key ON holdfast.holdfast_work USING btree (dedup_key, started_at_ms, id) WHERE (dedup_key > ''::text);
CREATE INDEX holdfast_work_ended ON holdfast.holdfast_work USING btree (ended_at_ms) WHERE (ended_at_ms IS NOT NULL);
CREATE INDEX holdfast_work_expiry ON holdfast.holdfast_work USING btree ((((ended_at_ms +
CASE
    WHEN ((cause IS NOT NULL) AND (failure_retention_ms IS NOT NULL)) THEN failure_retention_ms
    WHEN ((cause IS NOT NULL) AND (retention_ms > '2592000000'::bigint)) THEN retention_ms
    WHEN (cause IS NOT NULL) THEN '2592000000'::bigint
    WHEN (retention_ms IS NOT NULL) THEN retention_ms
    WHEN ((kind = 'job'::text) AND (phase = 'completed'::text)) THEN (86400000)::bigint
    ELSE '2592000000'::bigint
END) + kept_ms))) WHERE (((ended_at_ms +
CASE
    WHEN ((cause IS NOT NULL) AND (failure_retention_ms IS NOT NULL)) THEN failure_retention_ms
    WHEN ((cause IS NOT NULL) AND (retention_ms > '2592000000'::bigint)) THEN retention_ms
    WHEN (cause IS NOT NULL) THEN '2592000000'::bigint
    WHEN (retention_ms IS NOT NULL) THEN retention_ms
    WHEN ((kind = 'job'::text) AND (phase = 'completed'::text)) THEN (86400000)::bigint
    ELSE '2592000000'::bigint
END) + kept_ms) IS NOT NULL);
CREATE INDEX holdfast_work_held ON holdfast.holdfast_work USING btree (name) WHERE ((held_epoch IS NOT NULL) AND (phase <> 'forward'::text));
CREATE INDEX holdfast_work_interrupted ON holdfast.holdfast_work USING btree (name) WHERE (interruptions >= 3);
CREATE INDEX holdfast_work_key ON holdfast.holdfast_work USING btree (work_key, started_at_ms, id) WHERE (work_key > ''::text);
CREATE INDEX holdfast_work_key_limits ON holdfast.holdfast_work USING btree (name, COALESCE(work_key, ''::text), started_at_ms, place) WHERE (COALESCE(key_concurrency, key_rate) IS NOT NULL);
CREATE INDEX holdfast_work_mismatched ON holdfast.holdfast_work USING btree (name) WHERE (mismatched_at_ms IS NOT NULL);
CREATE INDEX holdfast_work_parent ON holdfast.holdfast_work USING btree (parent_id) WHERE (parent_id > ''::text);
CREATE INDEX holdfast_work_parked ON holdfast.holdfast_work USING btree (parked_at_ms) WHERE (parked_at_ms IS NOT NULL);
CREATE INDEX holdfast_work_poll ON holdfast.holdfast_work USING btree (name, poll_at_ms) WHERE ((poll_at_ms IS NOT NULL) AND (urgency >= 0));
CREATE INDEX holdfast_work_rate_window_expiry ON holdfast.holdfast_work_rate_window USING btree (((window_at_ms + window_ms)));
CREATE INDEX holdfast_work_ready ON holdfast.holdfast_work USING btree (name, urgency, work_key, poll_at_ms, place) WHERE ((poll_at_ms IS NOT NULL) AND (work_key IS NOT NULL) AND (is_ready = 1));
CREATE INDEX holdfast_work_request_id ON holdfast.holdfast_work_request USING btree (COALESCE(id, request_id));
CREATE INDEX holdfast_work_request_order ON holdfast.holdfast_work_request USING btree (name, number);
CREATE INDEX holdfast_work_runner_owner ON holdfast.holdfast_work_runner USING btree (owner);
CREATE INDEX holdfast_work_schedule_declared ON holdfast.holdfast_work_schedule USING btree (name) WHERE (is_declared = 1);
CREATE INDEX holdfast_work_schedule_key ON holdfast.holdfast_work_schedule USING btree (work_key) WHERE (work_key IS NOT NULL);
CREATE INDEX holdfast_work_schedule_kind ON holdfast.holdfast_work_schedule USING btree (work_name, name);
CREATE INDEX holdfast_work_schedule_next ON holdfast.holdfast_work_schedule USING btree (work_name, next_at_ms) WHERE ((next_at_ms IS NOT NULL) AND (paused_by IS NULL));
CREATE INDEX holdfast_work_schedule_subject ON holdfast.holdfast_work_schedule USING btree (subject) WHERE (subject IS NOT NULL);
CREATE INDEX holdfast_work_schedule_tick ON holdfast.holdfast_work_schedule USING btree (last_tick_ms);
CREATE INDEX holdfast_work_signal_order ON holdfast.holdfast_work_signal USING btree (incarnation, number);
CREATE INDEX holdfast_work_signal_unread ON holdfast.holdfast_work_signal USING btree (unread_in, number) WHERE (unread_in IS NOT NULL);
CREATE INDEX holdfast_work_state ON holdfast.holdfast_work USING btree (state, name, started_at_ms, id) WHERE (state IS NOT NULL);
CREATE INDEX holdfast_work_subject ON holdfast.holdfast_work USING btree (subject) WHERE (subject IS NOT NULL);
CREATE INDEX holdfast_work_timed ON holdfast.holdfast_work USING btree (state, name, poll_at_ms) WHERE (state = ANY (ARRAY['scheduled'::text, 'waiting'::text]));
CREATE INDEX holdfast_work_unready ON holdfast.holdfast_work USING btree (name, poll_at_ms) WHERE ((poll_at_ms IS NOT NULL) AND (work_key IS NOT NULL) AND (is_ready = 0));
CREATE INDEX holdfast_work_urgency ON holdfast.holdfast_work USING btree (name, urgency, poll_at_ms, place) WHERE ((poll_at_ms IS NOT NULL) AND (priority >= 0));
CREATE TRIGGER holdfast_count AFTER INSERT OR DELETE OR UPDATE ON holdfast.holdfast_replica_record FOR EACH ROW EXECUTE FUNCTION holdfast.holdfast_replica_count();
CREATE TRIGGER holdfast_count_all AFTER TRUNCATE ON holdfast.holdfast_replica_record FOR EACH STATEMENT EXECUTE FUNCTION holdfast.holdfast_replica_count();
CREATE CONSTRAINT TRIGGER holdfast_outbox_renumber AFTER INSERT ON holdfast.holdfast_outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (((new.is_provisional = 1) AND (current_setting('transaction_isolation'::text) = 'read committed'::text))) EXECUTE FUNCTION holdfast.holdfast_outbox_renumber();
UPDATE holdfast.holdfast_two_phase SET participants = replace(participants, '7728457100658362170/5', (select (pg_control_system()).system_identifier || '/' || oid from pg_database where datname = current_database()));
COMMIT;
BEGIN;
INSERT INTO public.effect SELECT ('("transfer decided debit","")'::public.effect).*;
INSERT INTO holdfast.holdfast_two_phase_receipt SELECT ('(e0da41c3e12126d7,bank,1799421643875,3c044b4b90f19ff9a31f7c66)'::holdfast.holdfast_two_phase_receipt).*;
PREPARE TRANSACTION 'holdfast:e0da41c3e12126d7:3c044b4b90f19ff9a31f7c66:bank';
BEGIN;
INSERT INTO public.effect SELECT ('("transfer undecided debit","")'::public.effect).*;
INSERT INTO holdfast.holdfast_two_phase_receipt SELECT ('(e0da41c3e12126d7,bank,1799421643878,5f4b47c7a497575576d9fe9d)'::holdfast.holdfast_two_phase_receipt).*;
PREPARE TRANSACTION 'holdfast:e0da41c3e12126d7:5f4b47c7a497575576d9fe9d:bank';
