alter table "holdfast_work_request" add column validations integer;
alter table "holdfast_fence" add column namespace text;
alter table "holdfast_work" add column order_number integer;
alter table "holdfast_work" add column is_behind smallint;
alter table "holdfast_work" add column is_unseen smallint;
create index if not exists "holdfast_work_line" on "holdfast_work" (name, work_key, is_behind, order_number, place)
  where is_behind is not null and (ended_at_ms is null or held_epoch is not null);
create index if not exists "holdfast_work_marks" on "holdfast_work" (name, work_key)
  where (is_unseen = 1 or (is_behind = 0 and ended_at_ms is not null and held_epoch is null));
alter table "holdfast_work" add column throttled_until_ms integer;
create index if not exists "holdfast_work_throttled" on "holdfast_work" (name, throttled_until_ms, work_key)
  where poll_at_ms is not null and is_ready = 2;
create index if not exists "holdfast_queue_message_saga" on "holdfast_queue_message" (substr(
    substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200), 1,
    instr(substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200) || '~', '~') - 1))
  where instr(headers, 'holdfast-saga') > 0;
create index if not exists "holdfast_outbox_later_saga" on "holdfast_outbox_later" (substr(
    substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200), 1,
    instr(substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200) || '~', '~') - 1))
  where instr(headers, 'holdfast-saga') > 0;
create index if not exists "holdfast_dead_letter_saga" on "holdfast_dead_letter" (substr(
    substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200), 1,
    instr(substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200) || '~', '~') - 1))
  where instr(headers, 'holdfast-saga') > 0;
