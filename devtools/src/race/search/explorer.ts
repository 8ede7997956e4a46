/**
 * Directs the search for one race. The explorer plans schedules, and a `ScheduleRunner` runs and judges them.
 *
 * The search has five phases:
 * 1. Run every serial order (one task after another). These runs define the correct outcomes and show which
 *    values vary by chance or with time (`learn-noise.ts`).
 * 2. Run the schedules that look most likely to fail (`suggest-preemptions.ts`).
 * 3. Search systematically, fewest preemptions first, with random schedules in between
 *    (`preemption-search.ts`). A preemption is a switch away from a task that could have continued.
 * 4. Shrink the worst finding: look for the same difference with fewer preemptions.
 * 5. Narrow the finding: look for the earliest step after which a preemption causes the race.
 */

import type { SqlCatalog } from '../../sql/catalog.ts'
import { learnDurations } from '../oracle/detect-durations.ts'
import { Noise, outcomeOf, type Snapshot } from '../oracle/noise.ts'
import type { RunOutcome } from '../oracle/outcome.ts'
import { permutations } from '../oracle/serial-oracle.ts'
import { learnSerialRuns, type SerialOutcome } from '../oracle/serial-runs.ts'
import type { Race, ResolvedOptions } from '../race.ts'
import type { JudgedFinding, RaceFinding, RaceReport, RefusedTask, TaskActivity } from '../report/report.ts'
import { seedOf } from '../scheduler/random.ts'
import { realNow } from '../scheduler/real-time.ts'
import type { StepStatement } from '../scheduler/task.ts'
import { Findings, findingKindOf } from './findings.ts'
import { interleavings, PreemptionSearch, type Prefix } from './preemption-search.ts'
import { PrioritySearch } from './priority-search.ts'
import { decodeSchedule, isSerialOrder } from './schedule-encoding.ts'
import type { ScheduleRunner } from './schedule-runner.ts'
import { suggestPreemptions } from './suggest-preemptions.ts'
import type { UnitResult, WorkUnit } from './work-unit.ts'

/** Limits the number of schedules that `#shrink` runs to simplify a finding. */
const SHRINK_TRIES = 300
/** How many serial orders may be rerun slowly to detect durations. A slow run can take a second. */
const SLOWED_ORDERS = 2

type Hints = Pick<Race, 'guesses' | 'onlyGuesses' | 'stopsEarly' | 'isSteady' | 'isKnown'>

interface Planned {
  readonly unit: WorkUnit
  /** The first choices of the schedule. Set only if the schedule comes from `PreemptionSearch`. */
  readonly prefix?: Prefix
}

/** The result of one search: its report and the outcomes of the serial orders. */
export interface Exploration {
  readonly report: RaceReport
  readonly serial: readonly SerialOutcome[]
  readonly catalog: SqlCatalog
  /** The columns and fields that were not compared, because they vary randomly. */
  readonly ignored: readonly string[]
}

export class Explorer {
  readonly #name: string
  readonly #names: readonly string[]
  readonly #options: ResolvedOptions
  readonly #runner: ScheduleRunner
  readonly #hints: Hints
  readonly #began = realNow()
  readonly #outcomes = new Set<string>()
  readonly #search: PreemptionSearch
  readonly #serial = new Map<string, RunOutcome>()
  #serialRuns: readonly SerialOutcome[] = []
  readonly #statements = new Map<readonly number[], readonly StepStatement[]>()
  readonly #findings = new Findings()
  /** Caches the results of suggested schedules, so that the systematic search does not run them again. */
  readonly #suggestions = new Map<string, Promise<UnitResult>>()
  readonly #blockedAfterMs: number[] = []
  readonly #refused = new Map<string, RefusedTask>()
  readonly #activity = new Map<string, readonly TaskActivity[]>()
  /** The reasons why the report cannot claim "no race found". */
  readonly #untested = new Set<string>()
  #interleaved = false
  #unrepeated = 0
  #schedules = 0
  #space = 0
  #steps = 1
  #priorities: PrioritySearch | undefined

  constructor(
    name: string,
    names: readonly string[],
    options: ResolvedOptions,
    runner: ScheduleRunner,
    hints: Hints,
  ) {
    this.#hints = hints
    this.#name = name
    this.#names = names
    this.#options = options
    this.#runner = runner
    this.#search = new PreemptionSearch(options)
  }

  async run(): Promise<Exploration> {
    const failsSerially = await this.#runSerially()
    const { replay } = this.#options
    if (!failsSerially && replay === undefined) await this.#explore()
    else if (!failsSerially && replay !== undefined) await this.#replay(replay)
    const [worst, ...others] = this.#findings.sorted()
    const isNew = worst && !failsSerially && replay === undefined && !this.#hints.isKnown?.(worst)
    const finding = isNew ? await this.#narrow(worst) : worst
    return {
      report: this.#report(finding, others),
      serial: this.#serialRuns,
      catalog: this.#runner.catalog,
      ignored: this.#runner.unstable,
    }
  }

  /**
   * Runs every serial order twice with different random numbers, to learn which values vary by chance. The
   * first order has one extra run, to detect in-memory state that `setup` does not reset.
   *
   * Returns true if it found a bug that occurs without concurrency.
   */
  async #runSerially(): Promise<boolean> {
    const orders = permutations(this.#names.map((_, index) => index))
    const all = orders.map((order) => ({ order, runs: [] as Snapshot[] }))
    const warmed = this.#hints.isSteady ? undefined : all[0]
    const units = all.flatMap((one) => (one === warmed ? [0, 0, 1] : [0, 1]).map((draw) => ({ one, draw })))
    for (const { one, draw } of units) {
      const ran = await this.#run({ kind: 'serial', order: one.order, draw })
      this.#note(ran)
      // The very first run warms up connections and caches, so it is not counted.
      if (one.runs.length > 0 || one !== warmed) this.#schedules += 1
      this.#space = Math.max(this.#space, interleavings(ran.choices))
      this.#steps = Math.max(this.#steps, ran.choices.length)
      this.#activity.set(one.order.join(), ran.activity)
      this.#statements.set(one.order, ran.statements ?? [])
      one.runs.push(ran.snapshot as Snapshot)
      if (ran.finding === undefined) continue
      this.#schedules = Math.max(1, this.#schedules)
      this.#keep(ran.finding)
      return true
    }
    const durations = new Noise()
    let slowed = 0
    for (const { order, runs } of all) {
      const wasSlowed = await learnDurations(durations, runs, this.#steps, async (pauseMs) => {
        const { snapshot } = await this.#run({ kind: 'serial', order, draw: 0, pauseMs })
        return snapshot as Snapshot
      })
      if (wasSlowed) slowed += 1
      if (slowed === SLOWED_ORDERS) break
    }
    const { noise, serial, firstRun } = learnSerialRuns(this.#name, this.#names, all, durations)
    this.#serialRuns = serial
    for (const { order, snapshot } of serial)
      this.#serial.set(order.join(), outcomeOf(snapshot, new Noise(noise)))
    this.#runner.know({ noise, serial })
    if (firstRun === undefined) return false
    if (await this.#runner.expireCaches()) return this.#runSerially()
    const first = this.#runner.describeFirstRun(firstRun)
    if (first !== undefined) this.#keep(first)
    return first !== undefined
  }

  /** Records traffic over connections that the scheduler does not control. */
  #noteActivity(activity: readonly TaskActivity[]): void {
    for (const { task, outside } of activity) {
      for (const server of outside) {
        this.#untested.add(
          `${task} exchanged data with ${server} over an already open connection ` +
            'that the search does not control, so races on that server were not tested',
        )
      }
    }
  }

  #run(unit: WorkUnit): Promise<UnitResult> {
    this.#options.signal?.throwIfAborted()
    return this.#runner.run(unit)
  }

  #note({ blockedAfterMs, refused, unrepeated, activity }: UnitResult): void {
    this.#noteActivity(activity)
    this.#blockedAfterMs.push(...blockedAfterMs)
    for (const one of refused) this.#refused.set(JSON.stringify(one), one)
    this.#unrepeated += unrepeated ? 1 : 0
  }

  async #replay(text: string): Promise<void> {
    const ran = await this.#run({ kind: 'replay', choices: decodeSchedule(text, this.#names.length) })
    this.#learn({ unit: { kind: 'replay', choices: [] } }, ran)
  }

  async #explore(): Promise<void> {
    const given = this.#hints.guesses?.([...this.#statements.values()]) ?? []
    const guesses = given.map((choices): Planned => ({ unit: { kind: 'guess', choices } }))
    const stops = () => this.#hints.stopsEarly === true && this.#findings.hasWorst
    await this.#runUntil(() => guesses.shift(), stops)
    if (this.#hints.onlyGuesses || stops()) return
    const priorities = new PrioritySearch({ tasks: this.#names.length, steps: this.#steps })
    this.#priorities = priorities
    const suggested = this.#suggested()
    await this.#runUntil(
      () => (this.#hasBudget() ? (suggested.shift() ?? this.#next(priorities)) : undefined),
      () => stops() || this.#findings.isEnough(this.#now()),
    )
    const [worst] = this.#findings.sorted()
    if (worst !== undefined) await this.#shrink(worst)
  }

  #hasBudget(): boolean {
    const { schedules, seconds } = this.#options
    return this.#schedules < schedules && this.#seconds() < seconds
  }

  /** Returns promising schedules with one preemption each, based on the statements of the serial orders. */
  #suggested(): Planned[] {
    const runs = [...this.#statements].map(([order, steps]) => ({ first: order[0] as number, steps }))
    return suggestPreemptions(this.#names, runs, this.#runner.catalog)
      .filter(({ choices }) => !this.#suggestions.has(choices.join()))
      .map(({ choices }) => ({ unit: { kind: 'guess', choices } }))
  }

  #next(priorities: PrioritySearch): Planned | undefined {
    const turn = this.#search.next()
    if (turn === undefined) return undefined
    if (turn.kind === 'prefix') return planOf(turn.prefix)
    const seed = seedOf(this.#options.seed, turn.number)
    return turn.kind === 'walk'
      ? { unit: { kind: 'walk', seed } }
      : { unit: { kind: 'priorities', seed, depth: priorities.next(), steps: priorities.steps } }
  }

  /** Looks for the same finding with fewer preemptions. A random schedule often has more than it needs. */
  async #shrink(found: RaceFinding): Promise<void> {
    const kind = findingKindOf(found)
    let tries = 0
    await this.#runUntil(
      () => {
        const hasBudget = tries < SHRINK_TRIES && this.#hasBudget()
        const prefix = hasBudget ? this.#search.takeBelow(found.preemptions) : undefined
        if (prefix === undefined) return undefined
        tries += 1
        return planOf(prefix)
      },
      (finding) => finding !== undefined && findingKindOf(finding) === kind,
    )
  }

  /**
   * Finds the earliest step after which interrupting the task causes the race. It is usually the read that becomes
   * stale. Interrupting the task any earlier is harmless, so a binary search can find the step. This works only for
   * findings with one preemption.
   */
  async #narrow(found: RaceFinding): Promise<RaceFinding> {
    const choices = decodeSchedule(found.schedule, this.#names.length)
    const [first] = choices
    const end = choices.findIndex((task) => task !== first)
    const next = choices[end]
    if (found.preemptions !== 1 || first === undefined || next === undefined) return found
    const kind = findingKindOf(found)
    let nearest = found
    let serial = 0
    let racing = end
    // First try interrupting the task one step earlier than the finding did, instead of halfway. Many findings already
    // interrupt it right after the critical read, so this one run often ends the binary search.
    for (let at = end - 1; racing - serial > 1 && this.#hasBudget(); at = (serial + racing) >> 1) {
      const unit: WorkUnit = { kind: 'guess', choices: [...Array.from({ length: at }, () => first), next] }
      const finding = this.#learn({ unit }, await this.#run(unit))
      if (finding === undefined || findingKindOf(finding) !== kind) serial = at
      else [nearest, racing] = [finding, at]
    }
    if (racing - serial > 1) return found
    const decision = nearest.steps.filter(({ task }) => task === this.#names[first])[racing - 1]
    return this.#runner.withDecision({ ...nearest, run: found.run }, decision?.number)
  }

  /** Runs the schedules that `next` returns and processes their results, until `isOver` returns true. */
  async #runUntil(
    next: () => Planned | undefined,
    isOver: (finding: RaceFinding | undefined) => boolean,
  ): Promise<void> {
    for (let planned = next(); planned !== undefined; planned = next()) {
      if (isOver(this.#learn(planned, await this.#runOnce(planned)))) return
    }
  }

  /** Runs a schedule. If it has already run as a suggested schedule, returns the earlier result instead. */
  #runOnce({ unit }: Planned): Promise<UnitResult> {
    if (unit.kind !== 'prefix' && unit.kind !== 'guess') return this.#run(unit)
    const key = unit.choices.join()
    const known = this.#suggestions.get(key)
    if (known !== undefined) return known
    const ran = this.#run(unit)
    if (unit.kind === 'guess') this.#suggestions.set(key, ran)
    return ran
  }

  #learn({ unit, prefix }: Planned, ran: UnitResult): RaceFinding | undefined {
    if (prefix !== undefined) {
      this.#space = Math.max(this.#space, interleavings(ran.choices))
      this.#search.learn(prefix, ran, ran.footprints)
      if (this.#suggestions.has(prefix.choices.join())) return undefined
    }
    this.#schedules += 1
    this.#interleaved ||= !isSerialOrder(ran.choices)
    this.#outcomes.add(JSON.stringify(ran.outcome))
    this.#note(ran)
    if (unit.kind === 'priorities') this.#priorities?.ran(unit.depth)
    return ran.finding && this.#keep(ran.finding)
  }

  #keep(judged: JudgedFinding): RaceFinding {
    const finding: RaceFinding = { ...judged, decision: undefined, run: this.#schedules }
    this.#findings.add(finding, this.#now())
    return finding
  }

  #now(): { readonly runs: number; readonly seconds: number } {
    return { runs: this.#schedules, seconds: this.#seconds() }
  }

  #report(finding: RaceFinding | undefined, others: readonly RaceFinding[]): RaceReport {
    const sorted = this.#blockedAfterMs.sort((a, b) => a - b)
    const failing = this.#failing()
    const activities = [...this.#activity.values()]
    if (
      finding === undefined &&
      !this.#interleaved &&
      !this.#hints.onlyGuesses &&
      this.#search.extent === 'bounded' &&
      this.#options.replay === undefined
    )
      this.#untested.add(
        'the search ended after only serial orders had run: increase the seconds or schedules option',
      )
    for (const [index, task] of this.#names.entries())
      if (activities.every((all) => all[index]?.steps === 0) && !failing.some((one) => one.task === task))
        this.#untested.add(
          `${task} reached neither the database nor a yield point, so it could not be interleaved with other tasks`,
        )
    const untested = [...this.#untested]
    return {
      name: this.#name,
      tasks: this.#names,
      ok: finding === undefined && failing.length === 0 && untested.length === 0,
      finding,
      others,
      failing,
      untested,
      refused: [...this.#refused.values()],
      notes: (finding === undefined ? (activities[0] ?? []) : []).flatMap(({ task, leftStates }) =>
        leftStates.map(
          (state) =>
            `${task} returned a connection to its pool with ${state}, which the next user of the connection inherits`,
        ),
      ),
      activity: activities[0] ?? [],
      coverage: {
        schedules: this.#schedules,
        outcomes: this.#outcomes.size,
        estimatedSpace: this.#space,
        replayed: this.#options.replay !== undefined,
        exhaustive: this.#search.extent === 'every schedule' && untested.length === 0,
        upToEquivalence: this.#search.extent !== 'bounded' && untested.length === 0,
        unrepeated: this.#unrepeated,
        preemptionBound: this.#search.bound,
        priorities: this.#priorities?.bounds() ?? [],
        prioritySteps: this.#steps,
        seconds: this.#seconds(),
        blockedP50Ms: sorted[Math.floor(sorted.length / 2)],
      },
    }
  }

  #failing(): RaceReport['failing'] {
    const outcomes = [...this.#serial]
    return this.#names.flatMap((task, index) => {
      const errors = outcomes.flatMap(
        ([order, { errors }]) => errors[index] ?? this.#activity.get(order)?.[index]?.caught ?? [],
      )
      const [error] = errors
      return error !== undefined && errors.length === outcomes.length ? [{ task, error }] : []
    })
  }

  #seconds(): number {
    return (realNow() - this.#began) / 1_000
  }
}

function planOf(prefix: Prefix): Planned {
  return { unit: { kind: 'prefix', choices: prefix.choices }, prefix }
}
