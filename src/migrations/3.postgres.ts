/** Schema version 3 on PostgreSQL. `@schema@` stands for the quoted name of the schema. */
export default [
  /** How often a worker has begun to validate this request's input. Null means 0. See work/start/start-requests.ts. */
  `alter table @schema@."holdfast_work_request" add column if not exists validations integer`,
]
