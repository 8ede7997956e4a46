/**
 * Searches a pair of recorded actions for races, inside the application's process.
 *
 * A repeated request may be declined because a token has expired, or may get a stale value from a cache. Two
 * declined requests never race, so their search would pass without testing anything. Each search therefore
 * starts with a rehearsal: a serial run in which each action must behave as it did in the recording. If the
 * rehearsal fails, the searcher tries the next entry of `SETTINGS`.
 */
import type { Server } from 'node:net'
import { isHoldfastError, messageOf } from 'holdfast/internal'
import { exploreOnce } from '../../race/explore.ts'
import type { SnapshotRow } from '../../race/oracle/outcome.ts'
import type { PoolLike } from '../../race/postgres/intercept-pg.ts'
import { openControl } from '../../race/postgres/pg-control-connection.ts'
import { type Race, resolveRaceOptions } from '../../race/race.ts'
import { propose } from '../../race/remedy/propose.ts'
import { tryRemedies } from '../../race/remedy/try-remedies.ts'
import { type RemedyResult, recommended } from '../../race/report/remedy-result.ts'
import { wantsRemedies, withRemedies } from '../../race/report/report.ts'
import { realNow, wallClock } from '../../race/scheduler/real-time.ts'
import type { Exploration } from '../../race/search/explorer.ts'
import { issuedBy, withRenewedCredentials } from '../credentials.ts'
import { type DatabaseState, type TableCache, writeDatabaseState } from '../database-state.ts'
import { findingsIn } from '../finding.ts'
import {
  type Action,
  digest,
  type HuntScenario,
  type IssuedCredentials,
  type PairVerdict,
  type RemedySearch,
  type Search,
} from '../model.ts'
import { windowsOf } from '../windows.ts'
import { type Declined, observe, rehearse, STALL_MS, unknown } from './rehearse.ts'
import { type Send, senderFor } from './send.ts'

export interface RecordedOperation {
  readonly run: () => unknown
  readonly state: DatabaseState
}

interface Application {
  readonly store: PoolLike
  readonly server: Server | undefined
  readonly operations: ReadonlyMap<string, RecordedOperation>
  /** Outside services that the search has tried to reach. */
  readonly blocked: Set<string>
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
type Setting = (typeof SETTINGS)[number]

const CACHE_MS = 10 * 60_000
/**
 * Timestamp columns that are not compared. ORMs often write a stale value back into them. This is harmless,
 * and reporting it would hide more important findings.
 */
const UPDATED_AT = /updated_?at$/i

interface Found extends Exploration {
  readonly scenario: HuntScenario
  readonly setting: Setting
  readonly schedules: number
}

export class Searcher {
  readonly #application: Application
  readonly #cache: TableCache = new Map()
  readonly #found = new Map<number, Found>()
  /** Tables that the application has read only at first. It probably keeps them in a cache. */
  readonly #cachedTables = new Set<string>()
  #send: Send | undefined
  /** The entry of `SETTINGS` with which the last search succeeded. It is tried first. */
  #setting: Setting = 'no cache'
  /**
   * How far the application's clock is moved forward. The value never decreases, because cache entries from
   * earlier searches have to expire too.
   */
  #aheadMs = 0

  constructor(application: Application) {
    this.#application = application
  }

  async search(search: Search): Promise<PairVerdict> {
    const { server, blocked } = this.#application
    if (server !== undefined) this.#send ??= await senderFor(server)
    const endMs = realNow() + resolveRaceOptions(search.options).seconds * 1_000
    const verdicts: Partial<Record<Setting, PairVerdict>> = {}
    let apart: PairVerdict | undefined
    const used = new Set<string>()
    blocked.clear()
    for (const setting of new Set([this.#setting, ...SETTINGS])) {
      if (setting === 'new login' && search.scenario.actions.every(({ login }) => login === undefined))
        continue
      let isFinal = false
      const verdict = await this.#attempt(search, setting, endMs, used).catch((error): SearchAttempt => {
        isFinal = !isHoldfastError(error, 'RACE_SCHEDULE_DIVERGED')
        return unknown(messageOf(error))
      })
      if (blocked.size > 0)
        return unknown(
          `a call to ${[...blocked].join(', ')} was blocked, because calls to outside services are not repeated`,
        )
      if (verdict.kind === 'searched') this.#setting = setting
      if (verdict.kind === 'apart' && verdict.isUnauthorized) apart = verdict
      else if (verdict.kind !== 'unknown' || isFinal || realNow() > endMs) return verdict
      verdicts[setting] = verdict
    }
    return apart ?? (verdicts['warm cache'] as PairVerdict)
  }

  /** Tries remedies until one removes the race. */
  async remedy({ key, schedule, seconds }: RemedySearch): Promise<string | undefined> {
    const { scenario, setting, schedules, ...found } = this.#found.get(key) as Found
    const { tasks, coverage } = found.report
    const finding = findingsIn(found.report).find((one) => one.schedule === schedule)
    if (finding === undefined) return undefined
    const endMs = realNow() + seconds * 1_000
    const race = await this.#prepare(scenario, setting)
    const results: RemedyResult[] = []
    for (const proposal of propose(finding, tasks, found.catalog)) {
      const limits = {
        schedules: 1_000_000,
        seconds: coverage.seconds + (endMs - realNow()) / 1_000,
        stallTimeoutMs: STALL_MS,
      }
      const tried = await tryRemedies(
        { ...race, stopsEarly: true },
        { ...found, report: { ...found.report, finding } },
        limits,
        (treated, options, trial) => exploreOnce(treated, { ...options, schedules }, trial),
        [proposal],
      )
      results.push(...tried)
      if (tried.some(({ result }) => result === 'removes')) return recommended(finding.advice, results)
    }
    return results.every(({ result }) => result === 'not tried')
      ? undefined
      : recommended(finding.advice, results)
  }

  async observe(scenario: HuntScenario): Promise<string[] | undefined> {
    try {
      return await observe(await this.#prepare(scenario, this.#setting), scenario)
    } catch {
      return undefined // The scenario lacks something that the actions need.
    }
  }

  async #attempt(search: Search, setting: Setting, endMs: number, used: Set<string>): Promise<SearchAttempt> {
    const { scenario, stopsEarly = false } = search
    const race = await this.#prepare(scenario, setting)
    const needed = await rehearse(race, search, setting === 'no cache', used)
    if (typeof needed !== 'number') return needed
    const options = resolveRaceOptions({
      schedules: needed,
      stallTimeoutMs: STALL_MS,
      ...search.options,
      seconds: Math.max(1, (endMs - realNow()) / 1_000),
    })
    const found = await exploreOnce({ ...race, stopsEarly }, options)
    const { report } = found
    const { finding, coverage } = report
    if (finding?.anomaly === 'state outlives setup') return unknown(finding.explanation)
    // Check that the requests still work. A token may have expired during the search, for example.
    const stillUsed = new Set<string>()
    const afterwards = await rehearse(race, search, false, stillUsed)
    if (typeof afterwards !== 'number') return unknown(`after the search, ${afterwards.reason}`)
    for (const table of used) if (!stillUsed.has(table)) this.#cachedTables.add(table)
    if (finding !== undefined)
      this.#found.set(search.key, { ...found, scenario, setting, schedules: options.schedules })
    const remedies =
      wantsRemedies(report, options) && finding?.harm !== 'body'
        ? await tryRemedies(race, found, options, exploreOnce)
        : []
    // Error responses are not failures here. `rehearse` has checked that they match the recording.
    const ok = finding === undefined && report.untested.length === 0
    return {
      kind: 'searched',
      report: { ...withRemedies(report, remedies), failing: [], ok },
      needsLogin: setting === 'new login',
      tables: [...new Set([...used, ...this.#cachedTables])],
      isComplete:
        coverage.seconds < options.seconds || coverage.schedules >= Math.min(needed, options.schedules),
    }
  }

  /**
   * Loads the recorded rows and builds the `Race`. The `Race` has no `setup`, so the explorer restores these
   * rows before each run.
   */
  async #prepare({ actions: recorded, state, atMs }: HuntScenario, setting: Setting): Promise<Race> {
    const { store, operations } = this.#application
    const actions = setting === 'new login' ? await this.#logIn(recorded) : recorded
    const [first, second] = recorded
    const tasks = Object.fromEntries(actions.map((action, at) => ['AB'[at], this.#taskOf(action)]))
    await this.#load(operations.get(first.operation ?? '')?.state ?? state)
    const behindMs = setting === 'recorded clock' ? atMs - wallClock() : 0
    const aheadMs = (): number => {
      if (setting !== 'advancing clock') return behindMs
      this.#aheadMs += CACHE_MS
      return this.#aheadMs
    }
    return {
      name: `${first.name} × ${second.name}`,
      definition: { store, tasks },
      aheadMs,
      compared,
      windows: windowsOf,
      rejectsServerErrors: true,
    }
  }

  #taskOf({ name, request, operation = '' }: Action): () => unknown {
    const [send, run] = [this.#send, this.#application.operations.get(operation)?.run]
    if (run !== undefined) return run
    if (request === undefined || send === undefined)
      throw new Error(`cannot repeat ${name}, because the second run of your command did not reach that call`)
    return async () => {
      const { status, headers, body } = await send(request)
      return { status, location: headers.location, body: parsed(body) }
    }
  }

  async #logIn(actions: readonly Action[]): Promise<Action[]> {
    const sessions = new Map<string, IssuedCredentials>()
    for (const { login } of actions) {
      if (login === undefined || this.#send === undefined || sessions.has(digest(login.issued))) continue
      await this.#load(login.state)
      const { headers, body } = await this.#send(login.request)
      sessions.set(digest(login.issued), issuedBy(headers, body))
    }
    return actions.map(({ request, login, ...action }) => ({
      ...action,
      request:
        request && login
          ? withRenewedCredentials(request, login.issued, sessions.get(digest(login.issued)) ?? {})
          : request,
    }))
  }

  async #load(state: DatabaseState): Promise<void> {
    const control = await openControl(this.#application.store)
    try {
      await writeDatabaseState(control, state, this.#cache)
    } finally {
      await control.end()
    }
  }
}

type SearchAttempt = Extract<PairVerdict, { kind: 'searched' }> | Declined

function compared({ t, r }: SnapshotRow): SnapshotRow {
  return { t, r: Object.fromEntries(Object.entries(r).filter(([name]) => !UPDATED_AT.test(name))) }
}

function parsed(body: string): unknown {
  try {
    return JSON.parse(body, (name, value) => (UPDATED_AT.test(name) ? undefined : value))
  } catch {
    return body
  }
}
