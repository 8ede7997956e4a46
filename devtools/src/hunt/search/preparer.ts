/**
 * Makes recorded actions ready to run: chooses their rows, their clock, their credentials and their processes.
 *
 * The actions A and B run in two *copies* of the application, whose tests are paused. For Python and Ruby, each run is
 * instead a fork of an *image*: a test process that waits just before the call. A *rehearsal* is a serial run that
 * checks whether the actions still behave as recorded.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Interception } from '../../race/postgres/enqueue-query.ts'
import { wallClock } from '../../race/scheduler/real-time.ts'
import { CACHE_MS } from '../../race/search/schedule-runner.ts'
import { readSqlCatalog } from '../../sql/catalog.ts'
import {
  bareName,
  type DatabaseState,
  readDatabaseState,
  type TableCache,
  writeDatabaseState,
} from '../database-state.ts'
import { type Action, type CrashScenario, digest, type HuntScenario } from '../model.ts'
import { withBorrowedIds } from '../plan/borrowed-stub.ts'
import { imageAfter } from '../plan/images.ts'
import { inOwnTest } from '../plan/own-test.ts'
import { versionTablesOf } from '../plan/version-tables.ts'
import type { Response } from '../protocols/send.ts'
import { connectTo, storeOf } from '../proxy/upstream.ts'
import { issuedBy, withRenewedCredentials } from '../record/credentials.ts'
import type { RowReader } from '../record/recorded-rows.ts'
import { plainResponse, plainRow } from './compared.ts'
import { Replayer } from './crash-replayer.ts'
import type { Calls } from './findings/rank.ts'
import { observe, type PreparedRace } from './rehearse.ts'
import type { Application, Server } from './server.ts'
import { RESPONSE, withoutPlaces } from './unstable.ts'

/**
 * The ways to replay an action, in the order in which they are tried:
 * - `no cache` changes nothing, and requires two rehearsals to send the same number of statements.
 * - `advancing clock` moves the clock forward between runs, so that cache entries expire.
 * - `warm cache` changes nothing, and accepts that later runs use cached values.
 * - `new login` repeats the login first, for applications that keep sessions in memory.
 * - `recorded clock` sets the clock back to the time of the recording, so that expired tokens are valid.
 */
const SETTINGS = ['no cache', 'advancing clock', 'warm cache', 'new login', 'recorded clock'] as const
/**
 * The ways to replay an action in a forked test. `looping clock` resets the clock every `LOOP_MS` to the time at which
 * the test was paused, so that short-lived tokens do not expire during the search.
 */
const FORK_SETTINGS = ['recorded clock', 'looping clock', 'warm cache'] as const
export type Setting = (typeof SETTINGS | typeof FORK_SETTINGS)[number]
/**
 * How often the setting `looping clock` resets the time. This is over a second, so that timestamps in whole seconds
 * still differ between runs. That is how the search recognizes them.
 */
const LOOP_MS = 2_000
/**
 * With the setting `recorded clock`, a replay's clock starts this long after the moment at which its test was paused.
 *
 * The search assumes that a very recent timestamp was written by the current run. The offset makes the rows from the
 * test's setup look old enough from the first run on, even if their timestamps are rounded to seconds.
 */
const AFTER_IMAGE_MS = 1_600

/** Returns the settings to try, starting with the one that has worked last. */
export function settingsFor(
  { actions: [{ image }] }: HuntScenario | CrashScenario,
  last: Setting,
): Iterable<Setting> {
  // A forked test starts every replay with the same caches and login, so only the clock settings are worth trying.
  return image === undefined ? new Set([last, ...SETTINGS]) : FORK_SETTINGS
}

export class Preparer {
  /** How many runs of a pair of actions have been made. */
  runs = 0
  readonly #application: Application
  readonly #store: ReturnType<typeof storeOf>
  readonly #cache: TableCache = new Map()
  /** The connection that restores the rows. It is never closed, and ends when the cloned database is dropped. */
  #client: ReturnType<typeof connectTo> | undefined
  #versions: Promise<ReadonlySet<string>> | undefined
  /** For each pair of actions, the columns and response fields that vary by chance, and so are not compared. */
  readonly #unstable = new Map<string, Set<string>>()
  /** Caches the result of `secondServer` for each pair of actions. */
  readonly #seconds = new Map<string, Server>()
  /**
   * How far the application's clock is moved forward. The value never decreases, because cache entries from
   * earlier searches have to expire too.
   */
  #aheadMs = 0

  constructor(application: Application) {
    this.#application = application
    this.#store = storeOf(application.database)
    const [{ copy: a }, { copy: b }] = application.servers
    b.timing.shareLateStatementsWith(a.timing)
  }

  /**
   * Adapts the scenario to the paused test, if it depends on one of that test's stubs, such as a fake login. The stub
   * knows only the ids of the current test run, so those replace the recorded ones. Other scenarios are returned
   * unchanged.
   */
  resolved<S extends HuntScenario | CrashScenario>(scenario: S): S {
    if (!usesStub(scenario)) return scenario
    const [{ pausedCall }] = this.#application.servers
    if (pausedCall === undefined)
      throw new Error(`the second run of your command did not reach ${scenario.actions[0].name}`)
    return scenario.isInOwnTest ? inOwnTest(scenario, pausedCall) : withBorrowedIds(scenario, pausedCall)
  }

  /** Returns the names of the actions, with the requests that are actually sent. Pass the result of `resolved`. */
  callsOf({ actions }: HuntScenario): Calls {
    const [server] = this.#application.servers
    return actions.map(({ name, request, image, isMoved }) => ({
      name,
      request: (image && server.requestOf?.(image, isMoved ? actions[0].image : undefined)) || request,
    }))
  }

  /** Returns a remark for the report if one of these tables only keeps old versions of rows, and so is not compared. */
  async versionRemarks(tables: ReadonlySet<string>): Promise<string[]> {
    const names = [...(await this.#versionTables())].sort()
    return names.some((name) => tables.has(name))
      ? [`the versions of rows in ${names.join(', ')} were not compared`]
      : []
  }

  /** Returns the columns and response fields that are not compared for these actions. The caller may add to the set. */
  unstableOf(scenario: HuntScenario): Set<string> {
    const key = pairKeyOf(scenario)
    const places = this.#unstable.get(key) ?? new Set()
    this.#unstable.set(key, places)
    return places
  }

  setUnstable(scenario: HuntScenario, places: Set<string>): void {
    this.#unstable.set(pairKeyOf(scenario), places)
  }

  /**
   * Prepares a crash check. Returns the scenario with the rows and credentials to use, and a `Replayer` that sends its
   * requests one by one.
   */
  async prepareCrash(
    scenario: CrashScenario,
    setting: Setting,
    reader: RowReader,
  ): Promise<[CrashScenario, Replayer]> {
    const [server] = this.#application.servers
    const clock = this.#clockOf(scenario, setting)
    const actions: Action[] = []
    for (const one of scenario.actions)
      actions.push(setting === 'new login' ? await this.#logIn(server, one) : one)
    const replayer = new Replayer({
      copy: server.copy,
      reader,
      load: (state) => this.#load(state),
      perform: async (action) => plainResponse((await server.perform(action, clock())).response as Response),
    })
    return [{ ...scenario, ...this.#forkedRows(scenario), actions: actions as [Action] }, replayer]
  }

  /**
   * Loads the recorded rows and builds the `Race`. The `Race` has no `setup`, so the search engine restores these rows
   * before each run.
   */
  async prepare(scenario: HuntScenario, setting: Setting, other?: Server): Promise<PreparedRace> {
    const state = this.#forkedRows(scenario)?.state ?? this.#rowsOf(scenario)
    const servers = [this.#application.servers[0], other ?? (await this.secondServer(scenario))] as const
    const [a, b] = servers
    const mayWait = this.#application.hasOutside || b === a.guest
    a.copy.otherCopy = mayWait ? b.copy : undefined
    b.copy.otherCopy = mayWait ? a.copy : undefined
    const { actions: recorded } = scenario
    const [first, second] = recorded
    const unstable = this.unstableOf(scenario)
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
    const versions = await this.#versionTables()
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
      compared: ({ t, r }) =>
        unstable.has(t) || versions.has(bareName(t)) ? [] : { t, r: withoutPlaces(plainRow(r), t, unstable) },
      rejectsServerErrors: true,
      // Each forked run starts from the same memory, so only an outside service could carry state from one run to the
      // next.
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
   * Chooses the process for action B. Normally A and B run in separate processes, so that an in-memory mutex cannot
   * hide a race.
   *
   * But a stubbed login or a callback of `hunt.operation` may hold ids that are valid in only one process. In that
   * case, B is tried in both. If it behaves differently, it runs in A's process, through the `guest` server.
   */
  async secondServer(scenario: HuntScenario): Promise<Server> {
    const [{ guest }, second] = this.#application.servers
    const isBound = usesStub(scenario) || scenario.actions.every(({ operation }) => operation !== undefined)
    if (guest === undefined || !isBound) return second
    const key = digest(scenario.actions)
    const behavior = async (server: Server) =>
      observe(await this.prepare(scenario, 'warm cache', server), scenario)
    const chosen =
      this.#seconds.get(key) ??
      (isDeepStrictEqual(await behavior(second), await behavior(guest)) ? second : guest)
    this.#seconds.set(key, chosen)
    return chosen
  }

  /** Returns a function that tells how far ahead the application's clock is in the next run. */
  #clockOf(scenario: HuntScenario | CrashScenario, setting: Setting): () => number {
    // If the calls were forked at different times, use the latest. Otherwise the later call's token would appear to
    // have been issued in the future.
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

  /**
   * Returns the rows before and after a call of a Python or Ruby test. They come from the current test run instead of
   * the recording, because the forked test process holds the ids of the current run.
   */
  #forkedRows({ actions: [{ image }] }: HuntScenario | CrashScenario) {
    if (image === undefined) return undefined
    const { operations } = this.#application.servers[0]
    const state = operations.get(image)
    if (state === undefined) throw new Error(`the call ${image} no longer uses the database`)
    return { state, after: operations.get(imageAfter(image)) }
  }

  /**
   * Returns the rows from which each run starts, normally the recorded ones. If the first action is an operation, its
   * callback refers to ids from the current test run, so this returns the rows that were saved in that run.
   */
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
      copy.phase = 'searching'
    }
  }

  /**
   * Returns the tables that only keep old versions of rows. Reads the schema from the database, because a scenario from
   * a race file has only some tables, and no catalog.
   */
  #versionTables(): Promise<ReadonlySet<string>> {
    this.#versions ??= this.#connected().then(async (client) =>
      versionTablesOf({
        ...(await readDatabaseState(client, this.#cache)),
        catalog: await readSqlCatalog(client),
      }),
    )
    return this.#versions
  }

  #connected(): ReturnType<typeof connectTo> {
    this.#client ??= connectTo(this.#application.database)
    return this.#client
  }

  async #drain(): Promise<void> {
    const [a, b] = this.#application.servers
    for (const server of [a, b, a.guest]) await server?.copy.drain()
  }

  async #load(state: DatabaseState): Promise<void> {
    await this.#drain()
    await writeDatabaseState(await this.#connected(), state, this.#cache)
  }
}

function usesStub({ isInOwnTest, borrowedIds }: HuntScenario | CrashScenario): boolean {
  return isInOwnTest === true || borrowedIds !== undefined
}

function pairKeyOf({ actions }: HuntScenario): string {
  return digest(actions.map(({ name }) => name))
}
