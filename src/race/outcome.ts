/** What a schedule left behind, in a form that can be compared. */
import type { TableIds } from './sqlite/generated-ids.ts'

export interface SnapshotRow {
  /** The table. */
  readonly t: string
  readonly r: Readonly<Record<string, unknown>>
}

/** The tables whose rows are compared. */
export interface Tables {
  readonly statement: string
  /** Columns of generated ids, for a database whose ids cannot be recognized by their values. */
  readonly ids: readonly TableIds[]
  /** True if the statement needs to know which rows the set-up left. */
  readonly large?: boolean
}

export interface RunOutcome {
  /** One line per row, sorted. Instants are distances from the run, generated values are names. */
  readonly rows: string
  /** Per task: the returned value, or undefined if it failed. */
  readonly values: readonly (string | undefined)[]
  /** Per task: the error, or undefined. */
  readonly errors: readonly (string | undefined)[]
}

/** The same rows, values and errors. */
export function sameOutcome(a: RunOutcome, b: RunOutcome): boolean {
  return a.rows === b.rows && same(a.values, b.values) && same(a.errors, b.errors)
}

function same(a: readonly unknown[], b: readonly unknown[]): boolean {
  return a.length === b.length && a.every((value, index) => value === b[index])
}
