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
import { openPgBackend } from '../../race/postgres/pg-backend.ts'
import { openControl } from '../../race/postgres/pg-control-connection.ts'
import { type Race, resolveRaceOptions } from '../../race/race.ts'
import { propose } from '../../race/remedy/propose.ts'
import { tryRemedies } from '../../race/remedy/try-remedies.ts'
import { type RemedyResult, recommended } from '../../race/report/remedy-result.ts'
import { wantsRemedies, withRemedies } from '../../race/report/report.ts'
import { realNow, wallClock } from '../../race/scheduler/real-time.ts'
import type { Run } from '../../race/scheduler/scheduler.ts'
import type { Step } from '../../race/scheduler/task.ts'
import { Execution } from '../../race/search/execution.ts'
import type { Exploration } from '../../race/search/explorer.ts'
import { serially } from '../../race/search/preemption-search.ts'
import { issuedBy, withRenewedCredentials } from '../credentials.ts'
import { type DatabaseState, type TableCache, writeDatabaseState } from '../database-state.ts'
import {
  type Action,
  digest,
  type HuntScenario,
  type IssuedCredentials,
  type PairVerdict,
  type Search,
  statementShape,
} from '../model.ts'
import { writtenTables } from '../predict.ts'
import { windowsOf } from '../windows.ts'
import { exploreUntilFound } from './explore-until-found.ts'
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
/** The number of runs to reserve for the serial orders and for the schedules that the explorer suggests. */
const GUESSED_RUNS = 16
/** Short requests are cheap to repeat. A pair with at most 40 steps gets a budget of at least 40 runs. */
const SHORT = { steps: 40, runs: 40 }
const STALL_MS = 10_000
const UNAUTHORIZED = 401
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
  readonly #found = new Map<string, Found>()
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
    blocked.clear()
    for (const setting of new Set([this.#setting, ...SETTINGS])) {
      if (setting === 'new login' && search.scenario.actions.every(({ login }) => login === undefined))
        continue
      let isFinal = false
      const verdict = await this.#attempt(search, setting, endMs).catch((error): SearchAttempt => {
        isFinal = !isHoldfastError(error, 'RACE_SCHEDULE_DIVERGED')
        return unknown(messageOf(error))
      })
      if (blocked.size > 0)
        return unknown(
          `a call to ${[...blocked].join(', ')} was blocked, because calls to outside services are not repeated`,
        )
      if (verdict.kind === 'searched') this.#setting = setting
      if (verdict.isUnauthorized) apart = verdict
      else if (verdict.kind !== 'unknown' || isFinal || realNow() > endMs) return verdict
      verdicts[setting] = verdict
    }
    return apart ?? (verdicts['warm cache'] as PairVerdict)
  }

  /** Tries remedies until one removes the race. */
  async remedy(name: string, seconds: number): Promise<string | undefined> {
    const { scenario, setting, report, serial, schedules } = this.#found.get(name) as Found
    const { finding, tasks, coverage } = report
    if (finding === undefined) return undefined
    const endMs = realNow() + seconds * 1_000
    const race = await this.#prepare(scenario, setting)
    const results: RemedyResult[] = []
    for (const proposal of propose(finding, tasks)) {
      const limits = {
        schedules: 1_000_000,
        seconds: coverage.seconds + (endMs - realNow()) / 1_000,
        stallTimeoutMs: STALL_MS,
      }
      const tried = await tryRemedies(
        race,
        report,
        serial,
        limits,
        (treated, options, trial) => exploreOnce(treated, { ...options, schedules }, trial),
        [proposal],
      )
      results.push(...tried)
      if (tried.some(({ result }) => result === 'removes')) return recommended(finding, results)
    }
    return results.every(({ result }) => result === 'not tried') ? undefined : recommended(finding, results)
  }

  async #attempt(search: Search, setting: Setting, endMs: number): Promise<SearchAttempt> {
    const { scenario } = search
    const race = await this.#prepare(scenario, setting)
    const needed = await rehearse(race, search, setting === 'no cache')
    if (typeof needed !== 'number') return needed
    const options = resolveRaceOptions({
      schedules: needed,
      stallTimeoutMs: STALL_MS,
      ...search.options,
      seconds: Math.max(1, (endMs - realNow()) / 1_000),
    })
    const { report, serial } = await (search.stopsEarly ? exploreUntilFound : exploreOnce)(race, options)
    const { finding, coverage } = report
    if (finding?.anomaly === 'state outlives setup') return unknown(finding.explanation)
    // Check that the requests still work. A token may have expired during the search, for example.
    const afterwards = await rehearse(race, search, false)
    if (typeof afterwards !== 'number') return unknown(`after the search, ${afterwards.reason}`)
    if (finding !== undefined)
      this.#found.set(race.name, { scenario, setting, report, serial, schedules: options.schedules })
    const remedies = wantsRemedies(report, options)
      ? await tryRemedies(race, report, serial, options, exploreOnce)
      : []
    // Error responses are not failures here. `rehearse` has checked that they match the recording.
    const ok = finding === undefined && report.untested.length === 0
    return {
      kind: 'searched',
      report: { ...withRemedies(report, remedies), failing: [], ok },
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
    const names =
      first.name === second.name
        ? [`first ${first.name}`, `second ${second.name}`]
        : [first.name, second.name]
    const tasks = Object.fromEntries(actions.map((action, at) => [names[at], this.#taskOf(action)]))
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

type SearchAttempt = PairVerdict & { readonly isUnauthorized?: boolean }
type Declined = Exclude<SearchAttempt, { kind: 'searched' }>

function unknown(reason: string): Declined {
  return { kind: 'unknown', reason }
}

/** Runs the actions serially. If both behave as recorded, returns how many runs the search needs. */
async function rehearse(
  race: Race,
  { scenario, expected = [] }: Search,
  twice: boolean,
): Promise<number | Declined> {
  const options = resolveRaceOptions({ stallTimeoutMs: STALL_MS })
  const names = Object.keys(race.definition.tasks)
  const stepsOf = (run: Run, task: number): Step[] => run.steps.filter((step) => step.task === names[task])
  const deviation = (run: Run, task: 0 | 1): string | undefined =>
    deviationOf(scenario.actions[task], run.results[task], stepsOf(run, task))
  const backend = await openPgBackend(race, options)
  try {
    const execution = new Execution(race, options, backend)
    const { run } = await execution.run(serially([0, 1]))
    const reason = deviation(run, 0)
    if (reason !== undefined) return unknown(reason)
    const sent = new Set(stepsOf(run, 0).map(statementShape))
    if (!expected.every((shape) => sent.has(shape)))
      return unknown('this process did not send the recorded statements')
    if (twice && (await execution.run(serially([0, 1]))).run.steps.length !== run.steps.length)
      return unknown('two serial runs sent different statements')
    const runsFor = (second: Run): number =>
      Math.max(
        run.steps.length > SHORT.steps ? 0 : SHORT.runs,
        GUESSED_RUNS + windowsOf(stepsOf(run, 0)).length + windowsOf(stepsOf(second, 1)).length,
      )
    if (deviation(run, 1) === undefined) return runsFor(run)
    const { run: reversed } = await execution.run(serially([1, 0]))
    const other = deviation(reversed, 1)
    if (other === undefined) return runsFor(reversed)
    // The same request has just succeeded on the same rows, so the rows cannot explain this failure. The
    // cause must be in the application's memory.
    if (digest(scenario.actions[0]) === digest(scenario.actions[1])) return unknown(other)
    return {
      kind: 'apart',
      reason: other,
      isUnauthorized: responseStatusOf(scenario.actions[1], reversed.results[1]) === UNAUTHORIZED,
    }
  } finally {
    await backend.end()
  }
}

type Result = Run['results'][number] | undefined

/**
 * Checks that a repeated action behaves like its recording. Returns the difference, or undefined
 * if it passes.
 *
 * The check is lenient, because a race file must still work after the user has fixed the code. The action may
 * send different SQL, and needs to write only half of the recorded tables.
 */
function deviationOf(action: Action, result: Result, steps: readonly Step[]): string | undefined {
  const { name, writes } = action
  if (result !== undefined && 'error' in result)
    return `${name} failed when it was repeated: ${messageOf(result.error)}`
  const status = responseStatusOf(action, result)
  if (status !== action.status && Math.max(status, action.status) >= 300)
    return `${name} returned status ${status} when it was repeated, instead of ${action.status}`
  const written = writtenTables(steps)
  const missing = writes.filter((table) => !written.includes(table))
  return missing.length > writes.length / 2
    ? `${name} did not write ${missing.join(', ')} when it was repeated`
    : undefined
}

function responseStatusOf({ request }: Action, result: Result): number {
  if (result === undefined || 'error' in result) return 500
  return request === undefined ? 200 : (result.value as { status: number }).status
}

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
