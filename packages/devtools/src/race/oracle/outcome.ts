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
   * True if a table is too large to read in full. In that case, pass a transaction id to `statement`, so that
   * it can select the rows written after `setup`.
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
