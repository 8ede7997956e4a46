import { setTimeout as delay } from 'node:timers/promises'
import { HoldfastError, isHoldfastError } from 'holdfast/internal'
import { writesRows } from '../../sql/analyze.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import { learnDurations } from '../oracle/detect-durations.ts'
import { type Difference, differenceOf, placesOf, signatureOf } from '../oracle/difference.ts'
import { learnNoise } from '../oracle/learn-noise.ts'
import { Noise, outcomeOf, placeText, type Snapshot } from '../oracle/noise.ts'
import { type RunOutcome, sameOutcome } from '../oracle/outcome.ts'
import { SerialOracle } from '../oracle/serial-oracle.ts'
import type { ComparisonBaseline, SerialOutcome } from '../oracle/serial-runs.ts'
import type { PgBackend } from '../postgres/pg-backend.ts'
import type { Race } from '../race.ts'
import { diagnose } from '../report/anomaly.ts'
import { recommended } from '../report/remedy-result.ts'
import type { JudgedFinding, RaceFinding } from '../report/report.ts'
import { reportableValue, reportedStep } from '../report/reported-step.ts'
import { StepLocations } from '../report/source-location.ts'
import type { Run } from '../scheduler/run-record.ts'
import type { Step, StepStatement } from '../scheduler/task.ts'
import type { ExecutedSchedule, Execution } from './execution.ts'
import { follow, serially } from './preemption-search.ts'
import { encodeSchedule, isSerialOrder, preemptions } from './schedule-encoding.ts'
import { type Fault, faultOf, faultWithoutConcurrency } from './serial-faults.ts'
import { activityOf, errorText } from './task-activity.ts'
import { chooseOf, type UnitResult, type WorkUnit } from './work-unit.ts'

/** How many serial orders are rerun to confirm a finding. Rerunning all could outlast the search itself. */
const CHECKED_ORDERS = 6
/** How far the tasks' clock advances between runs to make in-memory caches expire. */
export const CACHE_MS = 10 * 60_000
/** How many replays must show the same difference to confirm a finding. One replay with another outcome is tolerated. */
const REPLAYS = 3
/**
 * How often the serial orders are rerun to see whether their outcomes vary by chance. `first` applies before the first
 * finding is confirmed. `doubtful` applies after a replay has failed to reproduce a finding.
 */
const SAMPLES = { first: 3, doubtful: 12 }
/**
 * The total delay that is added to one rerun of a serial order. If the tasks store an elapsed time, the delay changes
 * it, so we recognize it as a duration instead of reporting it as a race.
 */
const SLOWER_MS = 20
/**
 * Matches values that time alone should not change: small numbers, words and sentences. It does not match a
 * signed token, which can change every second.
 */
const MEANINGFUL = /^(-?\d{1,6}(\.\d+)?|\p{L}{1,16})$|\s/u

/** Returns an existing run of this schedule, if the same `Execution` ran it before the search started. */
type EarlierRun = (unit: WorkUnit) => ExecutedSchedule | undefined

/**
 * Runs work units, one at a time, and judges their outcomes.
 *
 * An outcome can differ from the serial orders by chance, or merely because time has passed since they ran. A
 * finding is therefore confirmed before it is reported: reruns of the serial orders must not show the
 * difference, and replays of the schedule must show the same difference.
 */
export class ScheduleRunner {
  readonly #race: Race
  readonly #backend: PgBackend
  readonly #execution: Execution
  readonly #earlier: EarlierRun
  readonly #names: readonly string[]
  readonly #oracle: SerialOracle
  #noise = new Noise()
  /** The serial runs with which all other runs are compared. */
  serial: readonly SerialOutcome[] = []
  /** The very first run of this process. */
  #first: ExecutedSchedule | undefined
  /** The database time at which the last rerun of the serial orders started. */
  #checkedMs = 0
  /** The findings that were reproduced. Another schedule with the same difference needs no confirmation. */
  readonly #confirmed = new Set<string>()
  /** Columns and fields that are not compared, because they vary randomly between reruns of a serial order. */
  readonly #unstable = new Set<string>()
  readonly #locations = new StepLocations()
  #noted = 0

  constructor(race: Race, backend: PgBackend, execution: Execution, earlier: EarlierRun = () => undefined) {
    this.#race = race
    this.#backend = backend
    this.#execution = execution
    this.#earlier = earlier
    this.#names = Object.keys(race.definition.tasks)
    this.#oracle = new SerialOracle({
      names: this.#names,
      runSerially: async (order) =>
        this.#outcomeOf(await this.#execution.run(serially(order), { only: order })),
      refused: race.definition.refused,
      rejectsServerErrors: race.rejectsServerErrors === true,
      isRemote: race.remote !== undefined,
    })
  }

  get catalog(): SqlCatalog {
    return this.#backend.catalog()
  }

  get unstable(): readonly string[] {
    return [...this.#unstable]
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
    const earlier = this.#earlier(unit)
    const isEnough = earlier !== undefined && (isSerial || (await this.#showsNothingNew(earlier)))
    const executed = isEnough ? earlier : await this.#execute(unit)
    this.#first ??= executed
    const { run, snapshot } = executed
    const footprints =
      unit.kind === 'prefix' || unit.kind === 'guess' ? this.#execution.footprints(run) : undefined
    const judged: Judged = isSerial
      ? { finding: await this.#findingWithoutConcurrency(executed) }
      : await this.#judge(executed, isEnough ? undefined : earlier)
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

  /**
   * Records `decision`, the step after which interrupting the task causes the race. Then classifies the anomaly again,
   * because that step shows which stale read matters.
   */
  withDecision(finding: RaceFinding, decision: number | undefined): RaceFinding {
    const diagnosis = diagnose({ ...finding, changes: finding.difference?.changes, decision }, this.catalog)
    if (diagnosis.anomaly === 'not serializable' || finding.difference === undefined)
      return { ...finding, decision }
    return { ...finding, ...diagnosis, remedy: recommended(diagnosis.advice), decision }
  }

  async #execute(unit: WorkUnit): Promise<ExecutedSchedule> {
    // If `hunt` has already seen this schedule go wrong, record stack traces on the first run. `isKnown` needs the
    // source lines to recognize a finding.
    const isTraced =
      unit.kind === 'guess' && this.#race.onlyGuesses === true && this.#race.isKnown !== undefined
    const executed = await this.#execution.run(chooseOf(unit, this.#names), {
      ...(unit.kind === 'serial' && { draw: unit.draw, pauseMs: unit.pauseMs }),
      isTraced,
    })
    if (isTraced) this.#locations.learn(executed.run.steps)
    return executed
  }

  /**
   * True if a run from before the search can be reused, because it was correct or shows a known finding. If it seems
   * to show a new finding, the schedule must run again: the run is older than the serial runs, so it may differ from
   * them just because time has passed.
   */
  async #showsNothingNew(earlier: ExecutedSchedule): Promise<boolean> {
    if (faultWithoutConcurrency(this.#names, earlier) !== undefined) return false
    const { wrong } = await this.#compare(earlier)
    if (wrong === undefined) return true
    if (!earlier.run.steps.some(({ callStack }) => callStack)) return false
    this.#locations.learn(earlier.run.steps)
    return this.#confirmed.has(wrong.signature) || this.#isKnown(earlier, wrong)
  }

  /**
   * Decides whether a run shows a bug, and confirms a new finding by replaying it.
   * @param earlier a previous run of this schedule. If it went wrong in the same way, it saves one replay.
   */
  async #judge(executed: ExecutedSchedule, earlier?: ExecutedSchedule): Promise<Judged> {
    const alone = await this.#findingWithoutConcurrency(executed)
    if (alone !== undefined) return { finding: alone }
    let judged = await this.#compare(executed)
    if (judged.wrong === undefined) return judged
    const { run } = executed
    if (!this.#confirmed.has(judged.wrong.signature)) {
      // A deadlock was observed directly, and needs no confirmation.
      if (run.deadlock !== undefined) await this.#locate(run)
      else if (await this.#isKnown(executed, judged.wrong))
        return { finding: this.#diagnosed(executed, judged.wrong) }
      else judged = await this.#confirm(executed, judged.wrong, earlier)
    }
    if (judged.wrong === undefined) return judged
    this.#confirmed.add(judged.wrong.signature)
    return { finding: this.#diagnosed(executed, judged.wrong) }
  }

  async #isKnown(executed: ExecutedSchedule, wrong: Wrong): Promise<boolean> {
    const { isKnown } = this.#race
    if (isKnown === undefined) return false
    await this.#locate(executed.run)
    return isKnown({ ...this.#diagnosed(executed, wrong), decision: undefined, run: 0 })
  }

  #diagnosed(executed: ExecutedSchedule, { explanation, difference }: Wrong): JudgedFinding {
    const { run } = executed
    const diagnosis = diagnose({ ...run, changes: difference?.changes }, this.catalog)
    let { anomaly } = diagnosis
    if (anomaly === 'not serializable') {
      if (executed.violated !== undefined) anomaly = 'invariant violated'
      else if (/ failed with /.test(explanation)) anomaly = 'error'
    }
    return this.#findingOf(executed, { ...diagnosis, anomaly, explanation }, difference)
  }

  async #confirm(executed: ExecutedSchedule, first: Wrong, earlier?: ExecutedSchedule): Promise<Judged> {
    let wrong: Wrong | undefined = first
    if (await this.#serialOrdersChanged(executed)) wrong = (await this.#compare(executed)).wrong
    const isReplay = earlier && wrong && (await this.#compare(earlier)).wrong?.signature === wrong.signature
    for (let same = isReplay ? 1 : 0, different = 0; wrong !== undefined;) {
      const replayed = await this.#replay(executed.run)
      if (replayed !== undefined && (await this.#compare(replayed)).wrong?.signature === wrong.signature) {
        same += 1
        if (same === REPLAYS) return { wrong }
        continue
      }
      different += 1
      // Drop the finding once two replays have failed to reproduce it. The report counts it as unreproducible, unless
      // the only difference was a returned value, which is too minor to mention.
      if (different > 1)
        return { unrepeated: wrong.difference?.harm !== 'body' || executed.violated !== undefined }
      await this.#serialOrdersChanged(executed, SAMPLES.doubtful)
      wrong = (await this.#compare(executed)).wrong
    }
    return {}
  }

  /** Runs a schedule again. Returns undefined if the tasks cannot follow it. */
  async #replay({ choices, steps }: Run): Promise<ExecutedSchedule | undefined> {
    const isTraced = !this.#locations.knows(steps)
    try {
      const replayed = await this.#execution.run(follow(choices, String), { isTraced })
      if (isTraced) this.#locations.learn(replayed.run.steps)
      return replayed
    } catch (error) {
      if (isHoldfastError(error, 'RACE_SCHEDULE_DIVERGED')) return undefined
      throw error
    }
  }

  /**
   * Replays a run with stack traces, to find the source line of each statement. Skips the replay if it could block on
   * an exhausted pool.
   */
  async #locate(run: Run): Promise<void> {
    const isInDatabase = run.deadlock?.every(({ waitsFor }) => waitsFor.length > 0) ?? true
    const isSafe = isInDatabase && run.steps.every(({ kind }) => kind !== 'checkout')
    if (isSafe && !this.#locations.knows(run.steps)) await this.#replay(run)
  }

  /**
   * Reruns the serial orders. Returns true if their outcomes changed by chance or because time has passed,
   * for example because a new second or day has begun. Later comparisons normalize or ignore those values.
   *
   * @param samples forces this number of reruns
   * @throws RACE_SCHEDULE_DIVERGED if an outcome changed for another reason
   */
  async #serialOrdersChanged(
    { run: { choices }, snapshot: { period } }: ExecutedSchedule,
    samples?: number,
  ): Promise<boolean> {
    // Skip the reruns if the last ones started in the same half second. A timestamp in whole seconds cannot have
    // changed since then, because it changes only at .0 (if truncated) or at .5 (if rounded).
    if (samples === undefined && Math.floor(this.#checkedMs / 500) === Math.floor(period.toMs / 500))
      return false
    // Simulated sleeps may have moved a task's clock into the next second. Let the real clock catch up.
    const nextSecondMs = Math.ceil((this.serial.at(-1)?.snapshot.period.toMs ?? 0) / 1_000) * 1_000
    while (period.toMs >= nextSecondMs && this.#backend.nowMs() < nextSecondMs) await delay(10)
    const beganMs = this.#backend.nowMs()
    const orders = this.serial.slice(0, CHECKED_ORDERS)
    const count = Math.ceil(((samples ?? (this.#checkedMs === 0 ? SAMPLES.first : 1)) * 2) / orders.length)
    let changed = false
    for (const order of orders) changed = (await this.#rerun(order, count, choices.length)) || changed
    this.#checkedMs = beganMs
    if (changed) {
      this.#execution.readsClock = this.#noise.hasTime
      this.#refreshOracle()
    }
    return changed
  }

  /** Reruns one serial order at least `count` times, and returns true if it had another outcome. */
  async #rerun({ order, snapshot }: SerialOutcome, count: number, steps: number): Promise<boolean> {
    const run = async (pauseMs: number): Promise<Snapshot> =>
      (await this.#execution.run(serially(order), { pauseMs })).snapshot
    let changed = false
    for (let sample = 0; sample < count; sample += 1) {
      const now = await run(sample === 0 ? SLOWER_MS / steps : 0)
      if (this.#placesThatDiffer(snapshot, now).length === 0) continue
      changed = true
      await learnDurations(this.#noise, [snapshot, now], steps, run)
      const before = new Noise(this.#noise)
      const unexplained = this.#learnChange(snapshot, now)
      if (unexplained === undefined) continue
      this.#noise = before
      if (await this.#learnUnstable([snapshot, now], () => run(0))) continue
      throw new HoldfastError('RACE_SCHEDULE_DIVERGED', {
        step: 0,
        reason:
          `race "${this.#race.name}": the serial order ${order.map((index) => this.#names[index]).join(', then ')} ` +
          `has a different outcome than before: ${unexplained}. Some state outlives setup, such as an in-memory cache`,
      })
    }
    return changed
  }

  /**
   * Reruns a serial order to distinguish randomness from leftover state. If an earlier outcome comes back (A, B, A),
   * the variation is random. In that case, records the varying columns and fields, and returns true.
   */
  async #learnUnstable(samples: Snapshot[], run: () => Promise<Snapshot>): Promise<boolean> {
    const differ = (a: Snapshot, b: Snapshot): string[] => this.#placesThatDiffer(a, b)
    while (samples.length < 2 * SAMPLES.doubtful) {
      const now = await run()
      const isBack =
        differ(samples.at(-1) as Snapshot, now).length > 0 &&
        samples.some((one) => differ(one, now).length === 0)
      if (isBack) for (const place of samples.flatMap((one) => differ(one, now))) this.#unstable.add(place)
      if (isBack) return true
      samples.push(now)
    }
    return false
  }

  #placesThatDiffer(one: Snapshot, other: Snapshot): string[] {
    const outcome = outcomeOf(one, this.#noise)
    const known = outcomeOf(other, this.#noise)
    if (sameOutcome(outcome, known)) return []
    const serial = [{ order: [], outcome: known }]
    return (
      differenceOf(this.#names, { outcome, serial, unstable: this.#unstable })?.changes.flatMap(placesOf) ??
      []
    )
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
    if (violated === undefined && run.deadlock === undefined && isSerialOrder(run.choices)) return {}
    const verdict = await this.#oracle.judge(run, outcome)
    if (violated === undefined && verdict.serial) return { refused: verdict.refused }
    const difference = differenceOf(this.#names, {
      outcome,
      serial: this.#oracle.seen(),
      partial: (verdict.serial ? undefined : verdict.partial) ?? [],
      unstable: this.#unstable,
      lastWriter: run.steps.findLast(({ kind, text }) => kind === 'statement' && writesRows(text))?.task,
    })
    if (violated === undefined && difference?.changes.length === 0) return {}
    const explanation = violated ?? (verdict.serial ? '' : verdict.explanation)
    const signature = JSON.stringify([
      violated !== undefined,
      run.deadlock !== undefined,
      difference && signatureOf(difference),
    ])
    return { wrong: { explanation, difference, signature } }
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

  /**
   * Builds the finding for a first run that differs from later runs, because `setup` does not reset some in-memory
   * state, such as a cache. Returns undefined if no schedule has run.
   */
  describeFirstRun(difference: string): JudgedFinding | undefined {
    if (this.#first === undefined) return undefined
    return this.#findingOf(
      this.#first,
      faultOf(
        'state outlives setup',
        `the first run differs from later runs of the same order (${difference}), ` +
          'so some in-memory state outlives setup, such as a cache or a flag',
        'reset that state in setup, so that every run behaves like the first',
      ),
    )
  }

  async #findingWithoutConcurrency(executed: ExecutedSchedule): Promise<JudgedFinding | undefined> {
    const fault = faultWithoutConcurrency(this.#names, executed)
    if (fault === undefined) return undefined
    if (fault.responsible.length > 0) await this.#locate(executed.run)
    return this.#findingOf(executed, fault)
  }

  #findingOf(executed: ExecutedSchedule, fault: Fault, difference?: Difference): JudgedFinding {
    const { run, violated } = executed
    const locations = this.#locations.of(run.steps)
    const stacks = this.#race.remote === undefined ? [] : this.#locations.stacksOf(run.steps)
    return {
      ...fault,
      // Some bugs, such as a leaked advisory lock, have no `difference`. They rank as `status`, like a failed request.
      harm: violated === undefined ? (difference?.harm ?? 'status') : 'rows',
      difference,
      remedy: recommended(fault.advice),
      violated: violated !== undefined,
      remedies: [],
      schedule: encodeSchedule(run.choices),
      preemptions: preemptions(run.choices, run.ready),
      steps: run.steps.map((step, at) => ({
        ...reportedStep(step, locations[at], this.catalog),
        ...(stacks[at] && { stack: stacks[at] }),
      })),
      deadlock: run.deadlock,
      outcome: this.#outcomeOf(executed),
      serial: this.#oracle.seen(),
    }
  }
}

/** An outcome that no serial order produces. */
interface Wrong {
  readonly explanation: string
  readonly difference: Difference | undefined
  /** A fingerprint of what went wrong. A replay reproduces the finding if it has the same signature. */
  readonly signature: string
}

interface Judged {
  readonly wrong?: Wrong
  readonly finding?: JudgedFinding | undefined
  readonly refused?: readonly number[]
  readonly unrepeated?: boolean
}

function statementOf({ task, text, values, with: pipelined }: Step): StepStatement {
  return { task, text, values: values.map(reportableValue), ...(pipelined && { with: pipelined }) }
}
