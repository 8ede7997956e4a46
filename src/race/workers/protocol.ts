/** The messages between the parent process and a worker process. */

import type { RaceOptions } from '../race.ts'
import type { RemedyResult } from '../remedy/remedy.ts'
import type { RaceReport } from '../report.ts'
import type { SerializedRaceError } from '../serialize-error.ts'
import type { ComparisonBaseline, UnitResult, WorkUnit } from '../work-unit.ts'
import type { PgRedirect } from './redirect-pg.ts'
import type { SqliteRedirect } from './redirect-sqlite.ts'

export type Redirect = ({ readonly kind: 'pg' } & PgRedirect) | ({ readonly kind: 'sqlite' } & SqliteRedirect)

/** The first message to a worker. */
export interface WorkerStart {
  /** The URL of the file that exports the race. */
  readonly module: string
  readonly race: string
  /** The search options, without `workers` and `signal`. */
  readonly options: RaceOptions
  readonly redirect: Redirect
}

export type ToWorker =
  | { readonly kind: 'start'; readonly start: WorkerStart }
  | { readonly kind: 'run'; readonly unit: WorkUnit }
  | { readonly kind: 'know'; readonly known: ComparisonBaseline }
  | { readonly kind: 'remedies'; readonly report: RaceReport }

/** A worker replies to every message except `know`, in the order of the messages. */
export type FromWorker =
  | { readonly kind: 'ready' }
  | { readonly kind: 'ran'; readonly ran: UnitResult }
  | { readonly kind: 'remedies'; readonly remedies: readonly RemedyResult[] }
  | { readonly kind: 'failed'; readonly error: SerializedRaceError }
