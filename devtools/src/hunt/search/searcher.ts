/**
 * Searches a pair of recorded actions for races. Each action runs in its own copy of the application.
 *
 * 1. The *rehearsal* runs the actions one after the other, and checks that they behave as recorded. Without it, an
 *    expired token could get both requests rejected, and the search would pass without testing anything.
 * 2. If the rehearsal fails, it is repeated with another *setting*, such as a new login or a shifted clock. See
 *    `preparer.ts`.
 * 3. The searcher runs the *splits*: the interleavings in which one action is interrupted once.
 * 4. Splits with a suspicious outcome are called *guesses*. The search engine of `race` (the *explorer*) checks whether
 *    they are real races.
 */

import { errorText, isHoldfastError } from 'holdfast/internal'
import { resolveRaceOptions } from '../../race/race.ts'
import { headline } from '../../race/report/difference-text.ts'
import type { RemedyResult } from '../../race/report/remedy-result.ts'
import type { RaceFinding } from '../../race/report/report.ts'
import { realNow } from '../../race/scheduler/real-time.ts'
import type { Exploration } from '../../race/search/explorer.ts'
import { accessesOf } from '../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import {
  type CrashScenario,
  digest,
  type HuntScenario,
  ONE_PROCESS,
  type PairVerdict,
  type RemedySearch,
} from '../model.ts'
import { usesOf } from '../plan/uses.ts'
import { RowReader } from '../record/recorded-rows.ts'
import { type CrashCheckOptions, type CrashVerdict, checkCrash } from './crash-check.ts'
import { findingsIn } from './findings/finding.ts'
import { byRank, isNote, ranked } from './findings/rank.ts'
import { Preparer, type Setting, settingsFor } from './preparer.ts'
import { type Declined, observe, type PreparedRace, rehearse, unknown } from './rehearse.ts'
import { type Explored, firstRemedy, LIKELY_SCHEDULES, withAllRemedies } from './remedies.ts'
import { type Explore, type RunPair, STALL_MS, withRuns } from './runs.ts'
import { type Schedule, screen } from './screen.ts'
import type { Search } from './search.ts'
import type { Application } from './server.ts'
import { unstablePlaces } from './unstable.ts'

interface Found extends Exploration {
  readonly scenario: HuntScenario
  readonly setting: Setting
}

export class Searcher {
  readonly #application: Application
  readonly #preparer: Preparer
  readonly #found = new Map<RaceFinding, Found>()
  /** Caches the verdict for each action that fails even when it runs alone, so that it is not tried again. */
  readonly #failing = new Map<string, Declined>()
  /**
   * The actions that are known not to be affected by a cache, because they sent equally many statements in two runs in
   * a row. They are not checked again.
   */
  readonly #steady = new Set<string>()
  /**
   * Tables that an earlier run has used, but a later one has not. The application probably keeps their rows in a cache.
   */
  readonly #cachedTables = new Set<string>()
  /** The setting with which the last search succeeded. It is tried first. */
  #setting: Setting = 'no cache'

  constructor(application: Application) {
    this.#application = application
    this.#preparer = new Preparer(application)
  }

  /** How many runs of a pair of actions have been made. */
  get runs(): number {
    return this.#preparer.runs
  }

  async search(given: Search): Promise<PairVerdict> {
    const search = { ...given, scenario: this.#preparer.resolved(given.scenario) }
    const key = digest([search.scenario.actions[0], search.scenario.atMs, search.scenario.borrowedIds])
    const verdict: SearchAttempt = this.#failing.get(key) ?? (await this.#searchWithEachSetting(search))
    if (verdict.kind === 'unknown' && verdict.failsAlone) this.#failing.set(key, verdict)
    return verdict.kind === 'searched' ? { ...verdict, scenario: given.scenario } : verdict
  }

  async #searchWithEachSetting(search: Search): Promise<SearchAttempt> {
    const { blocked } = this.#application
    const endMs = realNow() + resolveRaceOptions('hunt', search.options).seconds * 1_000
    const verdicts: Partial<Record<Setting, SearchAttempt>> = {}
    let apart: SearchAttempt | undefined
    const used = new Set<string>()
    blocked.clear()
    for (const setting of settingsFor(search.scenario, this.#setting)) {
      if (setting === 'new login' && search.scenario.actions.every(({ login }) => login === undefined))
        continue
      let isFinal = false
      const unstable = new Set(this.#preparer.unstableOf(search.scenario))
      const verdict = await this.#attemptTwice(search, setting, endMs, used).catch((error): SearchAttempt => {
        isFinal = !isHoldfastError(error, 'RACE_SCHEDULE_DIVERGED')
        return unknown(errorText(error))
      })
      if (blocked.size > 0) return blockedCall(blocked)
      if (verdict.kind === 'searched') this.#setting = setting
      // An attempt learns to ignore fields that differ between identical runs. Undo that if the attempt has failed: a
      // token that expired between two runs, for example, would make every written field look random.
      else this.#preparer.setUnstable(search.scenario, unstable)
      // After a 401, a new login or a different clock may help. That does not apply to a forked Python or Ruby test,
      // which already uses its test's clock and cannot log in again.
      const mayLogIn = search.scenario.actions[0].image === undefined
      if (verdict.kind === 'apart' && verdict.isUnauthorized && mayLogIn) apart = verdict
      else if (verdict.kind !== 'unknown' || isFinal || verdict.lacksRoute) return verdict
      else if (realNow() > endMs) return Object.values(verdicts)[0] ?? verdict
      verdicts[setting] = verdict
    }
    return apart ?? (verdicts['warm cache'] as SearchAttempt)
  }

  async checkCrash(given: CrashScenario, options: CrashCheckOptions): Promise<CrashVerdict> {
    const scenario = this.#preparer.resolved(given)
    const { database, blocked } = this.#application
    const reader = new RowReader(database)
    let verdict: CrashVerdict | undefined
    blocked.clear()
    for (const setting of settingsFor(scenario, this.#setting)) {
      if (setting === 'new login' && scenario.actions[0].login === undefined) continue
      const [prepared, replayer] = await this.#preparer.prepareCrash(scenario, setting, reader)
      const tried = await checkCrash(prepared, replayer, options)
        .catch((error): CrashVerdict => ({ kind: 'unknown', reason: errorText(error) }))
        .finally(() => reader.close())
      if (blocked.size > 0) return blockedCall(blocked)
      if (tried.kind === 'checked') return { ...tried, needsLogin: setting === 'new login' }
      verdict ??= tried
    }
    return verdict as CrashVerdict
  }

  /** Tries possible fixes until one removes the race. */
  async remedy({ finding, seconds }: RemedySearch): Promise<RemedyResult[]> {
    const { scenario, setting, ...found } = this.#found.get(finding) as Found
    return firstRemedy(await this.#preparer.prepare(scenario, setting), scenario, found, { finding, seconds })
  }

  async observe(given: HuntScenario): Promise<string[] | undefined> {
    try {
      const scenario = this.#preparer.resolved(given)
      return await observe(await this.#preparer.prepare(scenario, this.#setting), scenario)
    } catch {
      return undefined // The scenario lacks something that the actions need.
    }
  }

  /**
   * Runs the search. If identical runs had different outcomes, finds the fields that vary by chance, and searches again
   * while ignoring them.
   */
  async #attemptTwice(
    search: Search,
    setting: Setting,
    endMs: number,
    used: Set<string>,
  ): Promise<SearchAttempt> {
    const first = this.#attempt(search, setting, endMs, used)
    const isDoubtful = await first.then(
      (one) => (one.kind === 'searched' ? Boolean(one.report?.coverage.unrepeated) : one.isUnstable === true),
      (error) => isHoldfastError(error, 'RACE_SCHEDULE_DIVERGED'),
    )
    if (!isDoubtful || realNow() > endMs) return first
    const places = await unstablePlaces(
      await this.#preparer.prepare(search.scenario, setting),
      this.#application.hasOutside,
    )
    for (const place of places) this.#preparer.unstableOf(search.scenario).add(place)
    return places.length === 0 ? first : this.#attempt(search, setting, endMs, used)
  }

  async #attempt(search: Search, setting: Setting, endMs: number, used: Set<string>): Promise<SearchAttempt> {
    const { scenario, sliceSeconds } = search
    const pauseAtMs =
      sliceSeconds === undefined ? Infinity : Math.min(endMs, realNow() + sliceSeconds * 1_000)
    const [a, b] = this.#application.servers
    for (const { copy } of [a, b]) copy.cacheKeys.clear()
    const race = await this.#preparer.prepare(scenario, setting)
    const overlaps = a.lanes?.overlaps
    const searched = await withRuns(
      race,
      async (run, explore) => {
        const screened = await this.#screen(race, run, search, { setting, used, pauseAtMs })
        if ('reason' in screened) return screened
        const { suspects, notes } = screened
        const guesses = search.depth === 'splits' ? suspects : [...suspects, ...notes]
        if (guesses.length === 0 && search.depth !== 'schedules') return { screened }
        const explored = await this.#explore({ race, run, explore }, search, guesses, endMs)
        return 'reason' in explored ? explored : { screened, explored }
      },
      search.options,
    )
    if ('reason' in searched) return searched
    const { suspects: _, notes, untested, hasRun, ...facts } = searched.screened
    const { explored } = searched
    const report = explored && (await withAllRemedies(race, scenario, explored))
    if (explored !== undefined)
      for (const one of findingsIn(explored.report))
        this.#found.set(one, { ...explored.found, scenario, setting })
    const isOneProcess = (await this.#preparer.secondServer(scenario)) !== b
    if (isOneProcess && a.lanes?.overlaps === overlaps && hasRun)
      return {
        kind: 'doubtful',
        reason: 'they ran in one process, where a mutex in memory or a single connection kept them apart',
        remedy: 'give the test a pool of connections, or fixed ids and secrets',
      }
    return {
      kind: 'searched',
      scenario,
      calls: this.#preparer.callsOf(scenario),
      ...facts,
      report,
      catalog: explored?.found.catalog ?? EMPTY_CATALOG,
      isComplete: facts.isComplete && (explored?.isComplete ?? true),
      untested: [...untested, ...(report?.untested ?? [])],
      hasNotes: notes.length > 0,
      needsLogin: setting === 'new login',
      tables: [...new Set([...used, ...this.#cachedTables])],
      ignored: [
        ...ignoredRemarks([...this.#preparer.unstableOf(scenario), ...(explored?.found.ignored ?? [])]),
        ...(await this.#preparer.versionRemarks(used)),
        ...(isOneProcess ? [ONE_PROCESS] : []),
      ],
    }
  }

  /** Checks that the actions still work serially, and then runs the schedules that interrupt one of them once. */
  async #screen(
    race: PreparedRace,
    given: RunPair,
    search: Search,
    { setting, used, pauseAtMs }: { setting: Setting; used: Set<string>; pauseAtMs: number },
  ) {
    const actions = search.scenario.actions.map(digest)
    const twice = setting === 'no cache' && !actions.every((one) => this.#steady.has(one))
    const run: RunPair = async (unit) => {
      const ran = await given(unit)
      const tables = ran.sent
        .flat()
        .flatMap((step) => accessesOf(step, ran.catalog).map(({ table }) => table))
      for (const table of used) if (!tables.includes(table)) this.#cachedTables.add(table)
      for (const table of tables) used.add(table)
      return ran
    }
    const rehearsal = await rehearse(race, run, search, twice)
    if ('reason' in rehearsal) return rehearsal
    if (twice) for (const one of actions) this.#steady.add(one)
    const { orders, ...facts } = rehearsal
    const state = { ...race.state, catalog: orders[0].catalog }
    const runs = this.runs
    const uses = orders.flatMap(
      (one) => one?.sent.flatMap((statements) => usesOf({ statements, state })) ?? [],
    )
    const screened = await screen(run, orders, state, search, pauseAtMs)
    return { ...facts, ...screened, statements: uses.map((use) => use.statement), hasRun: this.runs > runs }
  }

  /**
   * Passes the suspicious interleavings (`guesses`) to the search engine of `race`, which checks whether they are real
   * races. If `search.depth` is `schedules`, the engine also tries other interleavings.
   */
  async #explore(
    { race, run, explore }: { race: PreparedRace; run: RunPair; explore: Explore },
    search: Search,
    guesses: readonly Schedule[],
    endMs: number,
  ): Promise<(Explored & { isComplete: boolean }) | Declined> {
    const { scenario, isKnown } = search
    const [a, b] = this.#application.servers
    const options = resolveRaceOptions('hunt', {
      stallTimeoutMs: STALL_MS,
      signal: this.#application.signal,
      ...search.options,
      seconds: Math.max(1, (endMs - realNow()) / 1_000),
    })
    const onlyGuesses = search.depth !== 'schedules'
    const calls = this.#preparer.callsOf(scenario)
    const known = isKnown && { isKnown: (one: RaceFinding) => isKnown(one, calls) }
    const found = await explore({ guesses: () => guesses, onlyGuesses, ...known }, options)
    const rankOf = (one: RaceFinding) => ranked(one, calls).rank
    const [finding, ...others] = findingsIn(found.report).sort((one, other) =>
      byRank(rankOf(one), rankOf(other)),
    )
    const report = { ...found.report, finding, others }
    const { coverage } = report
    const hasRace = finding !== undefined && !isNote(rankOf(finding))
    if (finding?.anomaly === 'state outlives setup')
      return { ...unknown(finding.explanation), isUnstable: true }
    const [, cache] = [...a.copy.cacheKeys].find(([key]) => b.copy.cacheKeys.has(key)) ?? []
    if (cache !== undefined && hasRace && finding.difference !== undefined)
      return {
        kind: 'doubtful',
        reason:
          `both claim one key in the cache ${cache}, of which each process has its own copy. ` +
          `If that is not a lock, they race: ${headline(finding, report.tasks)}`,
        remedy: 'run the tests with a cache server, and pass --allow HOST:PORT',
      }
    // If no race was found, check that the actions still work when run one after the other. If a token has expired
    // during the search, for example, the result proves little.
    const afterwards = hasRace ? { untested: [] } : await rehearse(race, run, search, false)
    if ('reason' in afterwards) return unknown(`after the search, ${afterwards.reason}`)
    const untested = [...report.untested, ...afterwards.untested]
    // `race` treats an action that fails in every serial order as a broken test, and lists it in `failing`. Clear that
    // list, because `rehearse` has already checked that the recording had the same errors.
    const ok = finding === undefined && untested.length === 0
    return {
      found,
      options,
      hasRace,
      report: { ...report, failing: [], untested, ok },
      isComplete: onlyGuesses || coverage.seconds < options.seconds || coverage.schedules >= LIKELY_SCHEDULES,
    }
  }
}

type SearchAttempt = Extract<PairVerdict, { kind: 'searched' }> | Declined

function ignoredRemarks(places: readonly string[]): string[] {
  const names = [...new Set(places)].map((place) => place.replace(/^public\./, ''))
  const rest = names.length > 1 ? 'vary by chance, and were' : 'varies by chance, and was'
  return names.length === 0 ? [] : [`${names.join(', ')} ${rest} not compared`]
}

function blockedCall(targets: ReadonlySet<string>): { kind: 'unknown'; reason: string; blocked: string[] } {
  const reason =
    `a call to ${[...targets].join(', ')} was blocked, ` +
    'because calls to outside services are not repeated without --allow'
  return { kind: 'unknown', reason, blocked: [...targets] }
}
