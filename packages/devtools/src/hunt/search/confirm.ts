/**
 * Searches the conflicts, the most suspicious first, until the time limit expires. See docs/design/hunt.md.
 *
 * A job is the search of one example, which is two recorded calls. It usually decides several conflicts. A conflict is
 * open until a job has shown it, or until all its jobs have ended. A job ends when it has a verdict, or when all of its
 * own entries have been tried.
 *
 * Jobs run on two copies of the application, which are called a host. A copy of a test command is paused at a point
 * called an entry. Starting the command is slow, so each host tries all open jobs, including those of other test files,
 * unless it keeps failing them. The last entry of a request is that very request. See `plan/own-test.ts`.
 *
 * The phases are: the first pass, the checks for crashes, the deeper search, and the remedies. The first entries of the
 * report get their remedies at once, so that a hunt that runs out of time has them too.
 * An acceptance never shortens a search, and a finding only spares the further rivals of the same overwrite. Otherwise,
 * accepting one race would uncover the next.
 */

import { hasKind } from '../../sql/analyze.ts'
import { shapeOf } from '../../sql/format.ts'
import { EARLIEST, type PairVerdict, type StopCondition } from '../model.ts'
import type { Conflict } from '../plan/conflicts.ts'
import { contestedTables } from '../plan/examples.ts'
import { forkEntries, packImages } from '../plan/images.ts'
import type { ConflictNames } from '../plan/names.ts'
import { scenarioOf } from '../plan/scenario.ts'
import type { Project } from '../record/launch.ts'
import type { HuntRecording } from '../record/record.ts'
import { withoutSecrets } from '../record/secrets.ts'
import { Agenda, type Job } from './agenda.ts'
import type { ConflictResult } from './cache.ts'
import { checkForCrash } from './crash-finding.ts'
import { canRun, Fitness, otherEntriesOf } from './fitness.ts'
import { type Host, startingText, withHost } from './host.ts'
import { Races, type RacesOptions } from './races.ts'
import type { Search } from './search.ts'

export interface ConfirmOptions extends RacesOptions {
  readonly seconds: number
  readonly schedules: number | undefined
  readonly signal: AbortSignal
  /** Called before each job of the first two phases. */
  advance(progress: SearchProgress): void
}

export interface SearchProgress {
  readonly done: number
  readonly left: number
  /** The time that the search has taken, without the first start of the application. */
  readonly seconds: number
}

/** How often two calls have run. The checks for crashes are not counted. */
export interface RunCounts {
  firstPass: number
  deeper: number
  remedies: number
}

/** The fraction of the time limit that the deeper search leaves for remedies, and that one remedy may take. */
const REMEDY_SHARE = 0.2
/** Each part of the deeper search gets this share of the runs of the first pass, but at least `minRuns`. */
const DEEPER = { share: 0.1, minRuns: 20, schedules: 24 }
/** So many entries get their remedies at once. Each may take so long, even beyond the time limit. */
const FIRST_REMEDIES = { count: 3, seconds: 20 }
const START_MS = 60_000
/** A start is given up a little after the time limit, so that its jobs count as unfinished and not as failed. */
const LATE_MS = 100

export class Confirmation {
  readonly runs: RunCounts = { firstPass: 0, deeper: 0, remedies: 0 }
  readonly #project: Project
  readonly #recording: HuntRecording
  readonly #names: ConflictNames
  readonly #options: ConfirmOptions
  readonly #agenda: Agenda
  readonly #races: Races
  /** The jobs that the deeper search has yet to explore, if the user has asked for more schedules. */
  #unexplored: Set<Job> | undefined
  /** When the first host became ready. Later starts count against the time limit. */
  #beganMs: number | undefined

  constructor(
    project: Project,
    recording: HuntRecording,
    { conflicts, names }: { readonly conflicts: readonly Conflict[]; readonly names: ConflictNames },
    options: ConfirmOptions,
  ) {
    this.#project = project
    this.#recording = recording
    this.#names = names
    this.#options = options
    this.#agenda = new Agenda(conflicts, recording, project.serve !== undefined)
    this.#races = new Races(project, names, options)
  }

  get progress(): SearchProgress {
    const left = this.#agenda.open().length
    return { done: this.#agenda.conflicts.length - left, left, seconds: this.#seconds() }
  }

  async run(): Promise<void> {
    try {
      await this.#useHosts()
    } finally {
      this.#races.removeSuperseded()
    }
  }

  async #useHosts(): Promise<void> {
    const { signal, progress } = this.#options
    const { exitCode, durationMs } = this.#recording
    const longestMs = START_MS + (exitCode === undefined ? Math.min(durationMs, START_MS) : 2 * durationMs)
    for (let isFirst = true; this.#secondsLeft() > 0; isFirst = false) {
      const jobs = this.#waitingJobs()
      if (jobs[0] === undefined) return
      const [entry, [call]] = [this.#entryFor(jobs, isFirst), jobs[0].example]
      progress(startingText(entry))
      const startMs = isFirst ? longestMs : Math.min(longestMs, this.#secondsLeft() * 1_000 + LATE_MS)
      const options = { entry, startMs, signal, probe: call.request, recorded: call.database }
      await withHost(this.#project, options, (host) => {
        this.#beganMs ??= performance.now()
        return this.#useHost(host, entry)
      })
    }
  }

  resultOf(conflict: Conflict): ConflictResult {
    const result = this.#agenda.resultOf(conflict)
    return { ...result, findings: this.#races.latest(result.findings) }
  }

  /** Returns the jobs that need a host, the most urgent first. */
  #waitingJobs(): Job[] {
    return [
      ...this.#agenda.waiting(),
      ...(this.#unexplored ?? []),
      ...this.#races.withoutRemedy().map(([, job]) => job),
    ]
  }

  #entryFor(jobs: readonly Job[], isFirst: boolean): StopCondition {
    const entryOf = (job: Job) => (job.entries[0] ?? job.searchedAt) as StopCondition
    const entry = entryOf(jobs[0] as Job)
    const { calls } = this.#recording
    if (entry.isForked) {
      const alike = jobs.filter((job) => job.images.length > 0 && !entryOf(job).tests === !entry.tests)
      // A check for crashes needs many images. They must not push out a fallback, which would cost another run of the tests.
      const isCrash = ({ relation }: Job) => Number(relation === 'crash')
      const needs = alike.sort((a, b) => isCrash(a) - isCrash(b)).map(({ images }) => images)
      return forkEntries(packImages(needs, calls))[entry.tests ? 0 : 1]
    }
    // Reaching a later test file would run all earlier ones again.
    const isLate = calls.some(({ request, script }) => request !== undefined && script !== entry.script)
    const isRequest = entry.request !== undefined && entry.operations.length === 0
    return isFirst && isLate && isRequest ? { ...EARLIEST, ports: entry.ports } : entry
  }

  async #useHost(host: Host, entry: StopCondition): Promise<void> {
    const hasStarted = host.isAlive
    const goesOn = (reserve = 0) => this.#secondsLeft() > reserve && host.isAlive === hasStarted
    const counted = (phase: keyof RunCounts, work: () => Promise<void>) => this.#counted(host, phase, work)
    for (const isCrash of [false, true]) {
      const open = () => this.#agenda.open().filter(({ relation }) => (relation === 'crash') === isCrash)
      await counted('firstPass', () => this.#decide(host, entry, open(), goesOn))
      // Forked tests have left their images for the crashes, and would have to run again for each later host.
      if (open().length > 0 && !entry.isForked) return
    }
    if (this.#agenda.open().length > 0) return
    const { remedies, seconds } = this.#options
    await counted('deeper', () =>
      this.#searchDeeper(host, entry, () => goesOn(remedies ? seconds * REMEDY_SHARE : 0)),
    )
    if (!this.#unexplored?.size) await counted('remedies', () => this.#tryRemedies(host, entry, goesOn))
  }

  /** Counts the runs of `work`, except for those that an inner call has counted. */
  async #counted(host: Host, phase: keyof RunCounts, work: () => Promise<void>): Promise<void> {
    const uncounted = () => host.runs - Object.values(this.runs).reduce((sum, count) => sum + count)
    const before = uncounted()
    await work()
    this.runs[phase] += uncounted() - before
  }

  /** Tries the jobs of each conflict, until one has shown it. */
  async #decide(
    host: Host,
    entry: StopCondition,
    all: readonly Conflict[],
    goesOn: () => boolean,
  ): Promise<void> {
    const fitness = new Fitness()
    for (const conflict of all)
      for (const job of this.#agenda.jobsOf(conflict)) {
        if (!goesOn()) return
        if (!this.#agenda.isOpen(conflict)) break
        if (job.entries.length === 0 || !canRun(job, entry)) continue
        if (fitness.isWorthTrying(job, entry)) {
          this.#options.advance(this.progress)
          fitness.note(job, await this.#tryJob(host, entry, job))
        } else job.entries = otherEntriesOf(job, entry)
      }
  }

  /** Returns false if the host could not repeat the calls. That counts only at one of the job's own entries. */
  async #tryJob(host: Host, entry: StopCondition, job: Job): Promise<boolean> {
    const rest = otherEntriesOf(job, entry)
    const isOwn = rest.length < job.entries.length
    const attempt = () =>
      job.relation === 'crash'
        ? this.#checkForCrash(host, entry, job)
        : this.#firstSearch(host, entry, job, isOwn)
    const fails = ({ kind }: ConflictResult) => kind === 'unknown' && job.searchedAt === undefined
    let result = await attempt()
    if (fails(result) && isOwn && entry.occurrence !== undefined) {
      job.isInOwnTest = true
      result = await attempt()
      job.isInOwnTest = !fails(result)
      if (fails(result)) this.#agenda.noteOwnTestFailure(job, result)
    }
    const hasFailed = fails(result)
    const isHopeless = job.example.every((call) => host.isAsRecorded(call))
    job.entries = hasFailed && !isHopeless ? rest : []
    job.failures += Number(hasFailed)
    // The first reason says more than the failure of a fallback entry.
    if (!hasFailed || (isOwn && job.result === undefined)) job.result = result
    return !hasFailed
  }

  async #firstSearch(host: Host, entry: StopCondition, job: Job, isOwn: boolean): Promise<ConflictResult> {
    const searched = this.#agenda.searched
    const verdict = await this.#search(host, job, isOwn || Boolean(entry.isForked), {
      depth: 'splits',
      searched,
    })
    if (verdict.kind !== 'searched')
      return {
        kind: verdict.kind,
        remedy: verdict.remedy,
        blocked: withoutSecrets(verdict.blocked, host.secrets),
        reason: withoutSecrets(verdict.reason, host.secrets),
        findings: [],
      }
    const result = await this.#races.keep(host, entry, job, verdict)
    this.#agenda.record(job, entry, verdict, result)
    for (const [id] of this.#races.withoutRemedy(FIRST_REMEDIES.count))
      if (this.#races.isFoundOn(host, id))
        await this.#counted(host, 'remedies', () => this.#races.tryRemedies(host, id, FIRST_REMEDIES.seconds))
    return result
  }

  async #checkForCrash(
    host: Host,
    entry: StopCondition,
    { example: [call], isInOwnTest }: Job,
  ): Promise<ConflictResult> {
    const [project, { calls }, known] = [this.#project, this.#recording, this.#races.all]
    const result = await checkForCrash(call, {
      ...this.#options,
      project,
      calls,
      known,
      host,
      entry,
      isInOwnTest,
    })
    this.#races.add(result.findings)
    return result
  }

  /** @param isOwn false if the host may run other code than the test of this job */
  #search(
    host: Host,
    { example, relation, isInOwnTest }: Job,
    isOwn: boolean,
    given: Pick<Search, 'depth' | 'searched'>,
  ): Promise<PairVerdict> {
    const [a, b] = example.map(({ name }) => name) as [string, string]
    const scenario = { ...scenarioOf(example, this.#recording.calls, this.#names), isInOwnTest }
    const { schedules = DEEPER.schedules } = this.#options
    return host.search({
      ...given,
      scenario,
      contested: contestedTables(example),
      options: {
        seconds: Math.max(1, this.#secondsLeft()),
        remedies: false,
        ...(given.depth === 'schedules' && { schedules }),
      },
      conflictOf: (task, split) => this.#names.idOf(relation, task === 0 ? [a, b] : [b, a], split),
      isKnown: (finding, calls) => this.#races.isKnown(finding, scenario, calls),
      expected: isOwn
        ? undefined
        : example[0].statements.flatMap(({ text }) => (hasKind({ text }, 'query') ? shapeOf(text) : [])),
    })
  }

  /** A deeper search can add findings, but does not change the verdict of the first pass. */
  async #searchDeeper(host: Host, entry: StopCondition, goesOn: () => boolean): Promise<void> {
    const search = async (job: Job, depth: Search['depth']): Promise<void> => {
      const verdict = await this.#search(host, job, Boolean(entry.isForked), { depth })
      if (verdict.kind === 'searched') job.deeper.push(await this.#races.keep(host, entry, job, verdict))
    }
    if (this.#options.schedules !== undefined) {
      this.#unexplored ??= new Set(this.#agenda.explorable())
      for (const job of this.#unexplored) {
        if (!canRun(job, entry) && goesOn()) continue
        this.#unexplored.delete(job)
        if (goesOn()) await search(job, 'schedules')
      }
      return
    }
    if (this.#unexplored !== undefined) return
    this.#unexplored = new Set()
    for (const [depth, jobs] of this.#agenda.deeper()) {
      const lastRun = host.runs + Math.max(DEEPER.minRuns, DEEPER.share * this.runs.firstPass)
      for (const job of jobs)
        if (canRun(job, entry) && goesOn() && host.runs < lastRun) await search(job, depth)
    }
  }

  async #tryRemedies(host: Host, entry: StopCondition, goesOn: () => boolean): Promise<void> {
    for (const [id, job] of this.#races.withoutRemedy()) {
      if (!goesOn() || !canRun(job, entry)) continue
      // Each host has its own rows and ids, so the trials need a finding of this host.
      if (!this.#races.isFoundOn(host, id)) {
        const verdict = await this.#search(host, job, true, { depth: 'splits' })
        if (verdict.kind === 'searched') job.deeper.push(await this.#races.keep(host, entry, job, verdict))
      }
      await this.#races.tryRemedies(
        host,
        id,
        Math.min(this.#secondsLeft(), this.#options.seconds * REMEDY_SHARE),
      )
    }
  }

  #seconds(): number {
    return this.#beganMs === undefined ? 0 : (performance.now() - this.#beganMs) / 1_000
  }

  #secondsLeft(): number {
    return this.#options.signal.aborted ? 0 : this.#options.seconds - this.#seconds()
  }
}
