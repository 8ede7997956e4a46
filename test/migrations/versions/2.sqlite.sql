alter table "holdfast_id_counter" add column server_run integer;
alter table "holdfast_queue_group" add column rejected_mark text;
alter table "holdfast_id_counter" add column permutation_key text;
alter table "holdfast_replica_record" add column is_early integer;
create index if not exists "holdfast_replica_record_early" on "holdfast_replica_record" (collection)
  where is_early = 1;
alter table "holdfast_fence" add column engine text;
alter table "holdfast_fence" add column expires_at_ms integer;
create index if not exists "holdfast_fence_expiry" on "holdfast_fence" (expires_at_ms)
  where expires_at_ms is not null;
create index if not exists "holdfast_work_schedule_key" on "holdfast_work_schedule" (work_key)
  where work_key is not null;
create index if not exists "holdfast_work_parent" on "holdfast_work" (parent_id)
  where parent_id > '';
alter table "holdfast_work" add column has_compensation integer;
alter table "holdfast_work" add column progress text;
alter table "holdfast_work" add column progress_order integer;
alter table "holdfast_work" add column key_concurrency integer;
alter table "holdfast_work" add column key_rate integer;
create index if not exists "holdfast_work_key_limits"
  on "holdfast_work" (name, coalesce(work_key, ''), started_at_ms, place)
  where coalesce(key_concurrency, key_rate) is not null;
alter table "holdfast_work" add column subject text;
create index if not exists "holdfast_work_subject"
  on "holdfast_work" (subject)
  where subject is not null;
alter table "holdfast_work_schedule" add column subject text;
create index if not exists "holdfast_work_schedule_subject"
  on "holdfast_work_schedule" (subject)
  where subject is not null;
create index if not exists "holdfast_queue_message_subject"
  on "holdfast_queue_message" (substr(headers, instr(headers, '"holdfast-subject":"') + 20, 22))
  where instr(headers, '"holdfast-subject":"') > 0;
create index if not exists "holdfast_outbox_later_subject"
  on "holdfast_outbox_later" (substr(headers, instr(headers, '"holdfast-subject":"') + 20, 22))
  where instr(headers, '"holdfast-subject":"') > 0;
create index if not exists "holdfast_dead_letter_subject"
  on "holdfast_dead_letter" (substr(headers, instr(headers, '"holdfast-subject":"') + 20, 22))
  where instr(headers, '"holdfast-subject":"') > 0;
alter table "holdfast_queue_topic" add column erased integer;
alter table "holdfast_inbox_session" add column position_owner text;
alter table "holdfast_inbox_session" add column position_offset integer;
alter table "holdfast_inbox_session" add column position_details text;
alter table "holdfast_inbox_session" add column position_at_ms integer;
alter table "holdfast_outbox" add column is_provisional integer;
alter table "holdfast_consumer" add column code_hash text;
