import type { Task } from '../scheduler/task.ts'

export interface TaskStatement {
  readonly text: string
  readonly values: readonly unknown[]
}

/** Rewrites statements between a task and the driver, to try a remedy without changing the user's code. */
export interface StatementRewriter {
  /** Returns the SQL to send, which may be unchanged. */
  rewrite(task: Task, statement: TaskStatement): string
  /** Returns the result that the task receives. `sent` is the rewritten statement. */
  answered(task: Task, sent: TaskStatement, result: QueryResult): QueryResult
  /** How many statements were changed. */
  readonly changed: number
  /** True if a statement ran outside the transaction that wraps its task. */
  bypassed: boolean
}

/** The result of a `pg` query. */
export interface QueryResult {
  readonly rows: (Record<string, unknown> | unknown[])[]
  readonly rowCount: number | null
  readonly fields: readonly { readonly name: string }[]
}
