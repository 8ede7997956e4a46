/**
 * Searches a pair of recorded actions for races. Each action runs in its own copy of the application.
 *
 * A repeated request may be declined because a token has expired, or may get a stale value from a cache. Two
 * declined requests never race, so their search would pass without testing anything. Each search therefore
 * starts with a rehearsal: a serial run in which each action must behave as it did in the recording. If the
 * rehearsal fails, the searcher tries the next entry of `SETTINGS`.
 */

import { isDeepStrictEqual } from 'node:util'
import { isHoldfastError, messageOf } from 'holdfast/internal'
import type { Interception } from '../../race/postgres/enqueue-query.ts'
import { resolveRaceOptions } from '../../race/race.ts'
import { headline } from '../../race/report/difference-text.ts'
import type { RaceFinding } from '../../race/report/report.ts'
import { realNow, wallClock } from '../../race/scheduler/real-time.ts'
import type { Exploration } from '../../race/search/explorer.ts'
import { CACHE_MS } from '../../race/search/schedule-runner.ts'
import { accessesOf } from '../../sql/accesses.ts'
import { type DatabaseState, type TableCache, writeDatabaseState } from '../database-state.ts'
import {
  type Action,
  type CrashScenario,
  type DatabaseAddress,
  digest,
  type HuntScenario,
  ONE_PROCESS,
  type PairVerdict,
  type RemedySearch,
} from '../model.ts'
import { imageAfter } from '../plan/images.ts'
import { usesOf } from '../plan/uses.ts'
import type { Response } from '../protocols/send.ts'
import { connectTo, storeOf } from '../proxy/upstream.ts'
import { issuedBy, withRenewedCredentials } from '../record/credentials.ts'
import { RowReader } from '../record/recorded-rows.ts'
import { plainResponse, plainRow } from './compared.ts'
import type { Copy } from './copy.ts'
import { type CrashVerdict, checkCrash } from './crash-check.ts'
import { Replayer } from './crash-replayer.ts'
import { findingsIn, withHarmlessRemovals } from './findings/finding.ts'
import { type Declined, observe, type PreparedRace, rehearse, unknown } from './rehearse.ts'
import { type Explored, firstRemedy, LIKELY_SCHEDULES, withAllRemedies } from './remedies.ts'
import { type Explore, type RunPair, STALL_MS, withRuns } from './runs.ts'
import { type Schedule, screen } from './screen.ts'
import type { Search } from './search.ts'
import { RESPONSE, unstablePlaces, withoutPlaces } from './unstable.ts'

/** A running copy of the application. */
export interface Server {
  readonly copy: Copy
  /** The rows before each operation or image that the copy has reached. */
  readonly operations: ReadonlyMap<string, DatabaseState>
  /** Runs a second operation in the process of this copy. */
  readonly guest?: Server
  readonly lanes?: { readonly overlaps: number }
  /** Returns the time at which a test has left this image. */
  timeOf?(image: string): number
  /**
   * Sends a request or calls an operation. In Node and in forks, the clock is `aheadMs` ahead from then on.
   * @param into the image whose test sends a moved request
   */
  perform(
    action: Pick<Action, 'request' | 'operation' | 'image'>,
    aheadMs: number,
    into?: string,
  ): Promise<{ readonly response?: Response; readonly value?: unknown }>
}

interface Application {
  readonly database: DatabaseAddress
  readonly servers: readonly [Server, Server]
  readonly signal: AbortSignal
  /** Outside services that the search has tried to reach. */
  readonly blocked: Set<string>
  /** True if calls to some outside service are allowed. */
  readonly hasOutside: boolean
}

/**
 * The ways to repeat an action, in the order in which they are tried:
 * - `no cache` changes nothing, and requires two rehearsals to send the same number of statements.
 * - `advancing clock` moves the clock forward between runs, so that cache entries expire.
 * - `warm cache` changes nothing, and accepts that later runs use cached values.
 * - `new login` repeats the login first, for applications that keep sessions in memory.
 * - `recorded clock` sets the clock back to the time of the recording, so that expired tokens are valid.
 */
const SETTINGS = ['no cache', 'advancing clock', 'warm cache', 'new login', 'recorded clock'] as const
/** `looping clock` returns to the time of the image again and again, for tokens that last less than a search. */
const FORK_SETTINGS = ['recorded clock', 'looping clock', 'warm cache'] as const
type Setting = (typeof SETTINGS | typeof FORK_SETTINGS)[number]
/** Longer than a second, so that serial runs still show which values depend on the time. */
const LOOP_MS = 2_000
/**
 * The recorded clock of a fork starts so long after its image. Otherwise the rows that the test has just made would
 * seem to be written by the first runs, and not by the later ones. It is enough for times in whole seconds.
 */
const AFTER_IMAGE_MS = 1_600

interface Found extends Exploration {
  readonly scenario: HuntScenario
  readonly setting: Setting
}

export class Searcher {
  /** How often two actions have run. */
  runs = 0
  readonly #application: Application
  readonly #store: ReturnType<typeof storeOf>
  readonly #cache: TableCache = new Map()
  /** Loads the rows. It ends when the clone is dropped. */
  #client: ReturnType<typeof connectTo> | undefined
  readonly #found = new Map<RaceFinding, Found>()
  /** The verdicts of the actions that fail even alone. */
  readonly #failing = new Map<string, Declined>()
  /** The actions that have sent the same statements twice in a row. */
  readonly #steady = new Set<string>()
  /** Tables that the application has read only at first. It probably keeps them in a cache. */
  readonly #cachedTables = new Set<string>()
  /** The places that vary by chance, for each pair of actions. */
  readonly #unstable = new Map<string, Set<string>>()
  /** For each pair of operations, the server that runs B. */
  readonly #seconds = new Map<string, Server>()
  /** The entry of `SETTINGS` with which the last search succeeded. It is tried first. */
  #setting: Setting = 'no cache'
  /**
   * How far the application's clock is moved forward. The value never decreases, because cache entries from
   * earlier searches have to expire too.
   */
  #aheadMs = 0

  constructor(application: Application) {
    this.#application = application
    this.#store = storeOf(application.database)
    const [{ copy: a }, { copy: b }] = application.servers
    b.lingers = a.lingers
  }

  async search(search: Search): Promise<PairVerdict> {
    const key = digest([search.scenario.actions[0], search.scenario.atMs])
    const verdict: SearchAttempt = this.#failing.get(key) ?? (await this.#searchWithEachSetting(search))
    if (verdict.kind === 'unknown' && verdict.failsAlone) this.#failing.set(key, verdict)
    return verdict
  }

  async #searchWithEachSetting(search: Search): Promise<SearchAttempt> {
    const { blocked } = this.#application
    const endMs = realNow() + resolveRaceOptions('hunt', search.options).seconds * 1_000
    const verdicts: Partial<Record<Setting, SearchAttempt>> = {}
    let apart: SearchAttempt | undefined
    const used = new Set<string>()
    blocked.clear()
    for (const setting of this.#settingsFor(search.scenario)) {
      if (setting === 'new login' && search.scenario.actions.every(({ login }) => login === undefined))
        continue
      let isFinal = false
      const unstable = new Set(this.#unstableOf(search.scenario))
      const verdict = await this.#attemptTwice(search, setting, endMs, used).catch((error): SearchAttempt => {
        isFinal = !isHoldfastError(error, 'RACE_SCHEDULE_DIVERGED')
        return unknown(messageOf(error))
      })
      if (blocked.size > 0) return blockedCall(blocked)
      if (verdict.kind === 'searched') this.#setting = setting
      // A token that expires between two runs makes every write look like chance.
      else this.#unstable.set(pairKeyOf(search.scenario), unstable)
      // A fork has the clock of its test already, and cannot log in again.
      const mayLogIn = search.scenario.actions[0].image === undefined
      if (verdict.kind === 'apart' && verdict.isUnauthorized && mayLogIn) apart = verdict
      else if (verdict.kind !== 'unknown' || isFinal) return verdict
      else if (realNow() > endMs) return Object.values(verdicts)[0] ?? verdict
      verdicts[setting] = verdict
    }
    return apart ?? (verdicts['warm cache'] as SearchAttempt)
  }

  async checkCrash(scenario: CrashScenario, isThorough: boolean): Promise<CrashVerdict> {
    const { database, servers, blocked } = this.#application
    const [server, reader] = [servers[0], new RowReader(database)]
    let verdict: CrashVerdict | undefined
    blocked.clear()
    for (const setting of this.#settingsFor(scenario)) {
      if (setting === 'new login' && scenario.actions[0].login === undefined) continue
      const clock = this.#clockOf(scenario, setting)
      const actions: Action[] = []
      for (const one of scenario.actions)
        actions.push(setting === 'new login' ? await this.#logIn(server, one) : one)
      const replayer = new Replayer({
        copy: server.copy,
        reader,
        load: (state) => this.#load(state),
        perform: async (action) =>
          plainResponse((await server.perform(action, clock())).response as Response),
      })
      const tried = await checkCrash(
        { ...scenario, ...this.#forkedRows(scenario), actions: actions as [Action] },
        replayer,
        isThorough,
      )
        .catch((error): CrashVerdict => ({ kind: 'unknown', reason: messageOf(error) }))
        .finally(() => reader.close())
      if (blocked.size > 0) return blockedCall(blocked)
      if (tried.kind === 'checked') return { ...tried, needsLogin: setting === 'new login' }
      verdict ??= tried
    }
    return verdict as CrashVerdict
  }

  /** Tries remedies until one removes the race. */
  async remedy({ finding, seconds }: RemedySearch): Promise<string | undefined> {
    const { scenario, setting, ...found } = this.#found.get(finding) as Found
    return firstRemedy(await this.#prepare(scenario, setting), scenario, found, { finding, seconds })
  }

  async observe(scenario: HuntScenario): Promise<string[] | undefined> {
    try {
      return await observe(await this.#prepare(scenario, this.#setting), scenario)
    } catch {
      return undefined // The scenario lacks something that the actions need.
    }
  }

  /** Each fork starts from the same memory as its test, so only the clock can make a difference. */
  #settingsFor({ actions: [{ image }] }: HuntScenario | CrashScenario): Iterable<Setting> {
    return image === undefined ? new Set([this.#setting, ...SETTINGS]) : FORK_SETTINGS
  }

  /** If equal runs had different outcomes, searches again without the places that vary by chance. */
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
      await this.#prepare(search.scenario, setting),
      this.#application.hasOutside,
    )
    for (const place of places) this.#unstableOf(search.scenario).add(place)
    return places.length === 0 ? first : this.#attempt(search, setting, endMs, used)
  }

  #unstableOf(scenario: HuntScenario): Set<string> {
    const key = pairKeyOf(scenario)
    const places = this.#unstable.get(key) ?? new Set()
    this.#unstable.set(key, places)
    return places
  }

  async #attempt(search: Search, setting: Setting, endMs: number, used: Set<string>): Promise<SearchAttempt> {
    const { scenario } = search
    const [a, b] = this.#application.servers
    for (const { copy } of [a, b]) copy.cacheKeys.clear()
    const race = await this.#prepare(scenario, setting)
    const overlaps = a.lanes?.overlaps
    const searched = await withRuns(
      race,
      async (run, explore) => {
        const screened = await this.#screen(race, run, search, setting, used)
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
    const isOneProcess = (await this.#secondServer(scenario)) !== b
    if (isOneProcess && a.lanes?.overlaps === overlaps && hasRun)
      return {
        kind: 'doubtful',
        reason: 'they ran in one process, where a mutex in memory or a single connection kept them apart',
        remedy: 'give the test a pool of connections, or fixed ids and secrets',
      }
    return {
      kind: 'searched',
      scenario,
      ...facts,
      report,
      isComplete: explored?.isComplete ?? true,
      untested: [...untested, ...(report?.untested ?? [])],
      hasNotes: notes.length > 0,
      needsLogin: setting === 'new login',
      tables: [...new Set([...used, ...this.#cachedTables])],
      ignored: [
        ...ignoredRemarks([...this.#unstableOf(scenario), ...(explored?.found.ignored ?? [])]),
        ...(isOneProcess ? [ONE_PROCESS] : []),
      ],
    }
  }

  /** Rehearses the actions, and runs their splits. */
  async #screen(race: PreparedRace, given: RunPair, search: Search, setting: Setting, used: Set<string>) {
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
    const [state, runs] = [{ ...race.state, catalog: orders[0].catalog }, this.runs]
    const uses = orders.flatMap(
      (one) => one?.sent.flatMap((statements) => usesOf({ statements, state })) ?? [],
    )
    const screened = await screen(run, orders, state, search)
    return { ...facts, ...screened, statements: uses.map((use) => use.statement), hasRun: this.runs > runs }
  }

  /** Lets the explorer judge the guesses. With the depth `schedules`, it goes on with its own. */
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
    const found = await explore({ guesses: () => guesses, onlyGuesses, ...(isKnown && { isKnown }) }, options)
    const report = withHarmlessRemovals(found.report, scenario)
    const { finding, coverage } = report
    if (finding?.anomaly === 'state outlives setup')
      return { ...unknown(finding.explanation), isUnstable: true }
    const [, cache] = [...a.copy.cacheKeys].find(([key]) => b.copy.cacheKeys.has(key)) ?? []
    if (cache !== undefined && finding?.difference !== undefined && finding.harm !== 'body')
      return {
        kind: 'doubtful',
        reason:
          `both claim one key in the cache ${cache}, of which each process has its own copy. ` +
          `If that is not a lock, they race: ${headline(finding, report.tasks)}`,
        remedy: 'run the tests with a cache server, and pass --allow HOST:PORT',
      }
    // A search without a race proves little if a token has expired in the meantime, for example.
    const afterwards =
      finding === undefined || finding.harm === 'body'
        ? await rehearse(race, run, search, false)
        : { untested: [] }
    if ('reason' in afterwards) return unknown(`after the search, ${afterwards.reason}`)
    const untested = [...report.untested, ...afterwards.untested]
    // Error responses are not failures here. `rehearse` has checked that they match the recording.
    const ok = finding === undefined && untested.length === 0
    return {
      found,
      options,
      report: { ...report, failing: [], untested, ok },
      isComplete: onlyGuesses || coverage.seconds < options.seconds || coverage.schedules >= LIKELY_SCHEDULES,
    }
  }

  /**
   * Loads the recorded rows and builds the `Race`. The `Race` has no `setup`, so the explorer restores these
   * rows before each run.
   */
  async #prepare(scenario: HuntScenario, setting: Setting, other?: Server): Promise<PreparedRace> {
    const state = this.#forkedRows(scenario)?.state ?? this.#rowsOf(scenario)
    const servers = [this.#application.servers[0], other ?? (await this.#secondServer(scenario))] as const
    const [a, b] = servers
    const mayWait = this.#application.hasOutside || b === a.guest
    a.copy.rival = mayWait ? b.copy : undefined
    b.copy.rival = mayWait ? a.copy : undefined
    const { actions: recorded } = scenario
    const [first, second] = recorded
    const unstable = this.#unstableOf(scenario)
    const clock = this.#clockOf(scenario, setting)
    let aheadMs = 0
    const tasks: Record<string, () => unknown> = {}
    for (const [at, server] of servers.entries()) {
      const given = recorded[at] as Action
      const action = setting === 'new login' ? await this.#logIn(server, given) : given
      const perform = this.#taskOf(server, action, () => aheadMs, action.isMoved ? first.image : undefined)
      tasks['AB'.charAt(at)] = async () => withoutPlaces(await perform(), RESPONSE, unstable)
    }
    await this.#load(state)
    return {
      state,
      writes: () => servers.map(({ copy }) => copy.writes),
      name: `${first.name} × ${second.name}`,
      definition: { store: this.#store, tasks },
      aheadMs: () => {
        this.runs += 1
        aheadMs = clock()
        return aheadMs
      },
      compared: ({ t, r }) => (unstable.has(t) ? [] : { t, r: withoutPlaces(plainRow(r), t, unstable) }),
      rejectsServerErrors: true,
      // Each fork starts from the memory of its image.
      isSteady: first.image !== undefined && !this.#application.hasOutside,
      remote: {
        intercept: (interception: Interception) => {
          for (const { copy } of servers) copy.interception = interception
        },
        drain: () => this.#drain(),
      },
    }
  }

  /**
   * An operation is a closure over the ids and secrets that its own process has generated. If B behaves differently
   * in the second copy, it runs beside A in the first. Two processes are better, because they share no mutex.
   */
  async #secondServer(scenario: HuntScenario): Promise<Server> {
    const [{ guest }, second] = this.#application.servers
    const operations = scenario.actions.map(({ operation }) => operation)
    if (guest === undefined || operations.includes(undefined)) return second
    const behavior = async (server: Server) =>
      observe(await this.#prepare(scenario, 'warm cache', server), scenario)
    const chosen =
      this.#seconds.get(digest(operations)) ??
      (isDeepStrictEqual(await behavior(second), await behavior(guest)) ? second : guest)
    this.#seconds.set(digest(operations), chosen)
    return chosen
  }

  /** Returns a function that tells how far ahead the application's clock is in the next run. */
  #clockOf(scenario: HuntScenario | CrashScenario, setting: Setting): () => number {
    // A token of a later call must not seem to come from the future.
    const times = scenario.actions.flatMap(({ image = '', isMoved }) =>
      isMoved ? [] : (this.#application.servers[0].timeOf?.(image) ?? []),
    )
    const atMs = times.length === 0 ? scenario.atMs : Math.max(...times)
    if (setting === 'looping clock') return () => -Math.floor((wallClock() - atMs) / LOOP_MS) * LOOP_MS
    const startMs = times.length === 0 ? atMs : atMs + AFTER_IMAGE_MS
    const fixedMs = setting === 'recorded clock' ? startMs - wallClock() : 0
    return () => {
      if (setting === 'advancing clock') this.#aheadMs += CACHE_MS
      return setting === 'advancing clock' ? this.#aheadMs : fixedMs
    }
  }

  /** An image holds the ids of its own run of the tests, so it needs the rows of that run. */
  #forkedRows({ actions: [{ image }] }: HuntScenario | CrashScenario) {
    if (image === undefined) return undefined
    const { operations } = this.#application.servers[0]
    const state = operations.get(image)
    if (state === undefined) throw new Error(`the call ${image} no longer uses the database`)
    return { state, after: operations.get(imageAfter(image)) }
  }

  /** An operation is a closure over the ids of one run. It needs the rows of that run. */
  #rowsOf({ actions, state }: HuntScenario): DatabaseState {
    for (const { name, operation } of actions)
      if (operation !== undefined && !this.#application.servers.every((one) => one.operations.has(operation)))
        throw new Error(
          `cannot repeat ${name}, because the second run of your command did not reach that call`,
        )
    return this.#application.servers[0].operations.get(actions[0].operation ?? '') ?? state
  }

  #taskOf(
    server: Server,
    action: Action,
    aheadMs: () => number,
    into: string | undefined,
  ): () => Promise<unknown> {
    const { copy } = server
    return async () => {
      const { response, value } = await copy.run(
        action,
        () => server.perform(action, aheadMs(), into),
        (one) => one.response?.status ?? 200,
      )
      return response === undefined ? value : plainResponse(response)
    }
  }

  async #logIn(server: Server, { request, login, ...action }: Action): Promise<Action> {
    const { copy } = server
    if (request === undefined || login === undefined) return { ...action, request }
    await this.#load(login.state)
    copy.phase = 'login'
    try {
      const { response } = await server.perform(login, 0)
      const issued = issuedBy(response?.headers ?? {}, response?.body ?? '')
      return { ...action, request: withRenewedCredentials(request, login.issued, issued) }
    } finally {
      copy.phase = 'frozen'
    }
  }

  async #drain(): Promise<void> {
    const [a, b] = this.#application.servers
    for (const server of [a, b, a.guest]) await server?.copy.drain()
  }

  async #load(state: DatabaseState): Promise<void> {
    await this.#drain()
    this.#client ??= connectTo(this.#application.database)
    await writeDatabaseState(await this.#client, state, this.#cache)
  }
}

type SearchAttempt = Extract<PairVerdict, { kind: 'searched' }> | Declined

function pairKeyOf({ actions }: HuntScenario): string {
  return digest(actions.map(({ name }) => name))
}

function ignoredRemarks(places: readonly string[]): string[] {
  const names = [...new Set(places)].map((place) => place.replace(/^public\./, ''))
  const rest = names.length > 1 ? 'vary by chance, and were' : 'varies by chance, and was'
  return names.length === 0 ? [] : [`${names.join(', ')} ${rest} not compared`]
}

function blockedCall(targets: ReadonlySet<string>): { kind: 'unknown'; reason: string } {
  const reason = `a call to ${[...targets].join(', ')} was blocked, because calls to outside services are not repeated without --allow`
  return { kind: 'unknown', reason }
}
