/**
 * Searches the suspected pairs of requests for races, most likely pair first, until the time limit expires.
 *
 * A job is the search of two specific recorded calls (a `Variant`). To run a job, two copies of the
 * application are started, which are called a host. A copy of a test command is paused at a point called an entry.
 * Starting the command is slow, so each host tries all unfinished jobs, including jobs from other test files.
 * A job is finished when it has a verdict, or when all of its own entries have been tried.
 * Each pair gets a brief search before any gets a full one.
 *
 * Neither a finding nor an acceptance shortens a search. Otherwise, accepting one race would uncover the next.
 */

import { plural } from 'holdfast/internal'
import type { RaceFinding, RaceReport } from '../race/index.ts'
import { byHarm } from '../race/oracle/harm.ts'
import { hasKind } from '../sql/analyze.ts'
import { shapeOf } from '../sql/format.ts'
import type { Accepted } from './accepted.ts'
import type { CachedPairResult } from './cache.ts'
import { checkForCrash } from './crash/finding.ts'
import { CRASH, crashScenarioOf } from './crash/suspects.ts'
import { findingsIn, type HuntFinding, huntFindingOf } from './finding.ts'
import { unmetTables } from './gaps.ts'
import { identify } from './identity.ts'
import { imagesOf, planImages } from './images.ts'
import type { Project } from './launch.ts'
import { minimize } from './minimize.ts'
import { type Action, digest, type HuntScenario, type PairVerdict, type StopCondition } from './model.ts'
import { contestedTables, grouped, type Pair, pathOf, type Variant } from './predict.ts'
import { writeRaceFile } from './race-file.ts'
import type { HuntRecording } from './record.ts'
import { standingOf } from './report/report.ts'
import { canRunAt, entriesOf, scenarioOf } from './scenario.ts'
import { type Host, startingText, withHost } from './search/host.ts'
import { BRIEF_RUNS } from './search/searcher.ts'
import { withoutSecrets } from './secrets.ts'

export interface ConfirmPairOptions {
  readonly seconds: number
  readonly schedules: number | undefined
  readonly remedies: boolean
  readonly out: string
  readonly accepted: Accepted
  readonly signal: AbortSignal
  /** Results of earlier runs. */
  readonly known: ReadonlyMap<Pair, CachedPairResult | undefined>
  progress(text: string): void
}

interface Job {
  readonly pair: Pair
  readonly variant: Variant
  readonly score: number
  /** The remaining points at which to pause the application and try this job. Empty when the job is done. */
  entries: readonly StopCondition[]
  result: CachedPairResult
}

/** A confirmed race whose remedies are not tried yet. */
interface Found {
  readonly key: number
  readonly schedule: string
  readonly id: string
}

type Searched = Extract<PairVerdict, { kind: 'searched' }>

/** A server is not paused. */
const SERVED: StopCondition = { script: '', operations: [] }

const UNTRIED: CachedPairResult = {
  kind: 'untried',
  findings: [],
  reason:
    'the time limit expired before the search of this pair finished; run the command again, or raise --seconds',
}
const SKIPPED: CachedPairResult = { kind: 'clean', runs: 0, findings: [] }
const IMMOVABLE: CachedPairResult = {
  kind: 'apart',
  findings: [],
  reason: 'a job or an operation cannot be moved to another test',
}
/** The fraction of the time limit that is reserved for trying remedies after a race is confirmed. */
const REMEDY_SHARE = 0.2
/** The checks for crashes follow the brief searches. Checks that exceed this fraction of the time limit come last. */
const CRASH_SHARE = 0.25
const START_MS = 60_000
const PROGRESS_MS = 5_000

export class Confirmation {
  readonly #project: Project
  readonly #recording: HuntRecording
  readonly #options: ConfirmPairOptions
  readonly #jobs: readonly Job[]
  /** The first example of each race, by its id. */
  readonly #races = new Map<string, HuntFinding>()
  /** The best job of each pair that has had no search yet. */
  readonly #unseen: Set<Job>
  #searches = 0
  #beganMs = performance.now()
  #reportedMs = performance.now()

  constructor(
    project: Project,
    recording: HuntRecording,
    pairs: readonly Pair[],
    options: ConfirmPairOptions,
  ) {
    this.#project = project
    this.#recording = recording
    this.#options = options
    for (const one of [...options.known.values()].flatMap((known) => known?.findings ?? []))
      this.#races.set(one.id, one)
    const ports = recording.ports.length > 0 ? recording.ports : undefined
    this.#jobs = pairs
      .flatMap((pair) =>
        pair.variants.map((variant, at): Job => {
          // Later variants get lower scores. The score falls fast for two calls of one route, because each of
          // them is also searched against itself.
          const step = pair.names[0] === pair.names[1] && variant[0] !== variant[1] ? 4 : 0.2
          const job = { pair, variant, score: pair.score / (1 + at * step) }
          const known = options.known.get(pair)
          const result = known?.kind === 'untried' ? known.variants?.[at] : undefined
          if (result?.kind === 'clean' || result?.kind === 'apart') return { ...job, entries: [], result }
          const [reason] = variant.flatMap(({ name, obstacles }) =>
            [...obstacles].map((one) => `${name} ${one}`),
          )
          return reason === undefined
            ? {
                ...job,
                entries:
                  project.serve === undefined
                    ? entriesOf(variant, recording).map((one) => ({ ...one, ports }))
                    : [SERVED],
                result: UNTRIED,
              }
            : { ...job, entries: [], result: { kind: 'unknown', reason, findings: [] } }
        }),
      )
      .sort((a, b) => b.score - a.score)
    const open = this.#jobs.filter(({ entries }) => entries.length > 0)
    const best = [
      ...grouped(
        open.filter(({ pair }) => pair.names[1] !== CRASH),
        ({ pair }) => pair.id,
      ).values(),
    ].map(([job]) => job as Job)
    const unseen = best.filter(({ pair }) => !options.known.get(pair)?.isBegun)
    this.#unseen = new Set(best.length > 1 && options.schedules !== BRIEF_RUNS ? unseen : [])
    const forked = [...new Set([...unseen, ...open])].filter(({ variant }) => variant[0].image !== undefined)
    const needs = forked.map(({ pair, variant }) =>
      imagesOf(pair.names[1] === CRASH ? crashScenarioOf(variant[0], recording.calls) : { actions: variant }),
    )
    for (const [at, entries] of planImages(needs, recording.calls).entries())
      (forked[at] as Job).entries = entries
  }

  async run(): Promise<void> {
    const { signal, progress } = this.#options
    const { exitCode, durationMs } = this.#recording
    const startMs = START_MS + (exitCode === undefined ? Math.min(durationMs, START_MS) : 2 * durationMs)
    while (this.#secondsLeft() > 0) {
      const job = [...this.#unseen, ...this.#jobs].find(({ entries }) => entries.length > 0)
      if (job === undefined) return
      const [[entry], [call]] = [job.entries as [StopCondition], job.variant]
      progress(startingText(entry))
      const startedMs = performance.now()
      const options = { entry, startMs, signal, probe: call.request, recorded: call.database }
      await withHost(this.#project, options, (host) => {
        this.#reportedMs = performance.now()
        this.#beganMs += this.#reportedMs - startedMs
        return this.#useHost(host, entry)
      })
    }
  }

  /** Returns the least complete result among the pair's variants, with the findings of all variants. */
  resultOf(pair: Pair): CachedPairResult {
    const results = pair.variants.map(
      (variant) => (this.#jobs.find((job) => job.variant === variant) as Job).result,
    )
    const [worst] = ['unknown', 'untried', 'doubtful'].flatMap((kind) =>
      results.filter((one) => one.kind === kind),
    )
    const runs = results.reduce((sum, one) => sum + (one.kind === 'clean' ? one.runs : 0), 0)
    const all = {
      variants: results,
      met: [...new Set(results.flatMap(({ met = [] }) => met))],
      isBegun: ![...this.#unseen].some((job) => job.pair === pair),
      findings: this.#findingsOf(pair),
      remarks: [...new Set(results.flatMap(({ remarks = [] }) => remarks))],
    }
    if (pair.names[1] === CRASH && all.findings.length > 0) all.remarks = []
    return { ...(worst ?? (runs > 0 ? { kind: 'clean', runs } : (results.at(-1) ?? IMMOVABLE))), ...all }
  }

  /** Returns each race once. Of the notes, only one is kept, and only if there is nothing else. */
  #findingsOf(pair: Pair): HuntFinding[] {
    const all = this.#jobs
      .flatMap((job) => (job.pair === pair ? job.result.findings : []))
      .map((one) => this.#races.get(one.id) ?? one)
      .sort((a, b) => byHarm(a.harm, b.harm))
    return all.filter(
      (finding, at) =>
        at === 0 || (finding.harm !== 'body' && !all.slice(0, at).some((one) => one.id === finding.id)),
    )
  }

  async #useHost(host: Host, entry: StopCondition): Promise<void> {
    const { seconds: budget, remedies } = this.#options
    const found: Found[] = []
    const hasStarted = host.isAlive
    const crashes = this.#jobs.filter(({ pair }) => pair.names[1] === CRASH)
    const brief = [...this.#unseen]
    const pairs = this.#jobs.filter(({ pair }) => pair.names[1] !== CRASH)
    let crashEndMs = 0
    for (const [at, job] of [...brief, ...crashes, ...pairs, ...crashes].entries()) {
      if (at === brief.length) {
        // Pairs that need other images get their brief search first.
        if (hasStarted && entry.isForked && this.#unseen.size > 0) break
        crashEndMs = performance.now() + budget * CRASH_SHARE * 1_000
      }
      if (crashes[at - brief.length] === job && performance.now() > crashEndMs) continue
      const seconds = this.#secondsLeft() - (remedies && found.length > 0 ? budget * REMEDY_SHARE : 0)
      if (seconds <= 0 || (hasStarted && !host.isAlive)) break
      this.#reportProgress()
      found.push(...((await this.#tryJob(host, entry, job, seconds)) ?? []))
    }
    if (remedies) await this.#tryRemedies(host, found)
  }

  /** Searches one job if it can run at `entry`. Returns the new races that the search has confirmed. */
  async #tryJob(host: Host, entry: StopCondition, job: Job, seconds: number): Promise<Found[] | undefined> {
    const { schedules } = this.#options
    const rest = job.entries.filter((one) => digest(one) !== digest(entry))
    const isOwn = rest.length < job.entries.length
    if (!isOwn && (rest.length === 0 || job.result.kind !== 'untried' || !canRunAt(job.variant, entry)))
      return undefined
    if (!isOwn && entry.isForked && job.pair.names[1] === CRASH) return undefined
    if (job.pair.names[1] === CRASH) return void (await this.#tryCrash(host, entry, job, isOwn, rest))
    const scenario = scenarioOf(job.variant, this.#recording.calls)
    const [key, isBrief] = [++this.#searches, this.#unseen.delete(job)]
    const verdict = await host.search({
      key,
      isBrief,
      scenario,
      contested: contestedTables(job.variant),
      options: { seconds, remedies: false, ...(schedules !== undefined && { schedules }) },
      expected:
        isOwn || entry.isForked
          ? undefined
          : job.variant[0].statements.flatMap(({ text }) =>
              hasKind({ text }, 'query') ? shapeOf(text) : [],
            ),
    })
    if (verdict.kind === 'searched') {
      const isSettled = !isBrief || settles(verdict.report)
      const races = await this.#keep(host, job, verdict, { entry, scenario })
      if (isSettled) job.entries = []
      else job.result = { ...job.result, ...UNTRIED, findings: job.result.findings }
      this.#skipNeedlessMoves(job)
      return races.map((race) => ({ ...race, key }))
    }
    job.entries = verdict.kind === 'unknown' ? rest : []
    // The first reason says more than the failure of a fallback entry.
    if (verdict.kind !== 'unknown' || (isOwn && job.result.kind === 'untried'))
      job.result = {
        kind: verdict.kind,
        remedy: verdict.remedy,
        reason: withoutSecrets(verdict.reason, host.secrets),
        findings: job.result.findings,
      }
    return undefined
  }

  async #tryCrash(
    host: Host,
    entry: StopCondition,
    job: Job,
    isOwn: boolean,
    rest: Job['entries'],
  ): Promise<void> {
    const { variant } = job
    const [project, { calls }, known] = [this.#project, this.#recording, [...this.#races.values()]]
    const result = await checkForCrash(variant[0], {
      ...this.#options,
      project,
      calls,
      known,
      host,
      entry,
    })
    for (const one of result.findings) this.#races.set(one.id, one)
    job.entries = result.kind === 'unknown' ? rest : []
    if (result.kind !== 'unknown' || (isOwn && job.result === UNTRIED)) job.result = result
    // If rows were left out but nothing broke, another request of this kind may have better followers.
    if (result.kind === 'clean' && result.remarks === undefined) this.#skipSamePaths(job)
  }

  /** Stores the findings of a search, and writes a file for each new race. */
  async #keep(
    host: Host,
    job: Job,
    verdict: Searched,
    { entry, scenario }: { readonly entry: StopCondition; readonly scenario: HuntScenario },
  ): Promise<Omit<Found, 'key'>[]> {
    const { out, accepted, progress } = this.#options
    const { report, isComplete, met } = verdict
    const [{ secrets }, { root }] = [host, this.#project]
    const names = scenario.actions.map(({ name }) => name)
    const findings = [...job.result.findings]
    const found: Omit<Found, 'key'>[] = []
    for (const { id, finding } of identify(findingsIn(report), { names, root })) {
      const shown = huntFindingOf({ id, finding: withoutSecrets(finding, secrets) }, scenario, root)
      findings.push(shown)
      if (this.#races.has(id) || standingOf(shown, accepted) !== 'race') continue
      const needed = await neededPartOf(scenario, verdict, finding, host)
      const file = writeRaceFile(this.#project, { out, id, secrets }, { entry, ...needed })
      this.#races.set(id, { ...shown, file })
      found.push({ id, schedule: finding.schedule })
      progress(`confirmed a race of ${job.pair.names.join(' and ')}`)
    }
    const isRace = findings.some((one) => standingOf(one, accepted) === 'race')
    job.result = {
      ...(isRace || isComplete ? progressOf(report, isRace) : UNTRIED),
      findings,
      met,
      remarks: [...report.notes.map((note) => note.replace(/^[AB] /, 'a request ')), ...verdict.ignored],
    }
    return found
  }

  /** A request is moved to another test only until its pair has met. */
  #skipNeedlessMoves(job: Job): void {
    if (unmetTables(job.pair, job.result.met ?? []).length > 0) return
    this.#skip(job, ({ variant, result }) => variant[1].isMoved === true && result.met === undefined)
  }

  /** Ends the other checks for crashes that take the same path through the code. */
  #skipSamePaths(job: Job): void {
    this.#skip(job, ({ variant }) => pathOf(variant[0]) === pathOf(job.variant[0]))
  }

  #skip({ pair }: Job, isNeedless: (other: Job) => boolean): void {
    for (const other of this.#jobs) {
      if (other.pair !== pair || other.result.kind === 'clean' || !isNeedless(other)) continue
      other.entries = []
      other.result = SKIPPED
      this.#unseen.delete(other)
    }
  }

  async #tryRemedies(host: Host, found: readonly Found[]): Promise<void> {
    for (const { key, schedule, id } of found) {
      const seconds = Math.min(this.#secondsLeft(), this.#options.seconds * REMEDY_SHARE)
      const remedy = seconds > 0 ? await host.remedy({ key, schedule, seconds }) : undefined
      if (remedy !== undefined) this.#races.set(id, { ...(this.#races.get(id) as HuntFinding), remedy })
    }
  }

  #reportProgress(): void {
    if (performance.now() - this.#reportedMs < PROGRESS_MS) return
    this.#reportedMs = performance.now()
    const done = this.#jobs.filter(({ entries }) => entries.length === 0).length
    this.#options.progress(
      `${done} of ${this.#jobs.length} searches done, ${this.#unseen.size > 0 ? `${plural(this.#unseen.size, 'pair')} not begun, ` : ''}at most ${Math.ceil(this.#secondsLeft())} s left`,
    )
  }

  #secondsLeft(): number {
    const { signal, seconds } = this.#options
    return signal.aborted ? 0 : seconds - (performance.now() - this.#beganMs) / 1_000
  }
}

/** True if a full search would add nothing to this brief one. */
function settles({ finding, coverage }: RaceReport): boolean {
  return coverage.upToEquivalence || (finding !== undefined && finding.difference === undefined)
}

/** Returns the result of a search that has ended by itself, without its findings. */
function progressOf({ finding, coverage, untested }: RaceReport, isRace: boolean): CachedPairResult {
  if (finding !== undefined && finding.difference === undefined && !isRace) {
    const reason = `the search cannot start before the fault "${finding.anomaly}" is fixed`
    return { kind: 'unknown', reason, findings: [] }
  }
  const [reason] =
    coverage.unrepeated > 0
      ? ['one run did not match any serial order, but a replay did not reproduce it']
      : untested
  return reason === undefined || isRace
    ? { kind: 'clean', runs: coverage.schedules, findings: [] }
    : { kind: 'unknown', reason, findings: [] }
}

/** Returns the part of a scenario that belongs in its race file. */
function neededPartOf(
  scenario: HuntScenario,
  { needsLogin, tables }: Searched,
  { steps }: RaceFinding,
  host: Host,
): Promise<HuntScenario> {
  const [a, b] = scenario.actions.map((action) =>
    needsLogin ? action : { ...action, login: undefined },
  ) as [Action, Action]
  const used = new Set([...tables, ...steps.flatMap(({ reads, writes }) => [...reads, ...writes])])
  return minimize({ ...scenario, actions: [a, b] }, used, host.observe)
}
