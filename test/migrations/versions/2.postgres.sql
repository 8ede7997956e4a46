alter table @schema@."holdfast_id_counter" add column if not exists server_run integer;
alter table @schema@."holdfast_queue_group" add column if not exists rejected_mark text;
create or replace function @schema@."holdfast_queue_claim" (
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
end $holdfast$;
create or replace function @schema@."holdfast_queue_claim_all" (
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
end $holdfast$;
alter table @schema@."holdfast_id_counter" add column if not exists permutation_key text;
alter table @schema@."holdfast_replica_record" add column if not exists is_early integer;
create index concurrently if not exists "holdfast_replica_record_early"
  on @schema@."holdfast_replica_record" (collection)
  where is_early = 1;
alter table @schema@."holdfast_fence" add column if not exists engine text;
alter table @schema@."holdfast_fence" add column if not exists expires_at_ms bigint;
create index concurrently if not exists "holdfast_fence_expiry"
  on @schema@."holdfast_fence" (expires_at_ms)
  where expires_at_ms is not null;
create index concurrently if not exists "holdfast_work_schedule_key"
  on @schema@."holdfast_work_schedule" (work_key)
  where work_key is not null;
create index concurrently if not exists "holdfast_work_parent"
  on @schema@."holdfast_work" (parent_id)
  where parent_id > '';
alter table @schema@."holdfast_work" add column if not exists has_compensation smallint;
alter table @schema@."holdfast_work" add column if not exists progress text;
alter table @schema@."holdfast_work" add column if not exists progress_order bigint;
alter table @schema@."holdfast_work" add column if not exists key_concurrency integer;
alter table @schema@."holdfast_work" add column if not exists key_rate integer;
create index concurrently if not exists "holdfast_work_key_limits"
  on @schema@."holdfast_work" (name, coalesce(work_key, ''), started_at_ms, place)
  where coalesce(key_concurrency, key_rate) is not null;
alter table @schema@."holdfast_work" add column if not exists subject text;
create index concurrently if not exists "holdfast_work_subject"
  on @schema@."holdfast_work" (subject)
  where subject is not null;
alter table @schema@."holdfast_work_schedule" add column if not exists subject text;
create index concurrently if not exists "holdfast_work_schedule_subject"
  on @schema@."holdfast_work_schedule" (subject)
  where subject is not null;
create index concurrently if not exists "holdfast_queue_message_subject"
  on @schema@."holdfast_queue_message" (substr(headers, strpos(headers, '"holdfast-subject":"') + 20, 22))
  where strpos(headers, '"holdfast-subject":"') > 0;
create index concurrently if not exists "holdfast_outbox_later_subject"
  on @schema@."holdfast_outbox_later" (substr(headers, strpos(headers, '"holdfast-subject":"') + 20, 22))
  where strpos(headers, '"holdfast-subject":"') > 0;
create index concurrently if not exists "holdfast_dead_letter_subject"
  on @schema@."holdfast_dead_letter" (substr(headers, strpos(headers, '"holdfast-subject":"') + 20, 22))
  where strpos(headers, '"holdfast-subject":"') > 0;
alter table @schema@."holdfast_queue_topic" add column if not exists erased bigint;
alter table @schema@."holdfast_inbox_session" add column if not exists position_owner text;
alter table @schema@."holdfast_inbox_session" add column if not exists position_offset bigint;
alter table @schema@."holdfast_inbox_session" add column if not exists position_details text;
alter table @schema@."holdfast_inbox_session" add column if not exists position_at_ms bigint;
alter table @schema@."holdfast_outbox" add column if not exists is_provisional smallint;
create or replace function @schema@."holdfast_outbox_renumber"() returns trigger
language plpgsql security definer set search_path = pg_catalog, pg_temp
set enable_seqscan = off set enable_bitmapscan = off as $holdfast$
begin
  if current_setting('holdfast.is_renumbering', true) = 'on' or exists (
    select from @schema@."holdfast_outbox"
    where name = new.name and partition_no = new.partition_no and sequence > new.sequence
  ) or exists (
    select from @schema@."holdfast_outbox_parked"
    where partition_no = new.partition_no and sequence > new.sequence
  ) then
    perform set_config('holdfast.is_renumbering', 'on', true);
    update @schema@."holdfast_outbox"
    set sequence = default, published_at_ms = default
    where name = new.name and partition_no = new.partition_no and sequence = new.sequence;
  end if;
  return null;
end $holdfast$;
drop trigger if exists "holdfast_outbox_renumber" on @schema@."holdfast_outbox";
create constraint trigger "holdfast_outbox_renumber"
  after insert on @schema@."holdfast_outbox"
  deferrable initially deferred
  for each row
  when (new.is_provisional = 1 and current_setting('transaction_isolation') = 'read committed')
  execute function @schema@."holdfast_outbox_renumber"();
alter table @schema@."holdfast_consumer" add column if not exists code_hash text;
