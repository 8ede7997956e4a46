export interface Relation {
  /** A write may lock or change these objects: the table, its sequences and tables linked by foreign keys. */
  readonly writes: readonly string[]
  /** The tables that a write can modify, directly or by a cascade. Their triggers and defaults may run. */
  readonly changes: readonly string[]
  /**
   * True if the side effects are unknown: for views, sequences, partitions, and tables with triggers, rules,
   * policies or user-defined functions.
   */
  readonly opaque: boolean
  /** True if a column has a default like `now()`. Such timestamps make the order of inserts matter. */
  readonly clock: boolean
}

/** The tables, keyed by lowercase name without the schema. Tables with the same name count as one table. */
export type Relations = ReadonlyMap<string, Relation>
