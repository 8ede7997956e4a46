/** Schema version 3 on SQLite. 3.postgres.ts describes the changes. */
export default [`alter table "holdfast_work_request" add column validations integer`]
