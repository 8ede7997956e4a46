import { errorText, HoldfastError, toInspectable } from 'holdfast/internal'
import type { Relations } from '../../sql/relations.ts'
import type { Snapshot } from '../oracle/noise.ts'
import type { Tables } from '../oracle/outcome.ts'
import { toPlainValue, withBody } from '../oracle/plain-value.ts'
import type { PgBackend } from '../postgres/pg-backend.ts'
import { isAddedSetup, type Race, type RaceDatabase, type ResolvedOptions } from '../race.ts'
import { thrownValueText } from '../report/thrown-value-text.ts'
import { traceCallStacks } from '../scheduler/call-stacks.ts'
import { seeded } from '../scheduler/random.ts'
import { eventLoopTurn, stayAwake } from '../scheduler/real-time.ts'
import type { Choose, Run } from '../scheduler/run-record.ts'
import { RaceScheduler } from '../scheduler/scheduler.ts'
import { watchdogHeartbeat, watchSpinning } from '../scheduler/watchdog.ts'
import { type Footprint, footprintsOf } from './footprint.ts'

export interface ExecutedSchedule {
  readonly run: Run
  readonly snapshot: Snapshot
  /** A description of the failure, if the user's invariant does not hold. */
  readonly violated: string | undefined
}

type ExecutionOptions = Pick<ResolvedOptions, 'seed' | 'stallTimeoutMs' | 'spinTimeoutMs'>

interface ScheduleRunOptions {
  /** The indexes of the tasks to run. The other tasks return immediately. */
  readonly only?: readonly number[]
  /** Selects the tasks' random numbers. Runs with the same `draw` get the same numbers. */
  readonly draw?: number
  /** A pause before each step. It advances both the real and the virtual clocks. */
  readonly pauseMs?: number | undefined
  /** Records the call stack of each statement, which is slow. */
  readonly isTraced?: boolean
}

/**
 * A run's seed is the user's seed plus `draw` times this step. The step is large, so that the result does not collide
 * with another seed that the user is likely to try, such as 2 or 3.
 */
const SEED_STEP_PER_DRAW = 7_919

/** Runs one schedule at a time: calls `setup`, runs the tasks, reads the rows and checks the invariant. */
export class Execution {
  /** How long it took to detect each lock wait. */
  readonly blockedAfterMs: number[] = []
  /** Set to false if the serial runs show that rows and results do not depend on the clock. */
  readsClock = true
  /** How far the tasks' clock is ahead of the database's clock. It grows by `stepMs` with each run. */
  aheadMs = 0
  stepMs = 0
  readonly #race: Race
  readonly #options: ExecutionOptions
  readonly #names: readonly string[]
  readonly #backend: PgBackend
  /**
   * True once a task has read the current time. The task's behavior may then depend on the time, even if its
   * rows and results do not contain a date.
   */
  #tasksReadDate = false
  #tables: Tables | undefined
  #relations: Relations | undefined

  constructor(race: Race, options: ExecutionOptions, backend: PgBackend) {
    this.#race = race
    this.#names = Object.keys(race.definition.tasks)
    this.#options = options
    this.#backend = backend
  }

  async run(choose: Choose, options: ScheduleRunOptions = {}): Promise<ExecutedSchedule> {
    // Do not busy-wait if the application runs in other processes, because that would take CPU time from it.
    if (this.#race.remote !== undefined) return this.#run(choose, options)
    const allowSleep = stayAwake(watchdogHeartbeat)
    const unwatch = watchSpinning({
      race: this.#race.name,
      names: this.#names,
      limitMs: this.#options.spinTimeoutMs,
    })
    try {
      return await this.#run(choose, options)
    } finally {
      unwatch()
      allowSleep()
    }
  }

  async #run(
    choose: Choose,
    { only, draw = 0, pauseMs = 0, isTraced }: ScheduleRunOptions,
  ): Promise<ExecutedSchedule> {
    const { tasks, invariant } = this.#race.definition
    const { stallTimeoutMs } = this.#options
    const seed = this.#options.seed + draw * SEED_STEP_PER_DRAW
    const backend = this.#backend
    this.aheadMs = this.#race.aheadMs?.() ?? this.aheadMs + this.stepMs
    const fromMs = backend.nowMs()
    await backend.beforeSetup()
    await this.#setUp()
    if (this.#tables === undefined) {
      this.#tables = await backend.findTables()
      this.#relations = await backend.readRelations()
    }
    await backend.beforeTasks(this.#tables)
    if (!this.#race.remote && (this.readsClock || this.#tasksReadDate)) await this.#nextMillisecond()
    const scheduler = new RaceScheduler({
      names: this.#names,
      bodies: Object.values(tasks).map((task, index) =>
        only === undefined || only.includes(index) ? () => withBody(task) : () => undefined,
      ),
      random: (index) => seeded(seed * 31 + index),
      nowMs: () => backend.nowMs() + this.aheadMs,
      statementMs: 1 + Math.ceil(pauseMs),
      waits: backend.waits(this.blockedAfterMs),
      stallTimeoutMs,
    })
    const start = (): Promise<Run> => scheduler.run(slowly(choose, pauseMs))
    // An application in another process records its own stack traces, so nothing is traced here in that case.
    const run = await (isTraced ? traceCallStacks(start, this.#race.remote && (() => false)) : start())
    this.#tasksReadDate ||= run.hasReadDate
    await backend.settle()
    const toMs = Math.max(backend.nowMs(), run.endMs - this.aheadMs)
    const marked = await backend.read(this.#tables)
    const snapshot: Snapshot = {
      rows: this.#race.compared === undefined ? marked.rows : marked.rows.flatMap(this.#race.compared),
      returned: run.results.map((result) =>
        'value' in result ? { value: marked.value(toPlainValue(result.value)) } : undefined,
      ),
      errors: run.results.map((result) =>
        'error' in result ? (marked.value(textWithName(result.error)) as string) : undefined,
      ),
      period: { fromMs, toMs, aheadMs: this.aheadMs },
    }
    return {
      run,
      snapshot,
      violated: invariant === undefined ? undefined : await violation(invariant, backend.db),
    }
  }

  /** Waits for the next millisecond, so that the tasks see the timestamps from `setup` as past. */
  async #nextMillisecond(): Promise<void> {
    const nextMs = Math.ceil(this.#backend.nowMs()) + 1
    while (this.#backend.nowMs() < nextMs) await eventLoopTurn()
  }

  async #setUp(): Promise<void> {
    const { name, definition } = this.#race
    const { setup } = definition
    try {
      if (setup === undefined || isAddedSetup(setup)) await this.#backend.restoreRows()
      await setup?.(this.#backend.db)
    } catch (error) {
      throw new HoldfastError(
        'RACE_SETUP_FAILED',
        { race: name, reason: errorText(error) },
        { cause: toInspectable(error) },
      )
    }
  }

  /** Returns the tables that each step touched, or undefined if the statements cannot be analyzed. */
  footprints({ transitions }: Run): readonly Footprint[] | undefined {
    return this.#relations === undefined ? undefined : footprintsOf(transitions, this.#relations)
  }
}

/** Blocks the thread before each step, so that time passes but no callback runs. */
function slowly(choose: Choose, pauseMs: number): Choose {
  if (pauseMs === 0) return choose
  const never = new Int32Array(new SharedArrayBuffer(4))
  return (...given) => {
    Atomics.wait(never, 0, 0, pauseMs)
    return choose(...given)
  }
}

function textWithName(error: unknown): string {
  return error instanceof Error ? `${error.name}: ${error.message}` : thrownValueText(error)
}

async function violation(
  invariant: (db: RaceDatabase) => unknown,
  db: RaceDatabase,
): Promise<string | undefined> {
  try {
    return (await invariant(db)) === false ? 'the invariant is false' : undefined
  } catch (error) {
    return `the invariant failed: ${errorText(error)}`
  }
}
