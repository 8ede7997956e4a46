import {
  abortSignal,
  checkArguments,
  count,
  durationMs,
  type EntriesOf,
  flag,
  functionOf,
  isName,
  isObject,
  resolveOptions,
  show,
  TIMER_MAX_MS,
  text,
  valueThat,
} from 'holdfast/internal'
import * as v from 'valibot'
import type { SnapshotRow } from './oracle/outcome.ts'
import type { StepStatement } from './scheduler/task.ts'
import { SPIN_MS } from './scheduler/watchdog.ts'

/** The connection that `setup` and `invariant` receive. Tasks do not use it. */
export interface RaceDatabase {
  // biome-ignore lint/suspicious/noExplicitAny: the type of the rows depends on the statement
  query(text: string, values?: unknown[]): Promise<{ rows: any[]; rowCount: number | null }>
}

export interface RaceDefinition {
  /**
   * The PostgreSQL database that the tasks use: a `pg.Pool`. Other pools of the same
   * driver are intercepted too.
   */
  readonly store: object
  /**
   * Resets the tables before every schedule. It runs often, so prefer DELETE and INSERT to recreating tables.
   * Without `setup`, the search restores the rows and sequences that existed when it started.
   */
  readonly setup?: (db: RaceDatabase) => unknown
  /** Two to five functions to interleave. Schedule strings call them `a`, `b` and so on, in this order. */
  readonly tasks: Readonly<Record<string, () => unknown>>
  /**
   * Checks the database after every schedule. If it returns false or throws, the search reports a finding,
   * even if the outcome is serializable.
   */
  readonly invariant?: (db: RaceDatabase) => unknown
  /**
   * Recognizes requests that your code rejects on purpose, for example after too many retries. It receives a
   * task's error or returned value. Return true for a refusal. A refused task must leave no changes behind.
   * Refusals by the database are recognized automatically.
   */
  readonly refused?: (given: unknown) => boolean
  readonly options?: RaceOptions
}

export interface RaceOptions {
  /** The seed for random schedules and for the tasks' random numbers. Default 1. */
  readonly seed?: number
  /** The maximum number of schedules to run. Default 1,000. */
  readonly schedules?: number
  /** How long the search may take, in seconds. Default 60. */
  readonly seconds?: number
  /** Replays this schedule only. Default: none. */
  readonly replay?: string
  /**
   * Skips schedules that only reorder independent statements of a tested schedule. Default false: the search
   * postpones these schedules but still runs them, because tasks may also share state in memory.
   */
  readonly skipEquivalent?: boolean
  /** Whether to test remedies after finding a race. If false, the report only suggests them. Default true. */
  readonly remedies?: boolean
  /**
   * The search fails if a task or statement makes no progress for this long. Waiting for another task's lock
   * does not count. Default 5,000.
   */
  readonly stallTimeoutMs?: number
  /**
   * How long a task may block the event loop. After that, `holdfast race` exits with
   * RACE_SPINNING. Other processes only print a warning to standard error. Default 30,000.
   */
  readonly spinTimeoutMs?: number
  /** Aborts the search. It then rejects with the signal's reason. Default: none. */
  readonly signal?: AbortSignal
}

export const RACE_STALL_MS = 5_000

const RaceOptionsSchema = v.object({
  seed: v.optional(count(0, 4_294_967_295), 1),
  schedules: v.optional(count(1, 10_000_000), 1_000),
  seconds: v.optional(
    valueThat<number>(
      `a number above 0 and at most ${TIMER_MAX_MS}`,
      (value) => typeof value === 'number' && value > 0 && value <= TIMER_MAX_MS,
    ),
    60,
  ),
  replay: v.optional(text),
  stallTimeoutMs: v.optional(durationMs(), RACE_STALL_MS),
  spinTimeoutMs: v.optional(durationMs(), SPIN_MS),
  remedies: v.optional(flag, true),
  skipEquivalent: v.optional(flag, false),
  signal: v.optional(abortSignal),
} satisfies EntriesOf<RaceOptions>)

const RaceDefinitionSchema = v.object({
  store: v.pipe(
    v.unknown(),
    // This message omits the value, because a database URL may contain a password.
    v.check(
      (store) => ['object', 'function'].includes(typeof store),
      'must be a pg.Pool: the search needs PostgreSQL',
    ),
  ),
  setup: v.optional(functionOf()),
  tasks: v.pipe(
    v.record(v.string(), functionOf()),
    v.minEntries(2, taskCountProblem),
    v.maxEntries(5, taskCountProblem),
  ),
  invariant: v.optional(functionOf()),
  refused: v.optional(functionOf()),
  options: v.optional(valueThat('an object', (options) => isObject('options', options) === true)),
} satisfies EntriesOf<RaceDefinition>)

function taskCountProblem({ received }: { readonly received: string }): string {
  return `must be two to five functions, got ${received}`
}

/**
 * The `setup` callbacks that we added ourselves to try a remedy, for example to create a unique index. Unlike a user's
 * `setup`, they do not reset the tables, so the search must still restore the rows before each run.
 */
const addedSetups = new WeakSet<object>()

export function markAddedSetup<Setup extends object>(setup: Setup): Setup {
  addedSetups.add(setup)
  return setup
}

export function isAddedSetup(setup: object): boolean {
  return addedSetups.has(setup)
}

export interface Race {
  readonly name: string
  readonly definition: RaceDefinition
  /** @internal Set by `holdfast hunt`. Returns how far the tasks' clock is ahead in the next run. */
  readonly aheadMs?: () => number
  /**
   * @internal Set by `holdfast hunt`. Given the statements of the serial runs, returns schedule prefixes to try
   * first.
   */
  readonly guesses?: (orders: readonly (readonly StepStatement[])[]) => readonly (readonly number[])[]
  /** @internal Set by `holdfast hunt`. Limits the search to the schedules from `guesses`. */
  readonly onlyGuesses?: boolean
  /** @internal Set by `holdfast hunt` if each run starts from the same state. Skips the check for leftover state. */
  readonly isSteady?: boolean
  /** @internal Set by `holdfast hunt`. True for a `RaceFinding` that an earlier search has confirmed. */
  isKnown?(finding: object): boolean
  /** @internal Set by `holdfast hunt`. Ends the search as soon as the stored rows differ. */
  readonly stopsEarly?: boolean
  /**
   * @internal Set by `holdfast hunt`. Reports a conflict, such as a unique violation, if the application responds to
   * it with status 500.
   */
  readonly rejectsServerErrors?: boolean
  /** @internal Set by `holdfast hunt`. Returns the part of a row that is compared. */
  readonly compared?: (row: SnapshotRow) => SnapshotRow | []
  /** @internal Set by `holdfast hunt`, whose tasks run in other processes. Nothing in this process is patched. */
  readonly remote?: {
    /** Receives the `Interception` of the backend. */
    intercept(interception: object): void
    /** Resolves when no statement of an earlier schedule is running. */
    drain(): Promise<void>
  }
}

/**
 * Defines two to five tasks whose interleavings `explore` and `holdfast race` run against a real database.
 *
 * @throws CONFIG_INVALID if the definition is invalid
 * @example
 * ```ts
 * export default defineRace('two withdrawals', {
 *   store: pool,
 *   tasks: { alice: () => withdrawFrom('acct', 80), bob: () => withdrawFrom('acct', 50) },
 * })
 * ```
 */
export function defineRace(name: string, definition: RaceDefinition): Race {
  checkArguments(
    'defineRace',
    isName('name', name),
    isObject('definition', definition),
    isObject('tasks', definition?.tasks),
  )
  resolveOptions(`defineRace "${name}"`, RaceDefinitionSchema, definition)
  return { name, definition }
}

/**
 * Checks that `race` has the fields of a `Race`. The object may come from another copy of this package.
 * @throws CONFIG_INVALID
 */
export function checkRace(subject: string, race: Race, options: RaceOptions): void {
  checkArguments(
    subject,
    (typeof race?.name === 'string' && isObject('', race.definition?.tasks) === true) ||
      `the first argument must be the result of defineRace(…), got ${show(race)}`,
    isObject('options', options),
  )
}

/** The options with their defaults applied. */
export type ResolvedOptions = Required<Omit<RaceOptions, 'replay' | 'signal'>> & RaceOptions

/** @throws CONFIG_INVALID with a list of all problems */
export function resolveRaceOptions(subject: string, given: RaceOptions): ResolvedOptions {
  return resolveOptions(subject, RaceOptionsSchema, given) as ResolvedOptions
}
