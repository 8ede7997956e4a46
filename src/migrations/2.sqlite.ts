/** Schema version 2 on SQLite. 2.postgres.ts describes the changes. */
export default [
  `alter table "holdfast_id_counter" add column server_run integer`,
  `alter table "holdfast_queue_group" add column rejected_mark text`,
  `alter table "holdfast_id_counter" add column permutation_key text`,
  `alter table "holdfast_replica_record" add column is_early integer`,

  `create index if not exists "holdfast_replica_record_early" on "holdfast_replica_record" (collection)
  where is_early = 1`,

  `alter table "holdfast_fence" add column engine text`,
  `alter table "holdfast_fence" add column expires_at_ms integer`,
  `create index if not exists "holdfast_fence_expiry" on "holdfast_fence" (expires_at_ms)
  where expires_at_ms is not null`,

  `create index if not exists "holdfast_work_schedule_key" on "holdfast_work_schedule" (work_key)
  where work_key is not null`,
]
