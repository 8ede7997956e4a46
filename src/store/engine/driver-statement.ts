import type { PipelinedControl } from '../sql/pipelined-control.ts'

export type DriverCallback = (error: unknown, result?: unknown) => void

/** The members of a statement that a library passes to its driver. `pg` has `text`, and Knex and Kysely have `sql`. */
interface StatementObject {
  readonly text?: unknown
  readonly sql?: unknown
  /** Streams and cursors of `pg` have this method. */
  readonly submit?: unknown
  readonly callback?: DriverCallback
  readonly rowMode?: string
  readonly [pipelined: symbol]: PipelinedControl | undefined
}

/** Returns the statement's fields. All of them are undefined if the statement is a plain string. */
export function fieldsOf(statement: unknown): StatementObject {
  return (statement ?? {}) as StatementObject
}

export function textOf(statement: unknown): unknown {
  const { text, sql } = fieldsOf(statement)
  return text ?? sql ?? statement
}

export function isStream(statement: unknown): boolean {
  return typeof fieldsOf(statement).submit === 'function'
}
