alter table @schema@."holdfast_work_request" add column if not exists validations integer;
alter table @schema@."holdfast_fence" add column if not exists namespace text;
create or replace function @schema@."holdfast_fence_check" (
  row_name text, own_token bigint, own_holder text, may_restart boolean, is_late boolean
) returns boolean language plpgsql as $holdfast$
declare
  problem text;
  previous_role text := nullif(current_setting('holdfast.role', true), '');
begin
  if current_setting('transaction_read_only') = 'off' then
    if is_late and current_setting('transaction_isolation') <> 'read committed' then
      perform from @schema@."holdfast_fence" where resource = row_name and token >= own_token;
      if not found then problem := 'snapshot'; end if;
    end if;
    if problem is null then
      select case when holder <> own_holder and (token >= own_token or may_restart) then token::text end
      into problem from @schema@."holdfast_fence" where resource = row_name for share;
    end if;
  end if;
  if problem is not null then
    raise 'stale fence % %', encode(convert_to(own_holder, 'UTF8'), 'hex'), problem using errcode = 'HF001';
  end if;
  if previous_role <> current_setting('role') then perform set_config('role', previous_role, true); end if;
  return true;
end $holdfast$;
create or replace function @schema@."holdfast_work_receipt" (
  is_intact boolean, of_incarnation bigint, at_position text, of_kind text, at_stage integer, began_ms bigint, settled_ms bigint
) returns boolean language plpgsql as $holdfast$
declare
  is_writable boolean := current_setting('transaction_read_only') = 'off';
  previous_role text := nullif(current_setting('holdfast.role', true), '');
begin
  if is_writable then
    if not is_intact then raise 'the store has lost earlier writes of this work' using errcode = 'HF002'; end if;
    insert into @schema@."holdfast_work_call" (
      incarnation, position, step, begin_order, began_at_ms, settled_at_ms, stage, kind, outcome, ids_drawn, attempts, failures
    ) values (of_incarnation, at_position, '', 0, began_ms, settled_ms, at_stage, of_kind, 'done', 0, 0, 0);
  end if;
  if previous_role <> current_setting('role') then perform set_config('role', previous_role, true); end if;
  return is_writable;
end $holdfast$;
alter table @schema@."holdfast_work" add column if not exists order_number bigint;
alter table @schema@."holdfast_work" add column if not exists is_behind smallint;
alter table @schema@."holdfast_work" add column if not exists is_unseen smallint;
create index concurrently if not exists "holdfast_work_line"
  on @schema@."holdfast_work" (name, work_key, is_behind, order_number, place)
  where is_behind is not null and (ended_at_ms is null or held_epoch is not null);
create index concurrently if not exists "holdfast_work_marks"
  on @schema@."holdfast_work" (name, work_key)
  where (is_unseen = 1 or (is_behind = 0 and ended_at_ms is not null and held_epoch is null));
create or replace function @schema@."holdfast_work_renumber"() returns trigger
language plpgsql security definer set search_path = pg_catalog, pg_temp
set enable_seqscan = off set enable_bitmapscan = off as $holdfast$
declare
  latest bigint;
  inserted_by xid;
begin
  if right(tg_table_name, 7) = 'request' then
    if exists (
      select from @schema@."holdfast_work_runner" where name = new.name and owner = '' and strpos(limits, '"ordered":true') > 0
    ) then
      update @schema@."holdfast_work_request" set number = default where request_id = new.request_id;
    end if;
    return null;
  end if;
  latest := greatest(
    (select order_number from @schema@."holdfast_work"
      where name = new.name and work_key = new.work_key and is_behind = 1 and (ended_at_ms is null or held_epoch is not null)
      order by order_number desc limit 1),
    (select number from @schema@."holdfast_work_request" where name = new.name order by number desc limit 1)
  );
  if latest > new.order_number then
    select xmin into inserted_by from @schema@."holdfast_work"
    where id = new.id and coalesce(order_number = new.order_number, false);
    if found then
      latest := greatest(latest + 1, (date_part('epoch', clock_timestamp()) * 1000000)::bigint);
      update @schema@."holdfast_work"
      set order_number = latest
      where name = new.name and work_key = new.work_key and is_behind = 1 and (ended_at_ms is null or held_epoch is not null)
        and order_number = new.order_number and xmin = inserted_by;
    end if;
  end if;
  return null;
end $holdfast$;
drop trigger if exists "holdfast_work_renumber" on @schema@."holdfast_work";
create constraint trigger "holdfast_work_renumber"
  after insert on @schema@."holdfast_work"
  deferrable initially deferred
  for each row
  when (new.is_unseen = 1 and new.order_number >= date_part('epoch', now()) * 1000000
    and current_setting('transaction_isolation') = 'read committed')
  execute function @schema@."holdfast_work_renumber"();
drop trigger if exists "holdfast_work_renumber" on @schema@."holdfast_work_request";
create constraint trigger "holdfast_work_renumber"
  after insert on @schema@."holdfast_work_request"
  deferrable initially deferred
  for each row
  when (new.number >= date_part('epoch', now()) * 1000000 and current_setting('transaction_isolation') = 'read committed')
  execute function @schema@."holdfast_work_renumber"();
create or replace function @schema@."holdfast_work_take" (
  of_kind text, of_urgency integer, of_context text, from_ms bigint, from_place integer, now_ms bigint,
  wanted integer, searched_max integer, input_bytes_max integer
) returns table (id text, incarnation bigint, input text, input_check smallint, poll_at_ms bigint, place integer)
language plpgsql
set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off as $holdfast$
#variable_conflict use_column
begin
  if exists (select from @schema@."holdfast_lease" where scope = 'paused' and name = 'work/' || of_kind) then return; end if;
  return query
  with taken as materialized (
    select locked.at, head.poll_at_ms
    from (
      select ctid as at, poll_at_ms
      from @schema@."holdfast_work"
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
      from @schema@."holdfast_work"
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
  update @schema@."holdfast_work" as s
  set phase = 'completed', begun = 1, is_ready = 0, due_at_ms = null, claimed_at_ms = now_ms, ended_at_ms = now_ms
  from taken
  where s.ctid = taken.at
  returning s.id, s.incarnation, s.input, s.input_check, taken.poll_at_ms, s.place;
end $holdfast$;
alter table @schema@."holdfast_work" add column if not exists throttled_until_ms bigint;
create index concurrently if not exists "holdfast_work_throttled"
  on @schema@."holdfast_work" (name, throttled_until_ms, work_key)
  where poll_at_ms is not null and is_ready = 2;
create index concurrently if not exists "holdfast_queue_message_saga"
  on @schema@."holdfast_queue_message" (split_part(substr(replace(headers, ' ', ''), strpos(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200), '~', 1))
  where strpos(headers, 'holdfast-saga') > 0;
create index concurrently if not exists "holdfast_outbox_later_saga"
  on @schema@."holdfast_outbox_later" (split_part(substr(replace(headers, ' ', ''), strpos(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200), '~', 1))
  where strpos(headers, 'holdfast-saga') > 0;
create index concurrently if not exists "holdfast_dead_letter_saga"
  on @schema@."holdfast_dead_letter" (split_part(substr(replace(headers, ' ', ''), strpos(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200), '~', 1))
  where strpos(headers, 'holdfast-saga') > 0;
create or replace function @schema@."holdfast_can_update" (of_table regclass, names name[], types oid[])
returns boolean language plpgsql stable set plan_cache_mode = force_generic_plan as $holdfast$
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
end $holdfast$;
