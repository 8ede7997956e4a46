import { setTimeout as delay } from 'node:timers/promises'
import { HoldfastError, isHoldfastError } from 'holdfast/internal'
import { writesOrCommits } from '../../sql/statement-writes.ts'
import { learnDurations } from '../oracle/detect-durations.ts'
import { learnNoise } from '../oracle/learn-noise.ts'
import { Noise, outcomeOf, placeText, type Snapshot } from '../oracle/noise.ts'
import { type RunOutcome, sameOutcome } from '../oracle/outcome.ts'
import { toPlainValue } from '../oracle/plain-value.ts'
import { SerialOracle } from '../oracle/serial-oracle.ts'
import type { ComparisonBaseline, SerialOutcome } from '../oracle/serial-runs.ts'
import type { PgBackend } from '../postgres/pg-backend.ts'
import type { Race } from '../race.ts'
import { httpStatusOf } from '../refusal.ts'
import { diagnose } from '../report/anomaly.ts'
import type { JudgedFinding, TaskActivity } from '../report/report.ts'
import type { Run } from '../scheduler/scheduler.ts'
import type { Step, StepStatement } from '../scheduler/task.ts'
import { type ExecutedSchedule, Execution, type ExecutionOptions } from './execution.ts'
import { follow, serially } from './preemption-search.ts'
import { encodeSchedule, isSerialOrder, preemptions } from './schedule-encoding.ts'
import { chooseOf, type UnitResult, type WorkUnit } from './work-unit.ts'

/** How many serial orders are rerun to confirm a finding. Rerunning all could outlast the search itself. */
const CHECKED_ORDERS = 6
/** How far the tasks' clock advances between runs to make in-memory caches expire. */
const CACHE_MS = 10 * 60_000
/** The maximum number of attempts to reproduce a finding. */
const REPEATS = 2
/** Reruns of a serial order are slowed by this total time, as if by lock waits. This reveals durations. */
const SLOWER_MS = 20
/**
 * Matches values that time alone should not change: small numbers, words and sentences. It does not match a
 * signed token, which can change every second.
 */
const MEANINGFUL = /^(-?\d{1,6}(\.\d+)?|\p{L}{1,16})$|\s/u

/**
 * Runs work units, one at a time, and judges their outcomes.
 *
 * An outcome can differ from the serial orders merely because time has passed since they ran. A finding is
 * therefore confirmed before it is reported: the serial orders are checked again, and the same schedule must
 * produce a finding a second time.
 */
export class ScheduleRunner {
  readonly #race: Race
  readonly #backend: PgBackend
  readonly #execution: Execution
  readonly #names: readonly string[]
  readonly #oracle: SerialOracle
  #noise = new Noise()
  /** The serial runs with which all other runs are compared. */
  serial: readonly SerialOutcome[] = []
  /** The very first run of this process. */
  #first: ExecutedSchedule | undefined
  /** The database time at which the last rerun of the serial orders started. */
  #checkedMs = 0
  /** The findings that were reproduced. Another schedule with the same outcome needs no confirmation. */
  readonly #confirmed = new Set<string>()
  #noted = 0

  constructor(race: Race, options: ExecutionOptions, backend: PgBackend) {
    this.#race = race
    this.#backend = backend
    this.#execution = new Execution(race, options, backend)
    this.#names = Object.keys(race.definition.tasks)
    this.#oracle = new SerialOracle({
      names: this.#names,
      runSerially: async (order) =>
        this.#outcomeOf(await this.#execution.run(serially(order), { only: order })),
      refused: race.definition.refused,
    })
  }

  know({ noise, serial }: ComparisonBaseline): void {
    this.#noise = new Noise(noise)
    this.serial = serial
    this.#execution.readsClock = this.#noise.hasTime
    this.#backend.serialOrdersRan()
    this.#refreshOracle()
  }

  /**
   * Call this after `#noise` has changed. It clears the oracle's cache and normalizes the serial outcomes
   * again. The oracle reruns any missing orders on demand.
   */
  #refreshOracle(): void {
    this.#oracle.forget()
    for (const { order, snapshot } of this.serial) this.#oracle.know(order, outcomeOf(snapshot, this.#noise))
  }

  #outcomeOf({ snapshot }: ExecutedSchedule): RunOutcome {
    return outcomeOf(snapshot, this.#noise)
  }

  /** @throws RACE_SCHEDULE_DIVERGED, RACE_UNCONTROLLED_AWAIT or RACE_SETUP_FAILED */
  async run(unit: WorkUnit): Promise<UnitResult> {
    const isSerial = unit.kind === 'serial'
    const executed = await this.#execution.run(chooseOf(unit, this.#names), {
      draw: isSerial ? unit.draw : 0,
      pauseMs: isSerial ? unit.pauseMs : 0,
    })
    this.#first ??= executed
    const { run, snapshot } = executed
    const footprints =
      unit.kind === 'prefix' || unit.kind === 'guess' ? this.#execution.footprints(run) : undefined
    const judged = isSerial
      ? { finding: this.#findingWithoutConcurrency(executed) }
      : await this.#judge(executed)
    const { blockedAfterMs } = this.#execution
    const noted = this.#noted
    this.#noted = blockedAfterMs.length
    return {
      choices: run.choices,
      ready: run.ready,
      footprints,
      outcome: this.#outcomeOf(executed),
      snapshot: isSerial ? snapshot : undefined,
      activity: activityOf(this.#names, run),
      refused: (judged.refused ?? []).map((index) => ({
        task: this.#names[index] as string,
        error: snapshot.errors[index] ?? errorText(run.refusals[index]) ?? 'it returned a refusal',
      })),
      unrepeated: judged.unrepeated === true,
      finding: judged.finding,
      statements: isSerial ? run.steps.map(statementOf) : undefined,
      blockedAfterMs: blockedAfterMs.slice(noted),
    }
  }

  async #judge(executed: ExecutedSchedule): Promise<Judged> {
    const alone = this.#findingWithoutConcurrency(executed)
    if (alone !== undefined) return { finding: alone }
    const first = await this.#compare(executed)
    // Do not confirm a deadlock. It was observed directly, and a rerun could block on an exhausted pool.
    if (first.finding === undefined || first.finding.deadlock !== undefined) return first
    if (this.#confirmed.has(textOf(first.finding))) return first
    if (await this.#serialOrdersChanged(executed)) {
      const again = await this.#compare(executed)
      if (again.finding === undefined) return again
    }
    for (let repeat = 0; repeat < REPEATS; repeat += 1) {
      const repeated = await this.#repeat(executed.run.choices)
      if (repeated === undefined) continue
      this.#confirmed.add(textOf(first.finding))
      return first
    }
    return { finding: undefined, unrepeated: true }
  }

  async #repeat(choices: readonly number[]): Promise<JudgedFinding | undefined> {
    try {
      return (await this.#compare(await this.#execution.run(follow(choices, String)))).finding
    } catch (error) {
      if (isHoldfastError(error, 'RACE_SCHEDULE_DIVERGED')) return undefined
      throw error
    }
  }

  /**
   * Reruns the serial orders. Returns true if their outcomes changed because time has passed, for example
   * because a new second or day has begun. The values that changed are normalized in all later comparisons.
   *
   * @throws RACE_SCHEDULE_DIVERGED if an outcome changed for another reason
   */
  async #serialOrdersChanged({ run: { choices }, snapshot: { period } }: ExecutedSchedule): Promise<boolean> {
    // One check per half second is enough. A timestamp in whole seconds changes only at .0 (if truncated) or
    // at .5 (if rounded).
    if (Math.floor(this.#checkedMs / 500) === Math.floor(period.toMs / 500)) return false
    // Simulated sleeps may have moved a task's clock into the next second. Let the real clock catch up.
    const nextSecondMs = Math.ceil((this.serial.at(-1)?.snapshot.period.toMs ?? 0) / 1_000) * 1_000
    while (period.toMs >= nextSecondMs && this.#backend.nowMs() < nextSecondMs) await delay(10)
    const beganMs = this.#backend.nowMs()
    let changed = false
    for (const { order, snapshot } of this.serial.slice(0, CHECKED_ORDERS)) {
      const run = async (pauseMs: number): Promise<Snapshot> =>
        (await this.#execution.run(serially(order), { pauseMs })).snapshot
      const now = await run(SLOWER_MS / choices.length)
      if (sameOutcome(outcomeOf(snapshot, this.#noise), outcomeOf(now, this.#noise))) continue
      changed = true
      await learnDurations(this.#noise, [snapshot, now], choices.length, run)
      const unexplained = this.#learnChange(snapshot, now)
      if (unexplained === undefined) continue
      throw new HoldfastError('RACE_SCHEDULE_DIVERGED', {
        step: 0,
        reason: `race "${this.#race.name}": the serial order ${this.#namesOf(order).join(', then ')} has a different outcome than before: ${unexplained}. Some state outlives setup, such as an in-memory cache`,
      })
    }
    this.#checkedMs = beganMs
    if (changed) {
      this.#execution.readsClock = this.#noise.hasTime
      this.#refreshOracle()
    }
    return changed
  }

  /**
   * Compares an early and a late run of one serial order, and records the values that vary with time or
   * randomness. If a difference has another cause, returns its description.
   */
  #learnChange(early: Snapshot, late: Snapshot): string | undefined {
    const known = new Noise(this.#noise)
    const { unexplained, differences } = learnNoise(this.#noise, early, late, this.#names)
    const change = differences.find(
      ({ kind, path, other }) => kind !== 'time' && !known.at(path) && MEANINGFUL.test(other),
    )
    return (
      unexplained ??
      (change && `${placeText(change.path, this.#names)} is ${change.one}, then ${change.other}`)
    )
  }

  async #compare(executed: ExecutedSchedule): Promise<Judged> {
    const { run, violated } = executed
    const outcome = this.#outcomeOf(executed)
    // A schedule that runs the tasks one after another cannot be a race, regardless of its outcome.
    if (violated === undefined && run.deadlock === undefined && isSerialOrder(run.choices))
      return { finding: undefined }
    const verdict = await this.#oracle.judge(run, outcome)
    if (violated === undefined && verdict.serial) return { finding: undefined, refused: verdict.refused }
    const explanation = violated ?? (verdict.serial ? '' : verdict.explanation)
    const diagnosis = diagnose(run.steps, run.deadlock)
    let { anomaly } = diagnosis
    if (anomaly === 'not serializable') {
      if (violated !== undefined) anomaly = 'invariant violated'
      else if (/ failed with /.test(explanation)) anomaly = 'error'
    }
    return { finding: this.#findingOf(executed, { ...diagnosis, anomaly, explanation }) }
  }

  /**
   * Advances the tasks' clock to make in-memory caches expire. Returns true if the tasks then behave as in
   * the very first run. In that case, the clock also advances before every later run.
   */
  async expireCaches(): Promise<boolean> {
    const [known] = this.serial
    if (this.#first === undefined || known === undefined || this.#execution.stepMs > 0) return false
    this.#execution.stepMs = CACHE_MS
    const { snapshot } = await this.#execution.run(serially(known.order))
    const { unexplained } = learnNoise(new Noise(this.#noise), this.#first.snapshot, snapshot, this.#names)
    if (unexplained !== undefined) this.#execution.stepMs = 0
    return unexplained === undefined
  }

  /** Builds the finding "state outlives setup". Returns undefined if no schedule has run. */
  describeFirstRun(difference: string): JudgedFinding | undefined {
    if (this.#first === undefined) return undefined
    return this.#findingOf(this.#first, {
      anomaly: 'state outlives setup',
      explanation: `the first run differs from later runs of the same order (${difference}), so some in-memory state outlives setup, such as a cache or a flag`,
      responsible: [],
      remedy: 'reset that state in setup, so that every run behaves like the first',
    })
  }

  /** Finds bugs that need no concurrency: an unclosed transaction, or an invariant that fails serially. */
  #findingWithoutConcurrency(executed: ExecutedSchedule): JudgedFinding | undefined {
    const { run, violated } = executed
    const index = run.leftOpen.findIndex((status) => status !== undefined)
    if (index >= 0) {
      const task = this.#names[index] as string
      const responsible = run.steps.filter(
        (step) => step.task === task && /^\s*(begin|start)\b/i.test(step.text),
      )
      return this.#findingOf(executed, {
        anomaly: 'transaction left open',
        explanation: `${task} returned a connection to its pool inside a transaction, so the next user of the connection continues that transaction`,
        responsible: responsible.map(({ number }) => number),
        remedy:
          'one connection for the whole transaction: pool.connect(), then BEGIN to COMMIT or ROLLBACK on that client, then release(); pool.query() may send each statement over another connection',
      })
    }
    if (violated === undefined || !isSerialOrder(run.choices)) return undefined
    const order = [...new Set(run.choices)]
    return this.#findingOf(executed, {
      anomaly: 'invariant violated',
      explanation: `${violated} without concurrency: ${this.#namesOf(order).join(', then ')}`,
      responsible: [],
      remedy: 'this is not a concurrency bug: correct the invariant, the setup or the tasks',
    })
  }

  #findingOf(
    executed: ExecutedSchedule,
    diagnosis: Pick<JudgedFinding, 'anomaly' | 'explanation' | 'responsible' | 'remedy'>,
  ): JudgedFinding {
    const { run } = executed
    return {
      ...diagnosis,
      violated: executed.violated !== undefined,
      remedies: [],
      schedule: encodeSchedule(run.choices),
      preemptions: preemptions(run.choices, run.ready),
      steps: run.steps.map((step) => ({ ...step, values: step.values.map(reportableValue) })),
      deadlock: run.deadlock,
      outcome: this.#outcomeOf(executed),
      serial: this.#oracle.seen(),
    }
  }

  #namesOf(order: readonly number[]): string[] {
    return order.map((index) => this.#names[index] as string)
  }
}

interface Judged {
  readonly finding: JudgedFinding | undefined
  readonly refused?: readonly number[]
  readonly unrepeated?: boolean
}

function textOf({ anomaly, violated, outcome }: JudgedFinding): string {
  return JSON.stringify([anomaly, violated, outcome])
}

function activityOf(names: readonly string[], { steps, results, outside, refusals }: Run): TaskActivity[] {
  return results.map((result, index) => {
    const task = names[index] as string
    const own = steps.filter((step) => step.task === task)
    const written = own.filter(({ text, error }) => error === undefined && writesOrCommits(text))
    return {
      task,
      steps: own.filter(({ kind }) => kind === 'statement' || kind === 'yield').length,
      rowsWritten: written.reduce((sum, { result: answer }) => sum + (answer?.rowCount ?? 0), 0),
      returned: 'value' in result ? (JSON.stringify(toPlainValue(result.value)) ?? 'nothing') : undefined,
      error: 'error' in result ? errorText(result.error) : undefined,
      caught: 'value' in result ? caughtBy(own, result.value, refusals[index]) : undefined,
      outside: outside[index] ?? [],
    }
  })
}

/**
 * Detects a task that failed without throwing, for example by returning status 500. Ignores caught refusals
 * such as a unique violation, because an idempotent insert expects them.
 */
function caughtBy(steps: readonly Step[], value: unknown, refusal: unknown): string | undefined {
  const last = steps.findLast(({ kind, text }) => kind === 'statement' && !/^\s*rollback\b/i.test(text))
  if (last?.error !== undefined && refusal === undefined) return last.error
  const status = httpStatusOf(toPlainValue(value)) ?? 0
  return status >= 400 ? `it returned status ${status}` : undefined
}

function errorText(error: unknown): string | undefined {
  return error instanceof Error ? error.message : undefined
}

function statementOf({ task, text, values, with: pipelined }: Step): StepStatement {
  return { task, text, values: values.map(reportableValue), ...(pipelined && { with: pipelined }) }
}

/** Converts a parameter for the report. Drivers accept objects that JSON cannot represent. */
function reportableValue(value: unknown): unknown {
  return typeof value === 'object' ? toPlainValue(value) : value
}
