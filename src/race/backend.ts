import type { RaceAnomaly } from './anomaly.ts'
import type { CreatedIds } from './id-places.ts'
import type { SnapshotRow, Tables } from './outcome.ts'
import type { RaceDatabase } from './race.ts'
import type { Relations } from './relations.ts'
import type { Waits } from './waits.ts'

/** The rows after a run, with generated ids marked. `value()` marks the ids in a returned value. */
export interface Marked {
  readonly rows: readonly SnapshotRow[]
  /** Set only on SQLite, where generated ids look like other numbers. */
  readonly created?: CreatedIds | undefined
  value(value: unknown): unknown
}

/** The database on which a race runs. Its driver is intercepted until `end` is called. */
export interface RaceBackend {
  /** The connection for `setup` and `invariant`. Tasks do not use it. */
  readonly db: RaceDatabase
  /** Returns a remedy that is specific to this database. It replaces the anomaly's standard remedy. */
  remedyFor?(anomaly: RaceAnomaly): string
  /** The clock of the database, in milliseconds since 1970. */
  nowMs(): number
  /** Called before each `setup`. */
  beforeSetup?(): Promise<void>
  /** Called after each `setup`, before the tasks start. */
  beforeTasks?(tables: Tables): Promise<void>
  /** Called after the serial orders have run. By then the backend knows which sequences the tasks use. */
  serialOrdersRan?(): void
  /** Used if the race has no `setup`. The first call saves all rows. Later calls and `end` restore them. */
  restoreRows(): Promise<void>
  /** Finds the tables to compare. Called after the first `setup`. */
  findTables(): Promise<Tables>
  read(tables: Tables): Promise<Marked>
  /**
   * Reads the table metadata that is needed to find independent steps. Returns undefined if it is unusable.
   */
  readRelations?(): Promise<Relations | undefined>
  /** Creates the lock wait detector for one schedule. */
  waits(blockedAfterMs: number[]): Waits
  /**
   * Returns the function that the scheduler runs for a task. On SQLite, it calls the task in a worker thread,
   * whose random numbers come from `seed`.
   */
  body(index: number, task: () => unknown, seed: number, shiftsIds: boolean): () => unknown
  /** Called after the last step of a schedule, before the rows are read. */
  settle(): Promise<void>
  end(): Promise<void>
}
