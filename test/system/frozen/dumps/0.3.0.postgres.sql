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
CREATE FUNCTION holdfast.holdfast_can_update(of_table regclass, names name[], types oid[]) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
declare
  has_trigger boolean;
  has_types boolean;
begin
  select
    exists (
      select from pg_catalog.pg_trigger where tgrelid = of_table and tgtype & 16 = 16 and tgtype & 3 <> 3 and not tgisinternal
    ),
    count(*) = cardinality(names)
  into has_trigger, has_types
  from pg_catalog.pg_attribute
  where attrelid = of_table and attname = any(names) and atttypid = types[array_position(names, attname)];
  if has_trigger then
    raise '% has a new trigger, so holdfast will repeat this transaction', of_table using errcode = '42809';
  end if;
  return has_types and current_setting('transaction_isolation') = 'read committed';
end $$;
CREATE FUNCTION holdfast.holdfast_fence_check(row_name text, own_token bigint, own_holder text, may_restart boolean, is_late boolean) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  problem text;
  previous_role text := nullif(current_setting('holdfast.role', true), '');
begin
  if current_setting('transaction_read_only') = 'off' then
    if is_late and current_setting('transaction_isolation') <> 'read committed' then
      perform from "holdfast"."holdfast_fence" where resource = row_name and token >= own_token;
      if not found then problem := 'snapshot'; end if;
    end if;
    if problem is null then
      select case when holder <> own_holder and (token >= own_token or may_restart) then token::text end
      into problem from "holdfast"."holdfast_fence" where resource = row_name for share;
    end if;
  end if;
  if problem is not null then
    raise 'stale fence % %', encode(convert_to(own_holder, 'UTF8'), 'hex'), problem using errcode = 'HF001';
  end if;
  if previous_role <> current_setting('role') then perform set_config('role', previous_role, true); end if;
  return true;
end $$;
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
CREATE FUNCTION holdfast.holdfast_work_receipt(is_intact boolean, of_incarnation bigint, at_position text, of_kind text, at_stage integer, began_ms bigint, settled_ms bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  is_writable boolean := current_setting('transaction_read_only') = 'off';
  previous_role text := nullif(current_setting('holdfast.role', true), '');
begin
  if is_writable then
    if not is_intact then raise 'the store has lost earlier writes of this work' using errcode = 'HF002'; end if;
    insert into "holdfast"."holdfast_work_call" (
      incarnation, position, step, begin_order, began_at_ms, settled_at_ms, stage, kind, outcome, ids_drawn, attempts, failures
    ) values (of_incarnation, at_position, '', 0, began_ms, settled_ms, at_stage, of_kind, 'done', 0, 0, 0);
  end if;
  if previous_role <> current_setting('role') then perform set_config('role', previous_role, true); end if;
  return is_writable;
end $$;
CREATE FUNCTION holdfast.holdfast_work_renumber() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
declare
  latest bigint;
  inserted_by xid;
begin
  if right(tg_table_name, 7) = 'request' then
    if exists (
      select from "holdfast"."holdfast_work_runner" where name = new.name and owner = '' and strpos(limits, '"ordered":true') > 0
    ) then
      update "holdfast"."holdfast_work_request" set number = default where request_id = new.request_id;
    end if;
    return null;
  end if;
  latest := greatest(
    (select order_number from "holdfast"."holdfast_work"
      where name = new.name and work_key = new.work_key and is_behind = 1 and (ended_at_ms is null or held_epoch is not null)
      order by order_number desc limit 1),
    (select number from "holdfast"."holdfast_work_request" where name = new.name order by number desc limit 1)
  );
  if latest > new.order_number then
    select xmin into inserted_by from "holdfast"."holdfast_work"
    where id = new.id and coalesce(order_number = new.order_number, false);
    if found then
      latest := greatest(latest + 1, (date_part('epoch', clock_timestamp()) * 1000000)::bigint);
      update "holdfast"."holdfast_work"
      set order_number = latest
      where name = new.name and work_key = new.work_key and is_behind = 1 and (ended_at_ms is null or held_epoch is not null)
        and order_number = new.order_number and xmin = inserted_by;
    end if;
  end if;
  return null;
end $$;
CREATE FUNCTION holdfast.holdfast_work_take(of_kind text, of_urgency integer, of_context text, from_ms bigint, from_place integer, now_ms bigint, wanted integer, searched_max integer, input_bytes_max integer) RETURNS TABLE(id text, incarnation bigint, input text, input_check smallint, poll_at_ms bigint, place integer)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_column
begin
  if exists (select from "holdfast"."holdfast_lease" where scope = 'paused' and name = 'work/' || of_kind) then return; end if;
  return query
  with taken as materialized (
    select locked.at, head.poll_at_ms
    from (
      select ctid as at, poll_at_ms
      from "holdfast"."holdfast_work"
      where name = of_kind and urgency = of_urgency and (poll_at_ms, place) >= (from_ms, from_place) and poll_at_ms <= now_ms
        and poll_at_ms is not null and priority >= 0
        and (xmax = '0' or (
          age(xmax) > (select age(pg_snapshot_xmax(pg_current_snapshot())::xid))
            and xmax <> all(array(select pg_snapshot_xip(pg_current_snapshot())::xid))
        ))
      order by poll_at_ms, place
      limit searched_max
    ) as head
    cross join lateral (
      select ctid as at
      from "holdfast"."holdfast_work"
      where ctid = head.at and coalesce(
        poll_at_ms = head.poll_at_ms and epoch = 0 and events = 0 and kind = 'job' and parent_id is null
          and deadline_at_ms is null and is_behind is null and coalesce(dedup, 'unique') = 'unique'
          and context is not distinct from of_context
          and coalesce(octet_length(input), 0) <= input_bytes_max
          and not starts_with(coalesce(input, ''), '{"$holdfast":"refused start","value":'),
        false)
      for update skip locked
    ) as locked
    limit wanted
  )
  update "holdfast"."holdfast_work" as s
  set phase = 'completed', begun = 1, is_ready = 0, due_at_ms = null, claimed_at_ms = now_ms, ended_at_ms = now_ms
  from taken
  where s.ctid = taken.at
  returning s.id, s.incarnation, s.input, s.input_check, taken.poll_at_ms, s.place;
end $_$;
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
    expires_at_ms bigint,
    namespace text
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
    subject text,
    order_number bigint,
    is_behind smallint,
    is_unseen smallint,
    throttled_until_ms bigint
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
    validations integer,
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
	('d5448077-c772-4052-b216-289cec5d46bf', 1799541175726, 'ada', 'data.erase', '{"subject":"eve"}', 'done', '{"done":1,"skipped":0,"failed":0,"unknown":0}', '[{"id":"1 message with the subject eve","outcome":"done","reason":null}]', NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_consumer VALUES
	('orders', 'mail', 'mail', 0, NULL, NULL, 0, NULL, NULL, 0, 'TaBtTxR5ldzt_EUfaUiip19R-fGa58eS7biWlQ104D8'),
	('members', 'greet', 'greet', 0, NULL, NULL, 0, NULL, NULL, 0, '2sioaee4rWe7F2PfGD1YXQ7zQO9Lc1OZXUhCtD3_9Cg'),
	('orders', 'billing', 'billing', 0, NULL, NULL, 0, NULL, NULL, 0, 'TaBtTxR5ldzt_EUfaUiip19R-fGa58eS7biWlQ104D8'),
	('tickets', 'kitchen', 'kitchen', 0, NULL, NULL, 0, NULL, NULL, 0, NULL),
	('replies', 'sagas', 'sagas', 0, NULL, NULL, 0, NULL, NULL, 0, NULL);
INSERT INTO holdfast.holdfast_dead_letter VALUES
	('01a2fd03-38c4-8000-ad62-cf728038610a', 'inbox/billing', 7, 1, 0, NULL, 0, 1799541176518, 1799541176006, 'dead', 'orders', 'dead', '{"type":"placed","data":{"key":"dead","name":"dead"}}', '{"holdfast-retention":"315360000000,"}', 'no such customer', '924c9702de', '{"group":"924c9702de","headline":"no such customer","name":"HoldfastError","message":"no such customer","code":"MESSAGE_INVALID","outcome":"not-applied"}');
INSERT INTO holdfast.holdfast_fence VALUES
	('audit', 1799541175733000, 'host:16884:3:ad7b7507-71dc/1', 'postgres locks', 1799545200000, '1b433a48bb2748af8d817e4cfcea6bbb'),
	('import', 1799541176725000, 'host:16884:13:ad7b7507-71dc/1', NULL, NULL, '1b433a48bb2748af8d817e4cfcea6bbb');
INSERT INTO holdfast.holdfast_heartbeat VALUES
	('92102732-f551-4836-b649-a320ffa77290', 1, 1799541185256, 10000),
	('a223fe84-1c1e-4dfe-b54e-2f6c4ac3d75d', 2, 1799541185495, 10000),
	('1f8a0f72-e54a-4524-8f4a-70bf44e8fb88', 0, 1799541185810, 10000),
	('45f1ed9e-758a-4c98-b5a5-737af16e56bd', 4, 1799541186097, 10000),
	('7e53d8a4-cb81-4da0-b736-b246da5c92d3', 4, 1799541186827, 10000);
INSERT INTO holdfast.holdfast_history VALUES
	(1799541120000, 'inbox/greet/members', 3, 0, 0, 0, NULL, NULL),
	(1799541120000, 'work/digest', 1, 0, 0, 0, NULL, NULL),
	(1799541120000, 'work/deliver', 1, 1, 0, 0, NULL, NULL),
	(1799541120000, '', 14, 4, 2, 820, NULL, NULL),
	(1799541120000, 'inbox/billing/orders', 1, 1, 1, 497, NULL, NULL),
	(1799541120000, 'inbox/kitchen/tickets', 2, 0, 0, 0, NULL, NULL),
	(1799541120000, 'inbox/mail/orders', 0, 0, 0, 497, NULL, NULL),
	(1799541120000, 'work/checkout', 1, 2, 1, 0, NULL, NULL),
	(1799541120000, 'work/hold', 0, 0, 0, 820, NULL, NULL),
	(1799541120000, 'work/remind', 2, 0, 0, 572, NULL, NULL),
	(1799541120000, 'work/stamp', 3, 0, 0, 574, NULL, NULL);
INSERT INTO holdfast.holdfast_id_counter VALUES
	('members', 0, 4096, 54751012, '0x322e6f11abb8c837'),
	('ids', 0, 0, NULL, '0x75631ae22d32fd6d'),
	('ids', 1, 1034099308027, 54751012, NULL);
INSERT INTO holdfast.holdfast_idempotency_record VALUES
	('once', 'k', 'ada', 0, 'dCNOmK_nSY-12vHzasLXiswzlGT5UHA7jAGYkvmCuQs {"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', 1799541175997, 315360000000),
	('inbox/kitchen', 'cancelled~xjie21wx2/cook:do', 'tickets', 1, 'type:create', 1799541176472, 604800000),
	('inbox/kitchen', 'asking~2h8hhiywdy/cook:do', 'tickets', 1, 'type:create', 1799541176473, 604800000),
	('command/cook/do', 'asking~2h8hhiywdy', '', 0, 'inbox/kitchen/tickets', 1799541176479, 315360000000),
	('command/cook/do', 'cancelled~xjie21wx2', '', 0, 'inbox/kitchen/tickets', 1799541176479, 315360000000),
	('participant/messages', 'cancelled~xjie21wx2', '', 0, NULL, 1799541176482, 315360000000),
	('participant/messages', 'cancelled~xjie21wx2', 'cook/do', 0, NULL, 1799541176482, 315360000000),
	('participant/messages', 'asking~2h8hhiywdy', '', 0, NULL, 1799541176484, 315360000000),
	('participant/messages', 'asking~2h8hhiywdy', 'cook/do', 0, NULL, 1799541176484, 315360000000),
	('inbox/billing', 'handled', 'orders', 1, 'type:placed', 1799541176493, 315360000000),
	('inbox/billing', 'dead', 'orders', 1, 'type:placed', 1799541176515, 315360000000);
INSERT INTO holdfast.holdfast_inbox_parked VALUES
	('inbox/billing', 'orders', 1, 'key parked', 1799541176360001, 2, 1799541176068, 1799605354842, '1799541176007', 'parked', 'parked', '{"holdfast-retention":"315360000000,"}', '{"type":"placed","data":{"key":"parked","name":"parked"}}', '{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}', 0, 0, NULL),
	('inbox/billing', 'orders', 1, 'key parked', 1799541176360002, 1, 1799541176068, 1799541176523, '1799541176009', 'behind', 'parked', '{"holdfast-retention":"315360000000,"}', '{"type":"placed","data":{"key":"parked","name":"behind"}}', NULL, 0, 0, NULL);
INSERT INTO holdfast.holdfast_inbox_session VALUES
	('inbox/billing/orders', 0, 'host:16884:16:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 1, 'host:16884:16:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 2, 'host:16884:16:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 3, 'host:16884:16:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 4, 'host:16884:16:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 5, 'host:16884:16:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 6, 'host:16884:16:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/billing/orders', 7, 'host:16884:16:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 0, 'host:16884:17:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 1, 'host:16884:17:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 2, 'host:16884:17:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 3, 'host:16884:17:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 4, 'host:16884:17:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 5, 'host:16884:17:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 6, 'host:16884:17:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/kitchen/tickets', 7, 'host:16884:17:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 0, 'host:16884:18:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 1, 'host:16884:18:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 2, 'host:16884:18:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 3, 'host:16884:18:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 4, 'host:16884:18:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 5, 'host:16884:18:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 6, 'host:16884:18:ad7b7507-71dc', NULL, NULL, NULL, NULL),
	('inbox/sagas/replies', 7, 'host:16884:18:ad7b7507-71dc', NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_lease VALUES
	('drained', 'inbox/mail/orders', 'drain', 1, 1799541175340, 600000, NULL, NULL),
	('drained', 'outbox/default', 'drain', 1, 1799541175340, 600000, NULL, NULL),
	('inbox/greet/members', '0', 'host:16884:6:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175681),
	('inbox/mail/orders', '0', 'host:16884:2:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175356),
	('inbox/mail/orders', '1', 'host:16884:2:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175356),
	('inbox/mail/orders', '2', 'host:16884:2:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175356),
	('inbox/mail/orders', '3', 'host:16884:2:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175356),
	('inbox/mail/orders', '4', 'host:16884:2:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175356),
	('inbox/mail/orders', '5', 'host:16884:2:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175356),
	('inbox/mail/orders', '6', 'host:16884:2:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175356),
	('inbox/mail/orders', '7', 'host:16884:2:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175356),
	('inbox/greet/members', '1', 'host:16884:6:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175681),
	('drained', 'inbox/greet/members', 'drain', 1, 1799541175666, 600000, NULL, NULL),
	('inbox/kitchen/tickets', '0', 'host:16884:17:ad7b7507-71dc', 2, 1799541186841, 10000, NULL, 1799541176585),
	('inbox/greet/members', '2', 'host:16884:6:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175681),
	('inbox/greet/members', '3', 'host:16884:6:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175681),
	('inbox/greet/members', '4', 'host:16884:6:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175681),
	('inbox/greet/members', '5', 'host:16884:6:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175681),
	('inbox/greet/members', '6', 'host:16884:6:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175681),
	('inbox/greet/members', '7', 'host:16884:6:ad7b7507-71dc', 1, 0, 10000, NULL, 1799541175681),
	('drained', 'work/deliver', 'drain', 1, 1799541175978, 600000, NULL, NULL),
	('drained', 'work/remind', 'drain', 1, 1799541175978, 600000, NULL, NULL),
	('inbox/kitchen/tickets', '1', 'host:16884:17:ad7b7507-71dc', 2, 1799541186841, 10000, NULL, 1799541176585),
	('inbox/kitchen/tickets', '2', 'host:16884:17:ad7b7507-71dc', 2, 1799541186841, 10000, NULL, 1799541176585),
	('inbox/kitchen/tickets', '3', 'host:16884:17:ad7b7507-71dc', 2, 1799541186841, 10000, NULL, 1799541176585),
	('inbox/kitchen/tickets', '4', 'host:16884:17:ad7b7507-71dc', 2, 1799541186841, 10000, NULL, 1799541176585),
	('inbox/kitchen/tickets', '5', 'host:16884:17:ad7b7507-71dc', 2, 1799541186841, 10000, NULL, 1799541176585),
	('inbox/kitchen/tickets', '6', 'host:16884:17:ad7b7507-71dc', 2, 1799541186841, 10000, NULL, 1799541176585),
	('inbox/kitchen/tickets', '7', 'host:16884:17:ad7b7507-71dc', 2, 1799541186841, 10000, NULL, 1799541176585),
	('inbox/sagas/replies', '0', 'host:16884:18:ad7b7507-71dc', 2, 1799541186856, 10000, NULL, 1799541176585),
	('inbox/sagas/replies', '1', 'host:16884:18:ad7b7507-71dc', 2, 1799541186856, 10000, NULL, 1799541176585),
	('drained', 'work/digest', 'drain', 1, 1799541175666, 600000, NULL, NULL),
	('drained', 'work/hold', 'drain', 1, 1799541175666, 600000, NULL, NULL),
	('drained', 'work/stamp', 'drain', 1, 1799541175978, 600000, NULL, NULL),
	('drained', 'inbox/billing/orders', 'drain', 1, 1799541176567, 600000, NULL, NULL),
	('drained', 'inbox/kitchen/tickets', 'drain', 1, 1799541176568, 600000, NULL, NULL),
	('drained', 'inbox/sagas/replies', 'drain', 1, 1799541176568, 600000, NULL, NULL),
	('drained', 'schedule/report', 'drain', 1, 1799541176568, 600000, NULL, NULL),
	('drained', 'work/checkout', 'drain', 1, 1799541176568, 600000, NULL, NULL),
	('drained', 'work/child', 'drain', 1, 1799541176568, 600000, NULL, NULL),
	('drained', 'work/index', 'drain', 1, 1799541176568, 600000, NULL, NULL),
	('drained', 'work/report', 'drain', 1, 1799541176568, 600000, NULL, NULL),
	('inbox/kitchen/tickets/members', 'host:16884:17:ad7b7507-71dc', 'host:16884:17:ad7b7507-71dc', 1, 1799541186820, 10000, NULL, NULL),
	('inbox/billing/orders', '0', 'host:16884:16:ad7b7507-71dc', 2, 1799541186821, 10000, NULL, 1799541176582),
	('inbox/billing/orders', '1', 'host:16884:16:ad7b7507-71dc', 2, 1799541186822, 10000, NULL, 1799541176582),
	('inbox/billing/orders', '2', 'host:16884:16:ad7b7507-71dc', 2, 1799541186822, 10000, NULL, 1799541176582),
	('inbox/billing/orders', '3', 'host:16884:16:ad7b7507-71dc', 2, 1799541186822, 10000, NULL, 1799541176582),
	('inbox/billing/orders', '4', 'host:16884:16:ad7b7507-71dc', 2, 1799541186822, 10000, NULL, 1799541176582),
	('inbox/billing/orders', '5', 'host:16884:16:ad7b7507-71dc', 2, 1799541186822, 10000, NULL, 1799541176582),
	('inbox/billing/orders', '6', 'host:16884:16:ad7b7507-71dc', 2, 1799541186822, 10000, NULL, 1799541176582),
	('inbox/billing/orders', '7', 'host:16884:16:ad7b7507-71dc', 2, 1799541186822, 10000, NULL, 1799541176582),
	('work-runners/members', 'host:16884:14:ad7b7507-71dc', 'host:16884:14:ad7b7507-71dc', 1, 1799541186780, 10000, '7e53d8a4-cb81-4da0-b736-b246da5c92d3', NULL),
	('inbox/billing/orders/members', 'host:16884:16:ad7b7507-71dc', 'host:16884:16:ad7b7507-71dc', 1, 1799541186805, 10000, NULL, NULL),
	('outbox/default', 'mover', 'host:16884:15:ad7b7507-71dc', 1, 1799541186827, 10000, '7e53d8a4-cb81-4da0-b736-b246da5c92d3', NULL),
	('outbox/default/members', 'host:16884:15:ad7b7507-71dc', 'host:16884:15:ad7b7507-71dc', 1, 1799541186827, 10000, '7e53d8a4-cb81-4da0-b736-b246da5c92d3', NULL),
	('inbox/sagas/replies/members', 'host:16884:18:ad7b7507-71dc', 'host:16884:18:ad7b7507-71dc', 1, 1799541186842, 10000, NULL, NULL),
	('inbox/sagas/replies', '2', 'host:16884:18:ad7b7507-71dc', 2, 1799541186856, 10000, NULL, 1799541176585),
	('inbox/sagas/replies', '3', 'host:16884:18:ad7b7507-71dc', 2, 1799541186856, 10000, NULL, 1799541176585),
	('inbox/sagas/replies', '4', 'host:16884:18:ad7b7507-71dc', 2, 1799541186856, 10000, NULL, 1799541176585),
	('inbox/sagas/replies', '5', 'host:16884:18:ad7b7507-71dc', 2, 1799541186856, 10000, NULL, 1799541176585),
	('inbox/sagas/replies', '6', 'host:16884:18:ad7b7507-71dc', 2, 1799541186856, 10000, NULL, 1799541176585),
	('inbox/sagas/replies', '7', 'host:16884:18:ad7b7507-71dc', 2, 1799541186856, 10000, NULL, 1799541176585);
INSERT INTO holdfast.holdfast_lock VALUES
	('audit', 1799541175733000, '[]', 1799541175733, 499873),
	('import', 1799541176725000, '[{"mode": "exclusive", "ageMs": 0, "limit": 1, "behind": 0, "holder": "host:16884:13:ad7b7507-71dc/1", "leftMs": 5000}]', 1799541176725, 499873);
INSERT INTO holdfast.holdfast_outbox VALUES
	('replica', 6, 0, 10, 1799541176934, NULL, '9a03706f-2fd1-4075-9720-e904944c90eb', 'replica.default', 'EtB9RYRIHuKtWhbV', '{"v":1,"kind":"change","from":"berlin","at":"01a2fd033a4e-0000-berlin","collection":"cart","key":"ada","state":{"context":[["berlin~e0S6LRSr",1799541176910001]],"alive":[["berlin~e0S6LRSr",1799541176910001,{"at":"01a2fd033a4e-0000-berlin","value":"soup"}]]}}', NULL, NULL),
	('default', 9, 1, 11, 1799541176939, NULL, 'faf7f8d6-0cf2-4410-af33-c09404bd57ba', 'orders', 'parked', '{"type":"placed","data":{"key":"parked","name":"unsent"}}', '{"holdfast-retention":"315360000000,"}', NULL);
INSERT INTO holdfast.holdfast_outbox_floor VALUES
	('default', 3, '1799541174.75101 base/5/16461', '{9,9,9,9,9,9,9,9,9,9,9,9,9,9,9,9}', 9, 9, '{}');
INSERT INTO holdfast.holdfast_outbox_later VALUES
	(1, 'default', 13, 1799627576011, 1799541176011, 'delayed', 'orders', 'delayed', '{"type":"placed","data":{"key":"delayed","name":"delayed"}}', '{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast.holdfast_queue_group VALUES
	(38674926900492, 'orders', 'mail', 8, '1b433a48bb2748af8d817e4cfcea6bbb.0', NULL),
	(140611026737873, 'members', 'greet', 8, '1b433a48bb2748af8d817e4cfcea6bbb.0', NULL),
	(104377635591431, 'tickets', 'kitchen', 8, '1b433a48bb2748af8d817e4cfcea6bbb.0', NULL),
	(101948386712090, 'orders', 'billing', 8, '1b433a48bb2748af8d817e4cfcea6bbb.0', NULL),
	(110055038167414, 'replies', 'sagas', 8, '1b433a48bb2748af8d817e4cfcea6bbb.0', NULL);
INSERT INTO holdfast.holdfast_queue_head VALUES
	(1, 9, NULL);
INSERT INTO holdfast.holdfast_queue_message VALUES
	(0, 1799541175376, 1799541175456, 15, 1, 'members', 'd24edfd8-5890-4254-a41c-a2e0be26903a', 'club', '{"type":"joined","data":"ada"}', '{"holdfast-retention":"31557600000000,","holdfast-subject":"_e5DDUC9V97qwYbNl5ADPQ"}', NULL),
	(1, 1799541175380, 1799541175456, 15, 1, 'members', '7e215b72-ea72-480e-9c5c-6d2832b5d92d', 'club', '{"type":"joined","data":"bob"}', '{"holdfast-retention":"31557600000000,","holdfast-subject":"gbY32PzSxtpjWeaWMROhFw"}', NULL),
	(3, 1799541176004, 1799541176068, 13, 0, 'orders', 'handled', 'handled', '{"type":"placed","data":{"key":"handled","name":"handled"}}', '{"holdfast-retention":"315360000000,"}', NULL),
	(4, 1799541176006, 1799541176068, 7, 0, 'orders', 'dead', 'dead', '{"type":"placed","data":{"key":"dead","name":"dead"}}', '{"holdfast-retention":"315360000000,"}', NULL),
	(5, 1799541176007, 1799541176068, 9, 0, 'orders', 'parked', 'parked', '{"type":"placed","data":{"key":"parked","name":"parked"}}', '{"holdfast-retention":"315360000000,"}', NULL),
	(6, 1799541176009, 1799541176068, 9, 0, 'orders', 'behind', 'parked', '{"type":"placed","data":{"key":"parked","name":"behind"}}', '{"holdfast-retention":"315360000000,"}', NULL),
	(7, 1799541176374, 1799541176384, 15, 0, 'tickets', 'cancelled~xjie21wx2/cook:do', 'cancelled', '{"type":"create","data":"cancelled"}', '{"holdfast-reply-topic":"replies","holdfast-saga":"cancelled~xjie21wx2","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}', NULL),
	(8, 1799541176374, 1799541176384, 11, 0, 'tickets', 'asking~2h8hhiywdy/cook:do', 'asking', '{"type":"create","data":"asking"}', '{"holdfast-reply-topic":"replies","holdfast-saga":"asking~2h8hhiywdy","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}', NULL);
INSERT INTO holdfast.holdfast_queue_pending VALUES
	(38674926900492, 3, 1799541176068, 5),
	(38674926900492, 4, 1799541176068, 7),
	(38674926900492, 5, 1799541176068, 1),
	(38674926900492, 6, 1799541176068, 1);
INSERT INTO holdfast.holdfast_queue_topic VALUES
	('members', 1, 0, 1),
	('tickets', 0, 0, 0),
	('orders', 0, 0, 0),
	('replies', 0, 0, 0);
INSERT INTO holdfast.holdfast_replica_change VALUES
	(301, 1, 1057301169520);
INSERT INTO holdfast.holdfast_replica_member VALUES
	('berlin', 1, '{"set":"default","members":["berlin","paris"]}', NULL, NULL, 0, NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_replica_record VALUES
	('cart', 'ada', '[["berlin~e0S6LRSr",1799541176910001]]', '[["berlin~e0S6LRSr",1799541176910001,{"at":"01a2fd033a4e-0000-berlin","value":"soup"}]]', 0, 20686664205384, 149491370919280, 1799541176915, 0, NULL);
INSERT INTO holdfast.holdfast_schema VALUES
	(1, 3, 2, '1b433a48bb2748af8d817e4cfcea6bbb');
INSERT INTO holdfast.holdfast_two_phase VALUES
	('b9c64b8f8456de983d2650f7', '1186b044de25c09e', 'commit', '{"bank":"7728970490219778565/5"}', '124fe1cc-b2f2-4743-b958-f6026475fafd', 1799541176637, 1799541176648, 1799541176675, NULL, 942, 315360000000),
	('46ba46cb967a85ec3def46a7', '1186b044de25c09e', 'commit', '{"bank":"7728970490219778565/5"}', '124fe1cc-b2f2-4743-b958-f6026475fafd', 1799541176701, 1799541176706, NULL, NULL, 946, 315360000000);
INSERT INTO holdfast.holdfast_two_phase_log VALUES
	('default', '1186b044de25c09e', '{"shop":"7728970490219778565/5 54751012 7728970490219778565/5 54751012","bank":"7728970490219778565/5 54751012 7728970490219778565/5 54751012"}', 0);
INSERT INTO holdfast.holdfast_two_phase_receipt VALUES
	('1186b044de25c09e', 'bank', 1799541176637, 'b9c64b8f8456de983d2650f7');
INSERT INTO holdfast.holdfast_work VALUES
	(36835526396893, 1799541175397, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, '67991fae-0b2d-45eb-b17a-4c3945bed817', 'digest', 'job', NULL, 'ada', NULL, 'UasgyMy6UneiQwwl', '"ada"', NULL, NULL, NULL, 1, 0, 0, 0, 0, 0, 0, 0, NULL, NULL, NULL, 1799627575397, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, 2, 2, 'ada', NULL, NULL, NULL, NULL),
	(232138615404107, 1799541175759, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'd14b93fa-8637-44e5-8aca-79b3d3140f25', 'deliver', 'job', NULL, 'ada', NULL, 'ezzmi2wvfWfa5CEO', '"a"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799541175901, 1, 'host:16884:7:ad7b7507-71dc', NULL, 1799541175918, 'completed', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, 1799541175759497, NULL, 0, NULL),
	(240574491970982, 1799541175391, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'hold ada', 'hold', 'saga', NULL, NULL, NULL, 'UasgyMy6UneiQwwl', '"ada"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799541175552, 1799541175526, 1, 'host:16884:4:ad7b7507-71dc', NULL, NULL, 'forward', 'signal', '[{"for":"signal","name":"paid"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, 1, '{"url":"https://pay.example/ada"}', 16777217, NULL, NULL, 'ada', NULL, NULL, NULL, NULL),
	(185261065676527, 1799541175402, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'digest bob', 'digest', 'job', NULL, 'bob', NULL, 'STpRCJgAmLG2IY-U', '"bob"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799541175577, 1, 'host:16884:4:ad7b7507-71dc', NULL, 1799541175598, 'completed', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, 1, 1, 'bob', NULL, NULL, NULL, NULL),
	(156314517920479, 1799541175745, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'hold cy', 'hold', 'saga', NULL, NULL, NULL, '90rDAp9T7k03Ubls', '"cy"', NULL, NULL, NULL, 1, 0, 0, 0, 1, 0, 0, 0, NULL, NULL, NULL, 1799541175745, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, 1, NULL, NULL, NULL, NULL, 'cy', NULL, NULL, NULL, NULL),
	(198403765181667, 1799541175768, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, '1040951b-60e5-4d36-aebe-15336b0b1a7d', 'deliver', 'job', NULL, 'ada', NULL, 'd6d8kNGUKhc4hfLJ', '"c"', NULL, NULL, NULL, 1, 0, 0, 0, 1, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, 1799541175767607, 1, 0, NULL),
	(123377693658262, 1799541175774, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'stamp 1', 'stamp', 'job', NULL, NULL, NULL, 'UtxEwnzGwFSBmd5x', '"1"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799541175844, 1, 'host:16884:7:ad7b7507-71dc', NULL, 1799541175875, 'completed', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(108801085164561, 1799541175774, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 1, 'stamp 2', 'stamp', 'job', NULL, NULL, NULL, 'vM2oeWneyxyLqPrx', '"2"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799541175844, 1, 'host:16884:7:ad7b7507-71dc', NULL, 1799541175878, 'completed', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(144711341169516, 1799541175774, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 2, 'stamp 3', 'stamp', 'job', NULL, NULL, NULL, '1hXJXnypBkNKEoAx', '"3"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799541175844, 1, 'host:16884:7:ad7b7507-71dc', NULL, 1799541175880, 'completed', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(85618245437339, 1799541175779, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 1, '5bfe240e-4032-4b98-a481-79678b401781', 'remind', 'job', NULL, 'bob', NULL, 'xCxOaqTRhmqsFANl', '{"user":"bob","day":1}', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799541175875, 1, 'host:16884:7:ad7b7507-71dc', NULL, 1799541175891, 'completed', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(233890820399420, 1799541175779, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, '27ab2dc2-0983-4340-9c0f-1b5a90cc0436', 'remind', 'job', NULL, 'ada', NULL, 'q7MsEHdqVse9vaCj', '{"user":"ada","day":1}', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799541175878, 1, 'host:16884:7:ad7b7507-71dc', NULL, 1799541175896, 'completed', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(176113602509745, 1799541175764, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, '428c43c5-be0a-42bc-ba7a-6ddb0b8eec83', 'deliver', 'job', NULL, 'ada', NULL, 'IFyX2SSNLNEtscVb', '"b"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799620001145, 1799541175941, 1799541175926, 1, 'host:16884:7:ad7b7507-71dc', NULL, NULL, 'forward', 'retry', '[{"for":"retry","name":"run"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, 1799541175763528, 0, 0, NULL),
	(271917472825367, 1799541175985, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, '8a67f78b-8e41-4852-b330-3a5766859d31', 'deliver', 'job', NULL, 'ada', NULL, 'A7cSHT2fnihEXte_', '"d"', NULL, NULL, NULL, 1, 0, 0, 0, 1, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, 1799541175985322, 1, 1, NULL),
	(118054808268405, 1799541175991, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'stamp 4', 'stamp', 'job', NULL, NULL, NULL, '9EMVYEUVk9tPp_SQ', '"4"', NULL, NULL, NULL, 1, 0, 0, 0, 1, 0, 0, 0, NULL, NULL, NULL, 1799541175991, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(185230385384091, 1799541175991, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 1, 'stamp 5', 'stamp', 'job', NULL, NULL, NULL, 'd6c7XwsUZOxzUxZj', '"5"', NULL, NULL, NULL, 1, 0, 0, 0, 1, 0, 0, 0, NULL, NULL, NULL, 1799541175991, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(203810540074211, 1799541175993, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, '69ccd920-ca6f-4de7-b935-e796d59694af', 'remind', 'job', NULL, 'ada', NULL, 'WqEMXemdXeHbKQ-U', '{"user":"ada","day":2}', NULL, NULL, NULL, 1, 0, 0, 0, 2, 0, 0, 0, NULL, NULL, NULL, 1799541175993, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 1799627575880),
	(232916217998425, 1799541175993, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 1, 'd0db9e54-de1b-41d5-859b-8b98a231dc34', 'remind', 'job', NULL, 'bob', NULL, 'XNYQ_ZvYeX4wZ3Y8', '{"user":"bob","day":2}', NULL, NULL, NULL, 1, 0, 0, 0, 2, 0, 0, 0, NULL, NULL, NULL, 1799541175993, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 1799627575880),
	(67070224058844, 1799541176035, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'delayed', 'checkout', 'saga', NULL, NULL, NULL, 'JZxj9vS9O1HIWokS', '"delayed"', NULL, NULL, NULL, 1, 0, 0, 0, 0, 0, 0, 0, NULL, NULL, NULL, 1799627576035, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(57695747220262, 1799541176039, NULL, NULL, NULL, NULL, NULL, 0, 0, 0, 'b1d2d389-3e2b-44d7-8f5f-c8992e4ae3fc', 'index', 'saga', NULL, NULL, 'page', 'hBSe1SrjMv-5LVbU', '"last"', NULL, NULL, 'debounce', 1, 0, 0, 0, 0, 0, 0, 0, NULL, NULL, NULL, 1799627576042, NULL, NULL, 0, NULL, NULL, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(94625578120934, 1799541176028, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'cancelled', 'checkout', 'saga', NULL, NULL, NULL, 'Mv01wqzc6cDmFihD', '"cancelled"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799541176366, 1799541176119, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'forward', 'reply', '[{"for":"reply","name":"cook"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(251743760162422, 1799541176026, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'asking', 'checkout', 'saga', NULL, NULL, NULL, 'NSsBwZpdteKzNkN8', '"asking"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799541176366, 1799541176119, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'forward', 'reply', '[{"for":"reply","name":"cook"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(93604544967616, 1799541176019, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'parent', 'checkout', 'saga', NULL, NULL, NULL, 'Z9cwxzeiDFobfrmb', '"parent"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799541176438, 1799541176119, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'forward', 'child', '[{"for":"child","name":"parent/child"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(189166275149626, 1799541176031, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'compensating', 'checkout', 'saga', NULL, NULL, NULL, 'vrutQc-XKEoNYDf3', '"compensating"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799618607832, 1799541176445, 1799541176119, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'compensating', 'retry', '[{"for":"retry","name":"reserve"}]', NULL, '{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}', NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(213249807128793, 1799541176013, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'completed', 'checkout', 'saga', NULL, NULL, NULL, 'jKfSbg1zaAx6lvfY', '"completed"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799541176119, 1, 'host:16884:8:ad7b7507-71dc', NULL, 1799541176458, 'completed', NULL, NULL, '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(186610066366137, 1799541176413, NULL, 93604544967616, NULL, 315360000000, NULL, 0, 0, 0, 'parent/child', 'child', 'saga', 'parent', NULL, NULL, 'K-iMpCQsduglOsYk', 'null', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799627576448, 1799541176452, 1799541176440, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'forward', 'timer', '[{"for":"timer","name":"wait"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(98197944031581, 1799541176879, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'crashed', 'checkout', 'saga', NULL, NULL, NULL, 'oWISMgFX5keyYUOa', '"crashed"', NULL, NULL, NULL, 1, 0, 0, 1, 1, 0, 0, 0, NULL, NULL, NULL, 1799541176879, NULL, 1799541176879, 1, 'host:16884:14:ad7b7507-71dc', 1, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(99783656239583, 1799541176921, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'new', 'checkout', 'saga', NULL, NULL, NULL, 'CDgtwqxAhKDGwSZg', '"new"', NULL, NULL, NULL, 1, 0, 0, 1, 1, 0, 0, 0, NULL, NULL, NULL, 1799541176921, NULL, 1799541176921, 1, 'host:16884:14:ad7b7507-71dc', 1, NULL, 'forward', NULL, NULL, NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(231162339687553, 1799541176029, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'retrying', 'checkout', 'saga', NULL, NULL, NULL, 'h9hbsnjpM2VrNDb-', '"retrying"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799588559803, 1799541176366, 1799541176119, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'forward', 'retry', '[{"for":"retry","name":"charge"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(56622974569673, 1799541176024, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'signalled', 'checkout', 'saga', NULL, NULL, NULL, 'MVHkhBTzvk0oRRp5', '"signalled"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799541176366, 1799541176119, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'forward', 'signal', '[{"for":"signal","name":"approved"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(229315513673978, 1799541176033, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'stuck', 'checkout', 'saga', NULL, NULL, NULL, '8GKjV9dYpOPYHu5z', '"stuck"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, 1799541176119, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'stuck', NULL, NULL, NULL, '{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","position":"0","phase":"compensate"}', 'ad87ef1434', DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(261395813516365, 1799541176016, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'sleeping', 'checkout', 'saga', NULL, NULL, NULL, 'vtU38ODCjkEJXXvN', '"sleeping"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799627576389, 1799541176407, 1799541176119, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'forward', 'timer', '[{"for":"timer","name":"wait"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(272704343791348, 1799541176022, NULL, NULL, NULL, 315360000000, NULL, 0, 0, 0, 'waiting', 'checkout', 'saga', NULL, NULL, NULL, 'Wem_IMAoB8PLYXod', '"waiting"', NULL, NULL, NULL, 1, 0, 0, 1, 0, 0, 0, 0, NULL, NULL, NULL, NULL, 1799541176407, 1799541176120, 1, 'host:16884:8:ad7b7507-71dc', NULL, NULL, 'forward', 'signal', '[{"for":"signal","name":"approved"}]', NULL, NULL, NULL, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_work_call VALUES
	(240574491970982, 1799541175537, 1, 0, 0, '0', 'receive', 'paid', NULL, NULL, 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(185261065676527, 1799541175587, 1, 0, 0, '0/send', 'job-transaction', 'send', NULL, NULL, 0, 0, 0, 1, 0, 'done', '1', NULL, NULL, NULL, NULL, 1799541175593, NULL),
	(123377693658262, 1799541175850, 1, 0, 0, '0/#batch', 'job-transaction', '#batch', NULL, NULL, 0, 0, 0, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541175857, NULL),
	(108801085164561, 1799541175851, 1, 0, 0, '0/#batch', 'job-transaction', '#batch', NULL, NULL, 0, 0, 0, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541175859, NULL),
	(144711341169516, 1799541175851, 1, 0, 0, '0/#batch', 'job-transaction', '#batch', NULL, NULL, 0, 0, 0, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541175861, NULL),
	(85618245437339, 1799541175883, 1, 0, 0, '0/note', 'job-transaction', 'note', NULL, NULL, 0, 0, 0, 1, 0, 'done', '1', NULL, NULL, NULL, NULL, 1799541175888, NULL),
	(233890820399420, 1799541175883, 1, 0, 0, '0/note', 'job-transaction', 'note', NULL, NULL, 0, 0, 0, 1, 0, 'done', '1', NULL, NULL, NULL, NULL, 1799541175889, NULL),
	(232138615404107, 1799541175909, 1, 0, 0, '0/note', 'job-transaction', 'note', NULL, NULL, 0, 0, 0, 1, 0, 'done', '1', NULL, NULL, NULL, NULL, 1799541175911, NULL),
	(176113602509745, 1799541175928, 1, 0, 0, '0', 'step', 'run', NULL, NULL, 1, 1, 0, 0, 0, 'failed', NULL, '{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}', '{"group":"ad87ef1434","headline":"an attempt failed: the service fails","name":"Error","message":"the service fails","during":"an attempt","phase":"do","sinceMs":1799541175937}', '[{"phase":"do","beganAtMs":1799541175928,"retryAtMs":1799620001145,"endedAtMs":1799541175934,"worker":"host:16884:7:ad7b7507-71dc","number":1,"error":{"name":"Error","headline":"the service fails"}}]', 1799620001145, NULL, NULL),
	(56622974569673, 1799541176195, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799541176243, NULL),
	(251743760162422, 1799541176199, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799541176245, NULL),
	(94625578120934, 1799541176203, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799541176274, NULL),
	(231162339687553, 1799541176207, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799541176275, NULL),
	(93604544967616, 1799541176179, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799541176280, NULL),
	(213249807128793, 1799541176162, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799541176279, NULL),
	(261395813516365, 1799541176172, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799541176285, NULL),
	(56622974569673, 1799541176262, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541176350, NULL),
	(272704343791348, 1799541176187, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799541176312, NULL),
	(251743760162422, 1799541176266, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541176350, NULL),
	(229315513673978, 1799541176404, 3, 0, 0, '#compensate', 'compensate', '', NULL, NULL, 0, 0, 0, 1, 0, 'done', '{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}', NULL, NULL, NULL, NULL, 1799541176404, NULL),
	(93604544967616, 1799541176391, 3, 0, 3, '2', 'child', 'child', NULL, 'K-iMpCQsduglOsYk', 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(261395813516365, 1799541176389, 3, 0, 3, '2', 'sleep', 'wait', NULL, NULL, 0, 0, 0, 1, 0, 'done', NULL, NULL, NULL, NULL, 1799627576389, 1799541176389, NULL),
	(189166275149626, 1799541176391, 3, 0, 0, '#compensate', 'compensate', '', NULL, NULL, 0, 0, 0, 1, 0, 'done', '{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}', NULL, NULL, NULL, NULL, 1799541176391, NULL),
	(272704343791348, 1799541176389, 3, 0, 3, '2', 'receive', 'approved', NULL, NULL, 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(189166275149626, 1799541176211, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 1, 1, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, '{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1799541176435}', '[{"phase":"compensate","beganAtMs":1799541176431,"retryAtMs":1799618607832,"endedAtMs":1799541176435,"worker":"host:16884:8:ad7b7507-71dc","number":1,"error":{"name":"Error","headline":"the service fails"}}]', 1799618607832, 1799541176331, NULL),
	(231162339687553, 1799541176312, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 1, 1, 0, 0, 0, 'failed', NULL, '{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}', '{"group":"ad87ef1434","headline":"step \"charge\" failed: the service fails","name":"Error","message":"the service fails","during":"step \"charge\"","phase":"do","sinceMs":1799541176341}', '[{"phase":"do","beganAtMs":1799541176339,"retryAtMs":1799588559803,"endedAtMs":1799541176341,"worker":"host:16884:8:ad7b7507-71dc","number":1,"error":{"name":"Error","headline":"the service fails"}}]', 1799588559803, NULL, NULL),
	(94625578120934, 1799541176308, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541176342, NULL),
	(94625578120934, 1799541176344, 3, 0, 3, '2', 'message', 'cook', NULL, 'Mv01wqzc6cDmFihD', 0, 0, 0, 0, 0, NULL, '"cancelled"', NULL, NULL, NULL, NULL, NULL, NULL),
	(56622974569673, 1799541176351, 3, 0, 3, '2', 'receive', 'approved', NULL, NULL, 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(251743760162422, 1799541176351, 3, 0, 3, '2', 'message', 'cook', NULL, 'NSsBwZpdteKzNkN8', 0, 0, 0, 0, 0, NULL, '"asking"', NULL, NULL, NULL, NULL, NULL, NULL),
	(93604544967616, 1799541176336, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541176380, NULL),
	(213249807128793, 1799541176336, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541176380, NULL),
	(261395813516365, 1799541176337, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541176380, NULL),
	(189166275149626, 1799541176347, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541176380, NULL),
	(272704343791348, 1799541176353, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541176380, NULL),
	(229315513673978, 1799541176365, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 3, 1, 0, 'done', NULL, NULL, NULL, NULL, NULL, 1799541176404, NULL),
	(229315513673978, 1799541176216, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 1, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, '{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1799541176425}', '[{"phase":"compensate","beganAtMs":1799541176419,"endedAtMs":1799541176424,"worker":"host:16884:8:ad7b7507-71dc","number":1,"error":{"name":"Error","headline":"the service fails"}}]', NULL, 1799541176347, NULL),
	(213249807128793, 1799541176391, 3, 0, 3, '2', 'transaction', 'ship', NULL, NULL, 0, 0, 5, 1, 0, 'done', '1', NULL, NULL, NULL, NULL, 1799541176444, NULL),
	(186610066366137, 1799541176448, 1, 0, 0, '0', 'sleep', 'wait', NULL, NULL, 0, 0, 0, 1, 0, 'done', NULL, NULL, NULL, NULL, 1799627576448, 1799541176448, NULL),
	(98197944031581, 1799541176885, 1, 0, 0, '0', 'transaction', 'reserve', NULL, NULL, 0, 0, 2, 1, 0, 'done', '{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}', NULL, NULL, NULL, NULL, 1799541176887, NULL),
	(98197944031581, 1799541176891, 2, 0, 2, '1', 'step', 'charge', NULL, NULL, 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_work_rate_window VALUES
	('remind
bob', 1799541175880, 86400000, 1),
	('remind
ada', 1799541175880, 86400000, 1);
INSERT INTO holdfast.holdfast_work_runner VALUES
	('digest', '', 'job', '{"concurrencyPerKey":"varies","concurrencyPerWorker":10,"ratePerKey":{"limit":"varies","perMs":1000}}'),
	('hold', '', 'saga', '{"concurrencyPerWorker":100}'),
	('deliver', '', 'job', '{"concurrencyPerWorker":10,"ordered":true}'),
	('remind', '', 'job', '{"concurrencyPerWorker":10,"ratePerKey":{"limit":1,"perMs":86400000}}'),
	('stamp', '', 'job', '{"concurrencyPerWorker":4}'),
	('checkout', '', 'saga', '{"concurrencyPerWorker":100}'),
	('child', '', 'saga', '{"concurrencyPerWorker":100}'),
	('index', '', 'saga', '{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}'),
	('report', '', 'schedule', '{"concurrencyPerWorker":100}'),
	('checkout', 'host:16884:14:ad7b7507-71dc', 'saga', '{"concurrencyPerWorker":100}'),
	('child', 'host:16884:14:ad7b7507-71dc', 'saga', '{"concurrencyPerWorker":100}'),
	('index', 'host:16884:14:ad7b7507-71dc', 'saga', '{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}'),
	('report', 'host:16884:14:ad7b7507-71dc', 'schedule', '{"concurrencyPerWorker":100}');
INSERT INTO holdfast.holdfast_work_schedule VALUES
	('digest/ada', 1799541175408, '0 4 * * *', 'UTC', 'digest', '[]', NULL, NULL, 1799553600000, NULL, 0, 1, 'ada', '"ada"', NULL, 'ada'),
	('digest/bob', 1799541175415, '0 4 * * *', 'UTC', 'digest', '[]', NULL, NULL, 1799553600000, NULL, 0, 1, 'bob', '"bob"', NULL, 'bob'),
	('report', 1799541176118, '0 3 * * *', 'UTC', 'report', '[{"cron":"0 3 * * *","timezone":"UTC","workName":"report","owner":"host:16884:14:ad7b7507-71dc","isFunction":true}]', NULL, NULL, 1799550000000, NULL, 1, 0, NULL, NULL, NULL, NULL);
INSERT INTO holdfast.holdfast_work_signal VALUES
	(1799541176926103, 'signalled', 56622974569673, 'checkout', 'approved', 'd21b75b7-a636-4353-a825-d35f11181a88', 'null', 1799541176926, NULL),
	(1799541176931213, 'cancelled', 94625578120934, 'checkout', '/cancel', 'e51dab9f-cb7b-4f7b-8861-e77de3e72265', NULL, 1799541176931, NULL);
INSERT INTO public.effect VALUES
	('club digest bob', ''),
	('club audit', ''),
	('club member', '{"id":"4381368201688247999","sequence":"0"}'),
	('post stamp 1', ''),
	('post stamp 2', ''),
	('post stamp 3', ''),
	('post remind ada 1', ''),
	('post remind bob 1', ''),
	('post letter a', ''),
	('request', ''),
	('signalled reserve', ''),
	('asking reserve', ''),
	('completed reserve', ''),
	('parent reserve', ''),
	('sleeping reserve', ''),
	('retrying reserve', ''),
	('cancelled reserve', ''),
	('waiting reserve', ''),
	('compensating reserve', ''),
	('stuck reserve', ''),
	('completed ship', ''),
	('cancelled cook', '["replies","cancelled~xjie21wx2","cook"]'),
	('asking cook', '["replies","asking~2h8hhiywdy","cook"]'),
	('billing handled', ''),
	('transfer finished credit', ''),
	('transfer finished debit', ''),
	('transfer decided credit', ''),
	('crashed reserve', ''),
	('given', '{"key":"7ddd4121-3aaf-8520-9414-102496770124","context":"EtB9RYRIHuKtWhbV.W1siYmVybGlufmUwUzZMUlNyIiwxNzk5NTQxMTc2OTEwMDAxXV0","id":"16735803730565771912","token":"1799541176725000"}');
SELECT pg_catalog.setval('holdfast.holdfast_outbox_checked', 1799541174767438, true);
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
CREATE INDEX holdfast_dead_letter_saga ON holdfast.holdfast_dead_letter USING btree (split_part(substr(replace(headers, ' '::text, ''::text), (strpos(replace(headers, ' '::text, ''::text), '"holdfast-saga":"'::text) + 17), 200), '~'::text, 1)) WHERE (strpos(headers, 'holdfast-saga'::text) > 0);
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
CREATE INDEX holdfast_outbox_later_saga ON holdfast.holdfast_outbox_later USING btree (split_part(substr(replace(headers, ' '::text, ''::text), (strpos(replace(headers, ' '::text, ''::text), '"holdfast-saga":"'::text) + 17), 200), '~'::text, 1)) WHERE (strpos(headers, 'holdfast-saga'::text) > 0);
CREATE INDEX holdfast_outbox_later_subject ON holdfast.holdfast_outbox_later USING btree (substr(headers, (strpos(headers, '"holdfast-subject":"'::text) + 20), 22)) WHERE (strpos(headers, '"holdfast-subject":"'::text) > 0);
CREATE INDEX holdfast_outbox_parked_key_queue ON holdfast.holdfast_outbox_parked USING btree (key_queue, name, sequence);
CREATE INDEX holdfast_queue_message_end ON holdfast.holdfast_queue_message USING btree (topic, expires_at_ms) WHERE (expires_at_ms IS NOT NULL);
CREATE INDEX holdfast_queue_message_saga ON holdfast.holdfast_queue_message USING btree (split_part(substr(replace(headers, ' '::text, ''::text), (strpos(replace(headers, ' '::text, ''::text), '"holdfast-saga":"'::text) + 17), 200), '~'::text, 1)) WHERE (strpos(headers, 'holdfast-saga'::text) > 0);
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
CREATE INDEX holdfast_work_line ON holdfast.holdfast_work USING btree (name, work_key, is_behind, order_number, place) WHERE ((is_behind IS NOT NULL) AND ((ended_at_ms IS NULL) OR (held_epoch IS NOT NULL)));
CREATE INDEX holdfast_work_marks ON holdfast.holdfast_work USING btree (name, work_key) WHERE ((is_unseen = 1) OR ((is_behind = 0) AND (ended_at_ms IS NOT NULL) AND (held_epoch IS NULL)));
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
CREATE INDEX holdfast_work_throttled ON holdfast.holdfast_work USING btree (name, throttled_until_ms, work_key) WHERE ((poll_at_ms IS NOT NULL) AND (is_ready = 2));
CREATE INDEX holdfast_work_timed ON holdfast.holdfast_work USING btree (state, name, poll_at_ms) WHERE (state = ANY (ARRAY['scheduled'::text, 'waiting'::text]));
CREATE INDEX holdfast_work_unready ON holdfast.holdfast_work USING btree (name, poll_at_ms) WHERE ((poll_at_ms IS NOT NULL) AND (work_key IS NOT NULL) AND (is_ready = 0));
CREATE INDEX holdfast_work_urgency ON holdfast.holdfast_work USING btree (name, urgency, poll_at_ms, place) WHERE ((poll_at_ms IS NOT NULL) AND (priority >= 0));
CREATE TRIGGER holdfast_count AFTER INSERT OR DELETE OR UPDATE ON holdfast.holdfast_replica_record FOR EACH ROW EXECUTE FUNCTION holdfast.holdfast_replica_count();
CREATE TRIGGER holdfast_count_all AFTER TRUNCATE ON holdfast.holdfast_replica_record FOR EACH STATEMENT EXECUTE FUNCTION holdfast.holdfast_replica_count();
CREATE CONSTRAINT TRIGGER holdfast_outbox_renumber AFTER INSERT ON holdfast.holdfast_outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (((new.is_provisional = 1) AND (current_setting('transaction_isolation'::text) = 'read committed'::text))) EXECUTE FUNCTION holdfast.holdfast_outbox_renumber();
CREATE CONSTRAINT TRIGGER holdfast_work_renumber AFTER INSERT ON holdfast.holdfast_work DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (((new.is_unseen = 1) AND ((new.order_number)::double precision >= (date_part('epoch'::text, now()) * (1000000)::double precision)) AND (current_setting('transaction_isolation'::text) = 'read committed'::text))) EXECUTE FUNCTION holdfast.holdfast_work_renumber();
CREATE CONSTRAINT TRIGGER holdfast_work_renumber AFTER INSERT ON holdfast.holdfast_work_request DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((((new.number)::double precision >= (date_part('epoch'::text, now()) * (1000000)::double precision)) AND (current_setting('transaction_isolation'::text) = 'read committed'::text))) EXECUTE FUNCTION holdfast.holdfast_work_renumber();
UPDATE holdfast.holdfast_two_phase SET participants = replace(participants, '7728970490219778565/5', (select (pg_control_system()).system_identifier || '/' || oid from pg_database where datname = current_database()));
COMMIT;
BEGIN;
INSERT INTO public.effect SELECT ('("transfer decided debit","")'::public.effect).*;
INSERT INTO holdfast.holdfast_two_phase_receipt SELECT ('(1186b044de25c09e,bank,1799541176701,46ba46cb967a85ec3def46a7)'::holdfast.holdfast_two_phase_receipt).*;
PREPARE TRANSACTION 'holdfast:1186b044de25c09e:46ba46cb967a85ec3def46a7:bank';
BEGIN;
INSERT INTO public.effect SELECT ('("transfer undecided debit","")'::public.effect).*;
INSERT INTO holdfast.holdfast_two_phase_receipt SELECT ('(1186b044de25c09e,bank,1799541176707,c58440b7b69d2510930b8eca)'::holdfast.holdfast_two_phase_receipt).*;
PREPARE TRANSACTION 'holdfast:1186b044de25c09e:c58440b7b69d2510930b8eca:bank';
