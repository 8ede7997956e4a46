/** The outcome of a schedule (rows, returned values and errors) in a comparable form. */

export interface SnapshotRow {
  /** The name of the table. `r` holds the row's values. */
  readonly t: string
  readonly r: Readonly<Record<string, unknown>>
}

/** The tables whose rows are compared. */
export interface Tables {
  readonly statement: string
  /**
   * True if some table is too large to read after every run. `statement` then takes one parameter, a transaction id
   * from just after `setup`, which it uses to find the rows that the tasks wrote.
   */
  readonly large?: boolean
}

export interface RunOutcome {
  /** One line per row, sorted. Timestamps are replaced by offsets, and generated values by names. */
  readonly rows: string
  /** Per task: the returned value, or undefined if it failed. */
  readonly values: readonly (string | undefined)[]
  /** Per task: the error, or undefined. */
  readonly errors: readonly (string | undefined)[]
}

export function sameOutcome(a: RunOutcome, b: RunOutcome): boolean {
  return a.rows === b.rows && same(a.values, b.values) && same(a.errors, b.errors)
}

function same(a: readonly unknown[], b: readonly unknown[]): boolean {
  return a.length === b.length && a.every((value, index) => value === b[index])
}
