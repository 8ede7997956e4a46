/**
 * Searches the conflicts until all have a result or the timeout expires. See devtools/docs/design/hunt.md.
 *
 * - A *conflict* is a possible race between statements of two calls.
 * - A *candidate* is a pair of recorded calls that may expose a conflict. `agenda.ts` tracks the candidates, and
 *   `rounds.ts` orders them.
 * - A *host* is a pair of running application instances, on which candidates are searched.
 * - An *entry* is the point at which a host's tests are paused. A candidate's *own* entries are those in its test file.
 * - A *remedy* is a possible fix, such as a row lock, which the hunt tests by rewriting the SQL in its proxy.
 *
 * Starting the command is slow, so each host tries candidates from all test files, unless they keep failing on it. If
 * the tests stub the login, a request only works on a host that is paused inside a test with that stub. That can be the
 * request's own test (`plan/own-test.ts`) or another one (`plan/borrowed-stub.ts`).
 *
 * There are three phases. The *first pass* runs one interleaving for each conflict, and the crash checks. The *deeper
 * search* runs more interleavings. The last phase tries remedies. For the three most harmful races, remedies are tried
 * immediately, so that the report has them even if the hunt times out.
 *
 * Accepting a finding never shortens the search, and after a finding, only searches that would find the same race again
 * are skipped. Otherwise one race could hide another until the user had accepted the first.
 */

import { hasKind } from '../../sql/analyze.ts'
import { shapeOf } from '../../sql/format.ts'
import { EARLIEST, type PairVerdict, type RecordedCall, type StopCondition } from '../model.ts'
import { borrowedIdsOf } from '../plan/borrowed-stub.ts'
import type { Conflict } from '../plan/conflicts.ts'
import { contestedTables } from '../plan/examples.ts'
import { forkEntries, packImages } from '../plan/images.ts'
import type { ConflictNames } from '../plan/names.ts'
import { scenarioOf } from '../plan/scenario.ts'
import type { Project } from '../record/launch.ts'
import type { HuntRecording } from '../record/record.ts'
import { withoutSecrets } from '../record/secrets.ts'
import { Agenda, type Candidate, type Stubbing, UNTRIED } from './agenda.ts'
import type { ConflictResult } from './cache.ts'
import { checkForCrash } from './crash-finding.ts'
import { canRun, Fitness, otherEntriesOf } from './fitness.ts'
import { type Host, startingText, withHost } from './host.ts'
import { Races, type RacesOptions } from './races.ts'
import { Rounds, type UnfinishedRoute } from './rounds.ts'
import type { Search } from './search.ts'

export interface ConfirmOptions extends RacesOptions {
  readonly seconds: number
  readonly schedules: number | undefined
  readonly signal: AbortSignal
  /** Called before each search of the first pass. */
  advance(progress: SearchProgress): void
}

export interface SearchProgress {
  readonly done: number
  readonly left: number
  /** The time that the search has taken, without the first start of the application. */
  readonly seconds: number
}

/** How many runs of a pair of calls each phase has made. The crash checks are not counted. */
export interface RunCounts {
  firstPass: number
  deeper: number
  remedies: number
}

/**
 * The fraction of the timeout that is reserved for trying fixes, and that the optional deeper search may not use. It is
 * also the most that the fixes for a single race may take.
 */
const REMEDY_SHARE = 0.2
/**
 * Limits the deeper search, which follows once every conflict has been searched.
 * - `share`: each of its three parts (see `Agenda.deeper`) may make this fraction of the runs of the first pass.
 * - `minRuns`: each part may always make this many runs.
 * - `schedules`: the default maximum number of interleavings for one pair of calls.
 */
const DEEPER = { share: 0.1, minRuns: 20, schedules: 24 }
/**
 * Fixes are normally tried last. For the `count` most harmful races, they are tried at once, for up to `seconds` per
 * race, so that the report has them even if the hunt times out.
 */
const FIRST_REMEDIES = { count: 3, seconds: 20 }
const START_MS = 60_000
/**
 * If the application is still starting at the timeout, wait this much longer before giving up. The timeout has then
 * certainly expired, so the remaining conflicts are reported as unfinished instead of failed.
 */
const LATE_MS = 100
/** How long work in progress may continue after the timeout, before the search is aborted. */
const GRACE_SECONDS = 7

export interface SearchPlan {
  /** The possible races to search, most suspicious first. */
  readonly conflicts: readonly Conflict[]
  readonly names: ConflictNames
  /** The routes that write after an unlocked read. */
  readonly suspects: readonly string[]
  /** The ids of the conflicts whose interleavings an earlier hunt has run. */
  readonly remembered: readonly string[]
}

/** The state of one host (a pair of running application instances), from its start until it is stopped. */
interface Visit {
  readonly host: Host
  readonly entry: StopCondition
  /** The pair of calls for which the application was started. */
  readonly wanted: Candidate
  readonly startSeconds: number
  /** False once the host has failed, or once no more than `reserveSeconds` of the timeout are left. */
  goesOn(reserveSeconds?: number): boolean
  /**
   * The request at which a test is paused, if a specific one was chosen. If that test stubs the logged-in user, calls
   * from other tests can borrow that user. See `plan/borrowed-stub.ts`.
   */
  readonly lender: RecordedCall | undefined
  /**
   * True if the paused test seems to stub the logged-in user, because the last calls worked with that test's ids in
   * place of the recorded ones. The next calls then try that test's ids first.
   */
  needsStub: boolean
}

/**
 * The result of one search. `paused` means that it has more to run, and `failed` that the calls could not be replayed.
 */
interface Attempt {
  readonly result: ConflictResult
  readonly state: 'ended' | 'paused' | 'failed'
}

export class Confirmation {
  readonly runs: RunCounts = { firstPass: 0, deeper: 0, remedies: 0 }
  readonly #project: Project
  readonly #recording: HuntRecording
  readonly #names: ConflictNames
  readonly #options: ConfirmOptions
  readonly #agenda: Agenda
  readonly #rounds: Rounds
  readonly #races: Races
  readonly #remembered: readonly string[]
  /** Aborts `GRACE_SECONDS` after the timeout. */
  readonly #overrun = new AbortController()
  #overrunTimer: NodeJS.Timeout | undefined
  /**
   * With --schedules, the pairs of calls that are still waiting for their extra interleavings. Without that option, the
   * set is empty. Undefined until the deeper search begins.
   */
  #unexplored: Set<Candidate> | undefined
  /** When the application first became ready. The timeout is measured from here, so it includes any restarts. */
  #beganMs: number | undefined

  constructor(
    project: Project,
    recording: HuntRecording,
    { conflicts, names, suspects, remembered }: SearchPlan,
    options: ConfirmOptions,
  ) {
    this.#project = project
    this.#recording = recording
    this.#names = names
    this.#options = options
    this.#agenda = new Agenda(conflicts, recording, project.serve !== undefined)
    this.#rounds = new Rounds(conflicts, suspects, options.seconds)
    this.#remembered = remembered
    this.#races = new Races(project, names, options)
  }

  get progress(): SearchProgress {
    const left = this.#agenda.open().length
    return { done: this.#agenda.conflicts.length - left, left, seconds: this.#seconds() }
  }

  /** The routes that still have open conflicts. */
  get unfinished(): UnfinishedRoute[] {
    return this.#rounds.unfinished(this.#agenda.open())
  }

  /** An estimate of the time that the open conflicts would take. */
  get secondsToFinish(): number {
    return this.#rounds.secondsFor(this.#agenda.open())
  }

  async run(): Promise<void> {
    try {
      await this.#useHosts()
    } finally {
      clearTimeout(this.#overrunTimer)
      this.#races.removeSuperseded()
    }
  }

  resultOf(conflict: Conflict): ConflictResult {
    const result = this.#agenda.resultOf(conflict)
    return { ...result, findings: this.#races.latest(result.findings) }
  }

  async #useHosts(): Promise<void> {
    const { seconds, progress } = this.#options
    const signal = AbortSignal.any([this.#options.signal, this.#overrun.signal])
    const { exitCode, durationMs } = this.#recording
    const longestMs = START_MS + (exitCode === undefined ? Math.min(durationMs, START_MS) : 2 * durationMs)
    for (let isFirst = true; this.#secondsLeft() > 0; isFirst = false) {
      const open = this.#rounds.inStartOrder(this.#agenda.open())
      const waiting = [
        ...this.#agenda.waiting(open),
        ...(this.#unexplored ?? []),
        ...this.#races.withoutRemedy().map(([, candidate]) => candidate),
      ]
      const [wanted] = waiting
      if (wanted === undefined) return
      const entry = this.#entryFor(waiting, isFirst)
      const [call] = wanted.example
      progress(startingText(entry))
      const startMs = isFirst ? longestMs : Math.min(longestMs, this.#secondsLeft() * 1_000 + LATE_MS)
      const options = { entry, startMs, signal, probe: call.request, recorded: call.database }
      const launchedMs = performance.now()
      await withHost(this.#project, options, (host) => {
        this.#beganMs ??= performance.now()
        this.#overrunTimer ??= setTimeout(() => this.#overrun.abort(), (seconds + GRACE_SECONDS) * 1_000)
        const startSeconds = (performance.now() - launchedMs) / 1_000
        const hasStarted = host.isAlive
        // The first start-up benefits all routes, so it counts against no route's time budget. A restart counts against
        // the route with the most urgent conflict.
        if (!isFirst && open[0] !== undefined) this.#rounds.chargeStart(open[0], startSeconds)
        const goesOn = (reserve = 0) => this.#secondsLeft() > reserve && host.isAlive === hasStarted
        const lender = entry.occurrence === undefined ? undefined : call
        return this.#useHost({ host, entry, wanted, startSeconds, goesOn, lender, needsStub: false })
      })
    }
  }

  /**
   * Chooses where to pause the tests when they are next started.
   *
   * @param waiting the pairs of calls that still need a search, most urgent first
   */
  #entryFor(waiting: readonly Candidate[], isFirst: boolean): StopCondition {
    const entryOf = ({ entries, searchedAt }: Candidate) => (entries[0] ?? searchedAt) as StopCondition
    const entry = entryOf(waiting[0] as Candidate)
    const { calls } = this.#recording
    if (entry.isForked) {
      const alike = waiting.filter((one) => one.images.length > 0 && !entryOf(one).tests === !entry.tests)
      const needs = alike.map(({ images }) => images)
      return forkEntries(packImages(needs, calls))[entry.tests ? 0 : 1]
    }
    // Pausing in a later test file is slow, because all earlier files may have to run first. Most requests can be
    // replayed from any file, so on the first start, pause at the suite's very first request.
    const isLate = calls.some(({ request, script }) => request !== undefined && script !== entry.script)
    const isRequest = entry.request !== undefined && entry.operations.length === 0
    return isFirst && isLate && isRequest ? { ...EARLIEST, ports: entry.ports } : entry
  }

  async #useHost(visit: Visit): Promise<void> {
    const { host, entry, goesOn } = visit
    await this.#counted(host, 'firstPass', () => this.#firstPass(visit))
    if (this.#agenda.open().length > 0) return
    const { remedies, seconds } = this.#options
    await this.#counted(host, 'deeper', () =>
      this.#searchDeeper(host, entry, () => goesOn(remedies ? seconds * REMEDY_SHARE : 0)),
    )
    if (!this.#unexplored?.size)
      await this.#counted(host, 'remedies', () => this.#tryRemedies(host, entry, goesOn))
  }

  /**
   * Calls `work`, and adds its runs to the statistics of `phase`. If phases are nested, a run counts only for the inner
   * one.
   */
  async #counted(host: Host, phase: keyof RunCounts, work: () => Promise<void>): Promise<void> {
    const uncounted = () => host.runs - Object.values(this.runs).reduce((sum, count) => sum + count)
    const before = uncounted()
    await work()
    this.runs[phase] += uncounted() - before
  }

  /**
   * Searches every open conflict that the running application can replay. Returns early if it is the turn of a route
   * for which the tests must be restarted.
   */
  async #firstPass(visit: Visit): Promise<void> {
    const { entry, wanted, startSeconds } = visit
    const fitness = new Fitness(entry)
    const beganSeconds = this.#seconds()
    const canSearch = (conflict: Conflict) =>
      this.#agenda.pendingOf(conflict).some((one) => fitness.isLeft(one))
    for (let isFirst = true; visit.goesOn(); isFirst = false) {
      const open = this.#rounds.inSearchOrder(this.#agenda.open())
      // Begin with the calls that this pause point was chosen for. Replaying them reveals whether the paused test stubs
      // the logged-in user. If it does, all later calls need that user's id too (see `needsStub`).
      const [conflict, candidate] =
        (isFirst ? this.#nextAmong(open, (one) => one === wanted && fitness.accepts(one)) : undefined) ??
        this.#nextAmong(open, (one) => fitness.accepts(one)) ??
        []
      if (conflict === undefined || candidate === undefined) return
      const copies = {
        startSeconds,
        usedSeconds: this.#seconds() - beganSeconds,
        secondsLeft: this.#secondsLeft(),
      }
      const waiting = open.filter((one) => !canSearch(one))
      if (!isFirst && this.#rounds.shouldGiveWay(conflict, waiting, copies)) return
      this.#options.advance(this.progress)
      fitness.note(candidate, await this.#tryCandidate(visit, conflict, candidate))
    }
  }

  #nextAmong(
    open: readonly Conflict[],
    accepts: (one: Candidate) => boolean,
  ): [Conflict, Candidate] | undefined {
    for (const conflict of open) {
      const candidate = this.#agenda.pendingOf(conflict).find(accepts)
      if (candidate !== undefined) return [conflict, candidate]
    }
    return undefined
  }

  /**
   * Searches a pair of calls on this host, and stores the result. Returns false if the calls could not be replayed. In
   * that case, the tests will not be paused at the same point again for these calls.
   */
  async #tryCandidate(visit: Visit, conflict: Conflict, candidate: Candidate): Promise<boolean> {
    const { host, entry } = visit
    const rest = otherEntriesOf(candidate, entry)
    const isOwn = rest.length < candidate.entries.length
    const beganSeconds = this.#seconds()
    const { result, state } = await this.#attemptEachWay(visit, conflict, candidate, isOwn)
    const seconds = this.#seconds() - beganSeconds
    this.#rounds.chargeSearch(conflict, seconds, state !== 'failed')
    // An interrupted search says nothing about the calls, so their conflicts stay open.
    if (host.isInterrupted && result.kind === 'unknown' && result.findings.length === 0) return false
    const earlier = candidate.pausedFor && candidate.result
    if (state === 'failed') {
      const isHopeless = candidate.example.every((call) => host.isAsRecorded(call))
      candidate.entries = isHopeless ? [] : rest
      candidate.failures += 1
      if (isOwn && entry.occurrence !== undefined) this.#agenda.noteOwnTestFailure(candidate, result)
      // The calls failed although their own test file was paused, so they may need a mock that only their test sets up.
      // From now on, prefer to pause inside the test that sent each call. That also works for calls that need no mock.
      else if (isOwn) this.#agenda.preferOwnTests()
      // Keep the reason for the first failure, which is usually more informative than those of the fallbacks.
      if (isOwn) candidate.result ??= result
      if (!candidate.pausedFor || candidate.entries.length > 0) return false
    }
    candidate.result = earlier ? joined(earlier, result) : result
    candidate.pausedFor = state === 'paused' ? (candidate.pausedFor ?? conflict) : undefined
    if (state !== 'paused') candidate.entries = []
    // Try fixes right away only if the search was quick. For a slow route, that would take time away from other routes,
    // so its fixes wait for the last phase.
    if (state === 'ended' && !earlier && seconds < FIRST_REMEDIES.seconds)
      await this.#tryFirstRemedies(host, candidate)
    return state !== 'failed'
  }

  /**
   * Replays the calls in up to two ways, until one works: with their recorded ids, or with the ids of the paused test.
   * The latter is needed if that test stubs the login, because every request then runs as that test's user.
   */
  async #attemptEachWay(
    visit: Visit,
    conflict: Conflict,
    candidate: Candidate,
    isOwn: boolean,
  ): Promise<Attempt> {
    const stubbed = stubbingOf(candidate, visit.lender, isOwn)
    const ways = stubbed === undefined ? [{}] : visit.needsStub ? [stubbed, {}] : [{}, stubbed]
    const failures = new Map<Stubbing, Attempt>()
    for (const stubbing of ways) {
      const attempt =
        candidate.relation === 'crash'
          ? await this.#checkForCrash(visit, conflict, candidate, stubbing)
          : await this.#firstSearch(visit, conflict, candidate, stubbing, isOwn)
      if (attempt.state === 'failed') {
        failures.set(stubbing, attempt)
        continue
      }
      candidate.stubbing = stubbing
      if (stubbed !== undefined) visit.needsStub = stubbing === stubbed
      if (visit.needsStub) this.#agenda.noteStub()
      return attempt
    }
    // If both ways fail, report the attempt with the paused test's ids. The other error usually just says
    // "unauthorized".
    return failures.get(stubbed ?? (ways[0] as Stubbing)) as Attempt
  }

  async #firstSearch(
    { host, entry }: Visit,
    conflict: Conflict,
    candidate: Candidate,
    stubbing: Stubbing,
    isOwn: boolean,
  ): Promise<Attempt> {
    const verdict = await this.#search(host, { ...candidate, stubbing }, isOwn || Boolean(entry.isForked), {
      depth: 'splits',
      searched: new Set([...this.#remembered, ...this.#agenda.searched]),
      sliceSeconds: this.#rounds.sliceSecondsOf(conflict),
    })
    if (verdict.kind !== 'searched') {
      const { kind, remedy, reason, blocked } = verdict
      const result = { kind, remedy, ...withoutSecrets({ reason, blocked }, host.secrets), findings: [] }
      return { result, state: kind === 'unknown' ? 'failed' : 'ended' }
    }
    const result = await this.#races.keep(host, entry, candidate, verdict)
    this.#agenda.record(candidate, entry, verdict, result)
    return { result, state: result.kind === 'clean' && !verdict.isComplete ? 'paused' : 'ended' }
  }

  async #checkForCrash(
    { host, entry }: Visit,
    conflict: Conflict,
    { example: [call] }: Candidate,
    stubbing: Stubbing,
  ): Promise<Attempt> {
    const project = this.#project
    const { calls } = this.#recording
    const known = this.#races.all
    const sliceSeconds = Math.min(this.#rounds.sliceSecondsOf(conflict), this.#secondsLeft())
    const context = { project, calls, known, host, entry, stubbing, sliceSeconds }
    const result = await checkForCrash(call, { ...this.#options, ...context })
    if (result === undefined) return { result: UNTRIED, state: 'paused' }
    this.#races.add(result.findings)
    return { result, state: result.kind === 'unknown' ? 'failed' : 'ended' }
  }

  /** Tries fixes for the races that this pair of calls has exposed, if they are among the most harmful so far. */
  async #tryFirstRemedies(host: Host, candidate: Candidate): Promise<void> {
    for (const [id, finder] of this.#races.withoutRemedy(FIRST_REMEDIES.count)) {
      const seconds = Math.min(FIRST_REMEDIES.seconds, this.#secondsLeft() + GRACE_SECONDS)
      if (finder === candidate && this.#races.isFoundOn(host, id))
        await this.#counted(host, 'remedies', () => this.#races.tryRemedies(host, id, seconds))
    }
  }

  /**
   * Searches one pair of calls for races.
   *
   * @param isOwn false if the tests are paused in a different file than the calls came from. That file may test another
   *   application, so the search then checks that the first call still sends its recorded SQL.
   */
  #search(
    host: Host,
    { example, relation, stubbing }: Candidate,
    isOwn: boolean,
    given: Pick<Search, 'depth' | 'searched' | 'sliceSeconds'>,
  ): Promise<PairVerdict> {
    const [a, b] = example.map(({ name }) => name) as [string, string]
    const scenario = { ...scenarioOf(example, this.#recording.calls, this.#names), ...stubbing }
    const { schedules = DEEPER.schedules } = this.#options
    const seconds = Math.max(1, this.#secondsLeft())
    return host.search({
      sliceSeconds: seconds,
      ...given,
      scenario,
      contested: contestedTables(example),
      options: { seconds, remedies: false, ...(given.depth === 'schedules' && { schedules }) },
      conflictOf: (task, split) => this.#names.idOf(relation, task === 0 ? [a, b] : [b, a], split),
      isKnown: (finding, calls) => this.#races.isKnown(finding, scenario, calls),
      expected: isOwn
        ? undefined
        : example[0].statements.flatMap(({ text }) => (hasKind({ text }, 'query') ? shapeOf(text) : [])),
    })
  }

  /** A deeper search can add findings, but does not change the verdict of the first pass. */
  async #searchDeeper(host: Host, entry: StopCondition, goesOn: () => boolean): Promise<void> {
    const search = async (candidate: Candidate, depth: Search['depth']): Promise<void> => {
      const verdict = await this.#search(host, candidate, Boolean(entry.isForked), { depth })
      if (verdict.kind === 'searched')
        candidate.deeper.push(await this.#races.keep(host, entry, candidate, verdict))
    }
    if (this.#options.schedules !== undefined) {
      this.#unexplored ??= new Set(this.#agenda.explorable())
      for (const candidate of this.#unexplored) {
        if (!canRun(candidate, entry) && goesOn()) continue
        this.#unexplored.delete(candidate)
        if (goesOn()) await search(candidate, 'schedules')
      }
      return
    }
    if (this.#unexplored !== undefined) return
    this.#unexplored = new Set()
    for (const [depth, candidates] of this.#agenda.deeper()) {
      const lastRun = host.runs + Math.max(DEEPER.minRuns, DEEPER.share * this.runs.firstPass)
      for (const candidate of candidates)
        if (canRun(candidate, entry) && goesOn() && host.runs < lastRun) await search(candidate, depth)
    }
  }

  async #tryRemedies(host: Host, entry: StopCondition, goesOn: () => boolean): Promise<void> {
    for (const [id, candidate] of this.#races.withoutRemedy()) {
      if (!goesOn() || !canRun(candidate, entry)) continue
      // A finding's rows and ids are valid only in the application instances that produced it. If the application has
      // been restarted since, reproduce the race before trying fixes.
      if (!this.#races.isFoundOn(host, id)) {
        const verdict = await this.#search(host, candidate, true, { depth: 'splits' })
        if (verdict.kind === 'searched')
          candidate.deeper.push(await this.#races.keep(host, entry, candidate, verdict))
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

/**
 * Decides how to adapt the calls in case the paused test stubs the logged-in user. Returns undefined if they cannot be
 * adapted.
 *
 * @param lender the request at which the test is paused
 */
function stubbingOf(
  { example: [call] }: Candidate,
  lender: RecordedCall | undefined,
  isOwn: boolean,
): Stubbing | undefined {
  if (lender === undefined) return undefined
  if (isOwn) return { isInOwnTest: true }
  const borrowedIds = borrowedIdsOf(call, lender)
  return borrowedIds.length === 0 ? undefined : { borrowedIds }
}

/** Merges the results of a search that was paused and resumed. Keeps the findings and remarks of both parts. */
function joined(earlier: ConflictResult, later: ConflictResult): ConflictResult {
  const remarks = earlier.remarks && [...earlier.remarks, ...(later.remarks ?? [])]
  return { ...later, findings: [...earlier.findings, ...later.findings], ...(remarks && { remarks }) }
}
