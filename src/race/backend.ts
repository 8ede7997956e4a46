import type { RaceAnomaly } from './anomaly.ts'
import type { CreatedIds } from './id-places.ts'
import type { SnapshotRow, Tables } from './outcome.ts'
import type { RaceDatabase } from './race.ts'
import type { Relations } from './relations.ts'
import type { Waits } from './waits.ts'

/** Rows and values in which generated ids are marked. */
export interface Marked {
  readonly rows: readonly SnapshotRow[]
  /** Only for a database whose ids cannot be recognized by their values. */
  readonly created?: CreatedIds | undefined
  value(value: unknown): unknown
}

/** Where the tasks of a race run: one database, its driver intercepted. `end` puts everything back. */
export interface RaceBackend {
  /** For `setup` and `invariant`: a connection of no task. */
  readonly db: RaceDatabase
  /** What removes a race here, in place of what the name of the anomaly says. */
  remedyFor?(anomaly: RaceAnomaly): string
  /** The clock of the database, in milliseconds since 1970. */
  nowMs(): number
  /** Before each set-up. */
  beforeSetup?(): Promise<void>
  /** Before the tasks of each schedule run. */
  beforeTasks?(tables: Tables): Promise<void>
  /** The serial orders have run, so it is known what the tasks use. */
  serialOrdersRan?(): void
  /** For a race without `setup`: the first call saves all rows, later ones and `end` bring them back. */
  restoreRows(): Promise<void>
  /** The tables, once the set-up has run. */
  findTables(): Promise<Tables>
  read(tables: Tables): Promise<Marked>
  /** What tells which steps are independent; undefined where nothing does. */
  readRelations?(): Promise<Relations | undefined>
  /** What the scheduler asks of the database in one schedule. */
  waits(blockedAfterMs: number[]): Waits
  /** What runs as a task: its function as it is, or a call of it elsewhere, with random numbers of this seed. */
  body(index: number, task: () => unknown, seed: number, shiftsIds: boolean): () => unknown
  /** After the last step of a schedule, before the rows are read. */
  settle(): Promise<void>
  end(): Promise<void>
}
