/**
 * Starts two running *copies* of the application, which together are called a *host*. With --serve, a copy is the
 * server. Otherwise it is the user's command, paused at a point called the *entry* (see `StopCondition`), so that its
 * process can replay recorded calls. Python and Ruby tests are forked instead: see `forks.ts`.
 *
 * Each copy starts on its own clone of the database, because two start-ups would disturb each other. The connections of
 * the second copy then move to the clone of the first.
 */

import { Agent } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import { errorText, HoldfastError, plural } from 'holdfast/internal'
import { freePort } from '../../ports.ts'
import type { RemedyResult } from '../../race/report/remedy-result.ts'
import { isTracing } from '../../race/scheduler/call-stacks.ts'
import { loadSqlParser } from '../../sql/parser.ts'
import type { DatabaseState } from '../database-state.ts'
import {
  type Action,
  type CrashScenario,
  type DatabaseAddress,
  EARLIEST,
  type HttpRequest,
  type HuntScenario,
  LANE_HEADER,
  type Lane,
  type PairVerdict,
  type RecordedCall,
  type RemedySearch,
  type StopCondition,
  type UsedDatabase,
} from '../model.ts'
import type { PausedCall } from '../plan/own-test.ts'
import { send } from '../protocols/send.ts'
import { Clones } from '../proxy/clones.ts'
import { withClient } from '../proxy/upstream.ts'
import type { AdapterChannel } from '../record/channel.ts'
import {
  consentError,
  type Launched,
  launch,
  orUndefinedAfter,
  type Project,
  untilListening,
} from '../record/launch.ts'
import { RowReader } from '../record/recorded-rows.ts'
import { type Secrets, secretsIn, secretsInFiles } from '../record/secrets.ts'
import type { CrashCheckOptions, CrashVerdict } from './crash-check.ts'
import { ForkedTests } from './forks.ts'
import { Lanes } from './lanes.ts'
import type { Observe } from './minimize.ts'
import { POLLER_MS } from './pollers.ts'
import type { Search } from './search.ts'
import { Searcher } from './searcher.ts'
import type { Server } from './server.ts'

export interface Host {
  /** False once a copy has ended or stopped replying. */
  readonly isAlive: boolean
  /** True once the signal has aborted. All calls then return at once, without a result. */
  readonly isInterrupted: boolean
  /** How many runs of a pair of actions this host has made. */
  readonly runs: number
  search(search: Search): Promise<PairVerdict>
  checkCrash(scenario: CrashScenario, options?: CrashCheckOptions): Promise<CrashVerdict>
  /** Tries possible fixes for a finding, until one removes the race. */
  remedy(search: RemedySearch): Promise<RemedyResult[]>
  /**
   * True if the call behaved as recorded when its Python or Ruby test ran again. The search first runs only selected
   * tests, and this shows that the call does not depend on the skipped ones. Running the whole suite would not help
   * then.
   */
  isAsRecorded(call: RecordedCall): boolean
  /** Runs actions serially, with the clock and login that worked for the last search, and returns what they did. */
  observe: Observe
  /** The secrets of the application's process, of this process, and of the project's `.env` files. */
  readonly secrets: Secrets
}

interface HostOptions {
  readonly entry: StopCondition
  /** A request that warms up a server, and makes it connect to its database. */
  readonly probe: HttpRequest | undefined
  /** The database that the recording has used. Undefined when a race file is run, because the file does not name it. */
  readonly recorded?: UsedDatabase | undefined
  readonly startMs: number
  readonly signal: AbortSignal
}

/** How long a search may overrun its timeout. It needs some slack, because it always finishes its serial runs. */
const OVERTIME_MS = 60_000
const PAUSE_MS = 10_000
const QUIET_MS = 30

/** Starts a host and calls `use`. Then ends its processes and drops its clones. */
export async function withHost<T>(
  project: Project,
  options: HostOptions,
  use: (host: Host) => Promise<T>,
): Promise<T> {
  await loadSqlParser()
  const { signal, startMs } = options
  const blocked = new Set<string>()
  const forks = options.entry.isForked ? new ForkedTests(project, options.entry, blocked) : undefined
  const running = forks ? [] : [0, 1].map(() => new RunningCopy(project, options, blocked))
  const copies = forks ? [forks] : running
  const a = copies[0] as ForkedTests | RunningCopy
  const unlessForkFailed = <V>({ actions }: HuntScenario | CrashScenario, verdict: V | undefined) => {
    const [reason] = actions.flatMap(({ image }) => forks?.problemOf(image) ?? [])
    return reason === undefined && verdict !== undefined
      ? verdict
      : { kind: 'unknown' as const, reason: reason ?? problem ?? '' }
  }
  let problem: string | undefined
  try {
    await Promise.all(copies.map((one) => one.launch()))
    const ready = (forks?.servers() ?? joined(running as [RunningCopy, RunningCopy])).then(
      async (servers) => {
        await checkRights(a.database)
        return new Searcher({
          database: a.database,
          servers,
          blocked,
          signal,
          hasOutside: project.allow.length > 0,
        })
      },
    )
    const searcher = await orUndefinedAfter(startMs, ready, signal).catch((error) => {
      const failure =
        a.clones.failure ?? copies[1]?.clones.failure ?? (error instanceof HoldfastError && error)
      if (failure) throw failure
      problem = errorText(error)
      return undefined
    })
    if (searcher === undefined) problem ??= signal.aborted ? 'the search was interrupted' : a.notReady()
    const ended = Promise.race(copies.map((one) => one.ended))
    const call = async <R>(work: (one: Searcher) => Promise<R>, seconds = 60): Promise<R | undefined> => {
      if (searcher === undefined || problem !== undefined) return undefined
      try {
        const reply = Promise.race([work(searcher).then((result) => ({ result })), ended])
        const replied = await orUndefinedAfter(seconds * 1_000 + OVERTIME_MS, reply, signal)
        if (typeof replied === 'object') return replied.result
        problem = signal.aborted
          ? 'the search was interrupted'
          : (replied ?? 'the application stopped replying')
      } catch (error) {
        problem = errorText(error)
      }
      return undefined
    }
    return await use({
      secrets: [...((await call(async () => running[0]?.secrets())) ?? []), ...localSecrets(project)],
      observe: (scenario) => call((one) => one.observe(scenario)),
      isAsRecorded: (call) => problem === undefined && forks?.isAsRecorded(call) === true,
      get isAlive() {
        return problem === undefined
      },
      get isInterrupted() {
        return signal.aborted
      },
      get runs() {
        return searcher?.runs ?? 0
      },
      search: async (search) =>
        withForkRemarks(
          unlessForkFailed(search.scenario, await call((one) => one.search(search), search.options.seconds)),
          forks,
        ),
      checkCrash: async (scenario, options = {}) =>
        unlessForkFailed(
          scenario,
          await call((one) => one.checkCrash(scenario, options), options.sliceSeconds),
        ),
      remedy: async (search) => (await call((one) => one.remedy(search), search.seconds)) ?? [],
    })
  } finally {
    await Promise.all(copies.map((one) => one.stop()))
    await Promise.all(copies.map((one) => one.clones.drop()))
  }
}

function withForkRemarks(verdict: PairVerdict, forks: ForkedTests | undefined): PairVerdict {
  if (verdict.kind !== 'searched' || forks === undefined) return verdict
  const remarks = verdict.scenario.actions.flatMap(({ image }) => forks.remarksOf(image))
  return { ...verdict, ignored: [...new Set([...verdict.ignored, ...remarks])] }
}

async function joined([a, b]: [RunningCopy, RunningCopy]): Promise<[Server, Server]> {
  await Promise.all([a.untilReady(), b.untilReady()])
  await b.join(a)
  return [a, b]
}

export function startingText({
  script,
  isForked,
  tests,
  operations,
  request,
  occurrence,
}: StopCondition): string {
  if (isForked)
    return `running ${tests ? plural(tests.length, 'test') : 'the tests'} again, to fork at ${plural(operations.length, 'call')}`
  if (occurrence !== undefined)
    return `starting two copies of the command for ${script}, to repeat ${request} in its test`
  const copied = { '': 'the server', [EARLIEST.script]: 'the command' }[script] ?? `the command for ${script}`
  return `starting two copies of ${copied}; this repeats the start-up, with any calls to other services`
}

export function localSecrets({ env, root }: Pick<Project, 'env' | 'root'>): Secrets {
  return [...secretsIn(env), ...secretsInFiles(root)]
}

class RunningCopy implements Server {
  readonly lanes = new Lanes()
  readonly copy = this.lanes.own
  readonly clones: Clones
  readonly operations = new Map<string, DatabaseState>()
  readonly guest: Server = {
    copy: this.lanes.guest,
    operations: this.operations,
    perform: (action, aheadMs) => this.#perform(action, aheadMs, 'guest'),
  }
  pausedCall: PausedCall | undefined
  port = 0
  database!: DatabaseAddress
  /** Resolves with a description if the process that serves the requests ends. */
  ended!: Promise<string>
  readonly #project: Project
  readonly #options: HostOptions
  readonly #blocked: Set<string>
  #launched: Launched | undefined
  /** The channel to the process whose tests are paused, and which serves the search's requests. */
  #paused: AdapterChannel | undefined
  /** Reuses connections. That is safe only for a paused process, whose adapter never closes an idle connection. */
  readonly #agent = new Agent({ keepAlive: true })
  #arrived!: Promise<unknown>
  #login!: UsedDatabase
  #isProbing = false
  #configured = ''

  constructor(project: Project, options: HostOptions, blocked: Set<string>) {
    this.#project = project
    this.#options = options
    this.#blocked = blocked
    this.clones = project.clones?.derive(options.recorded?.target.database) ?? new Clones()
  }

  async launch(): Promise<void> {
    const { serve } = this.#project
    const { entry } = this.#options
    let arrive = (): void => {}
    this.#arrived = new Promise<void>((resolve) => {
      arrive = resolve
    })
    if (serve !== undefined) this.port = await freePort()
    const ports = await Promise.all((entry.ports ?? []).map(async (port) => [port, await freePort()]))
    const launched: Launched = await launch(this.#project, {
      role: serve === undefined ? 'paused' : 'copy',
      settings: { entry, ports: Object.fromEntries(ports) },
      env: serve === undefined ? {} : { PORT: String(this.port) },
      clones: this.clones,
      handler: this.lanes,
      handlersOf: (channel) => ({
        // A process calls `arrive` once it is paused. Never reply, because the pending call keeps the process alive.
        arrive: (port?: number) =>
          new Promise(() => {
            if (port === undefined || this.#paused !== undefined) return
            ;[this.port, this.#paused] = [port, channel()]
            arrive()
          }),
        operation: async (key: string) => void this.operations.set(key, await this.#rowsOf(channel())),
        request: async (request: HttpRequest) => {
          this.pausedCall ??= { request, atMs: Date.now(), state: await this.#rowsOf(channel()) }
        },
        silence: () => this.copy.activity.untilSilent(),
        claim: ({ key, cache }: Record<'key' | 'cache', string>) => void this.copy.cacheKeys.set(key, cache),
        outside: (target: string) => {
          if (this.copy.isServing || this.guest.copy.isServing) this.#blocked.add(target)
          return this.#isProbing || this.copy.phase !== 'starting'
        },
      }),
    })
    this.#launched = launched
    const closed = this.#arrived.then(() => this.#paused?.closed)
    this.ended = Promise.race([launched.ended, closed]).then(
      () => `a copy of the application has exited; its output ends with: ${launched.output()}`,
      errorText,
    )
  }

  notReady(): string {
    const { operations, request, script } = this.#options.entry
    const output = this.#launched?.output()
    return this.#project.serve === undefined
      ? `the second run of the command did not reach ${operations.at(-1) ?? request ?? 'its server'} ` +
          `in ${script}; its output ends with: ${output}`
      : 'a copy of the server did not start; two copies must be able to run at once, on $PORT only. ' +
          `Its output ends with: ${output}`
  }

  async untilReady(): Promise<void> {
    const launched = this.#launched as Launched
    const { proxy, channels } = launched
    const { serve, allow } = this.#project
    const isUp = serve === undefined ? this.#arrived.then(() => true) : untilListening(this.port, launched)
    if (!(await Promise.race([isUp, launched.ended.then(() => false)]))) throw new Error(this.notReady())
    const others = [...channels].filter(
      (one) => this.#paused !== undefined && one !== this.#paused && one.isNode,
    )
    await orUndefinedAfter(PAUSE_MS, Promise.allSettled(others.map((other) => other.call('pause'))))
    if (serve !== undefined && channels.size === 0 && !allow.includes('any')) throw consentError()
    // Many servers listen before they have loaded the application, so send one request to make sure that it is loaded.
    const { probe: request } = this.#options
    this.#isProbing = true
    if (request !== undefined && (serve !== undefined || proxy.logins.size === 0))
      await send(this.port, request).catch(() => {})
    for (
      let polls = 0;
      polls < 200 && performance.now() - this.copy.activity.lastStatementMs < QUIET_MS;
      polls += 1
    )
      await delay(10)
    const login = await this.#findDatabase(this.#paused)
    ;[this.#login, this.database] = [login, login.target]
    for (const session of proxy.sessions) {
      if (this.#paused === undefined) continue
      if (session.login.owner !== this.#paused) session.end(true)
      // The paused test may have a transaction open, whose locks would block the search. Commit it.
      else await session.borrow((query) => query('commit; unlisten *')).catch(() => {})
    }
    this.copy.phase = 'learning'
    if (serve !== undefined) await delay(POLLER_MS)
    this.copy.phase = 'searching'
    this.copy.forgetTransactions()
  }

  async join({ database }: RunningCopy): Promise<void> {
    const own = this.database.database
    this.clones.replace(this.#login.address, database.database)
    const sessions = [...(this.#launched as Launched).proxy.sessions]
    const moving = sessions.filter(({ target, _ended }) => target.database === own && !_ended)
    await Promise.all(moving.map((one) => one.moveTo({ ...one.target, database: database.database })))
  }

  perform(action: Action, aheadMs: number): ReturnType<Server['perform']> {
    return this.#perform(action, aheadMs, 'own')
  }

  async #perform(
    { request, operation }: Pick<Action, 'request' | 'operation'>,
    aheadMs: number,
    lane: Lane,
  ): ReturnType<Server['perform']> {
    const settings = { aheadMs, isTraced: isTracing() }
    if (this.#configured !== JSON.stringify(settings)) {
      this.#configured = JSON.stringify(settings)
      const all = this.#paused ? [this.#paused] : [...(this.#launched as Launched).channels]
      await Promise.allSettled(all.map((one) => one.isNode && one.call('configure', settings)))
    }
    if (request === undefined) return { value: await this.#paused?.call('run', { key: operation, lane }) }
    const headers = { ...request.headers, ...(lane === 'guest' && { [LANE_HEADER]: lane }) }
    return { response: await send(this.port, { ...request, headers }, this.#paused && this.#agent) }
  }

  async secrets(): Promise<Secrets> {
    const all = this.#paused ? [this.#paused] : [...(this.#launched as Launched).channels]
    const found = all.map((one) => (one.isNode ? one.call<Secrets>('secrets').catch(() => []) : []))
    return (await Promise.all(found)).flat()
  }

  async stop(): Promise<void> {
    await this.#launched?.stop()
  }

  /** Reads the rows as the process of `owner` sees them, which includes the rows of its open transaction. */
  async #rowsOf(owner: AdapterChannel): Promise<DatabaseState> {
    const reader = new RowReader((await this.#findDatabase(owner)).target)
    const own = [...(this.#launched as Launched).proxy.sessions].filter(({ login }) => login.owner === owner)
    return reader.read(own).finally(() => reader.close())
  }

  /**
   * Returns the database to search, normally the one from the recording. But tests may choose a new database name in
   * each run, so the fallback is the database that the application used last.
   */
  async #findDatabase(owner: object | undefined): Promise<UsedDatabase> {
    const { recorded } = this.#options
    const { proxy } = this.#launched as Launched
    const all = [...proxy.logins.values()]
    const login =
      all.findLast(({ address }) => address.database === recorded?.address.database) ??
      all.findLast((one) => one.owners.has(owner)) ??
      all.at(-1) ??
      recorded
    if (login !== undefined) return { ...login, target: await this.clones.of(login.address) }
    const cause = proxy.failure === undefined ? '' : ` (${errorText(proxy.failure)})`
    throw new Error(`the application has not connected to PostgreSQL through the proxy${cause}`)
  }
}

async function checkRights(database: DatabaseAddress): Promise<void> {
  await withClient(database, (client) => client.query('set session_replication_role = replica')).catch(
    (cause) => {
      if (cause.code !== '42501') throw cause
      const reason =
        'this database user is not allowed to restore rows: ' +
        'use a superuser, or run "grant set on parameter session_replication_role"'
      throw new HoldfastError('HUNT_FAILED', { reason }, { cause })
    },
  )
}
