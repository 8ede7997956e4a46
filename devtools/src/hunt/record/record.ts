/**
 * Records one ordinary run of the user's command. A *call* is an HTTP request, a job or an operation. Calls run one at
 * a time across all processes, so that the rows before each call can be saved.
 *
 * Calls are reported by an *adapter*, the code that the hunt loads into each process. With --serve, they can also
 * arrive at a port that forwards them to the server (see `protocols/front.ts`). A *poller* is background work that
 * sends SQL on a timer. Its statements must not be attributed to a call.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { errorText, HoldfastError } from 'holdfast/internal'
import { freePort } from '../../ports.ts'
import type { Frame } from '../../race/scheduler/task.ts'
import { mayWrite } from '../../sql/accesses.ts'
import { analyze } from '../../sql/analyze.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { isChatter } from '../../sql/chatter.ts'
import { shapeOf } from '../../sql/format.ts'
import { loadSqlParser } from '../../sql/parser.ts'
import type { DatabaseState } from '../database-state.ts'
import {
  type CallEnd,
  type CallStart,
  type DatabaseAddress,
  databaseName,
  type HttpRequest,
  KEY_LENGTH_MAX,
  type RecordedCall,
  TRAIL_MS,
} from '../model.ts'
import { openFront } from '../protocols/front.ts'
import { requestNameOf } from '../protocols/requests.ts'
import { type Response, send } from '../protocols/send.ts'
import type { Group, Session } from '../proxy/session.ts'
import { statementOf } from '../proxy/statements.ts'
import { writtenTables } from './calls.ts'
import type { AdapterChannel } from './channel.ts'
import { issuedBy } from './credentials.ts'
import { labelOf } from './label.ts'
import {
  consentError,
  type Launched,
  launch,
  orUndefinedAfter,
  type Project,
  untilListening,
} from './launch.ts'
import { RowReader } from './recorded-rows.ts'
import { WriteLog } from './write-log.ts'

export interface HuntRecording {
  readonly calls: readonly RecordedCall[]
  /** The exit code of the command. Undefined if the user stopped the command. */
  readonly exitCode: number | null | undefined
  readonly durationMs: number
  /** The drivers for databases other than PostgreSQL that calls may have used. Their SQL is not recorded. */
  readonly otherDrivers: readonly string[]
  /** The fixed ports on which Node processes have listened. */
  readonly ports: readonly number[]
  readonly hasConnected: boolean
  /** The tables that were written outside any known call. */
  readonly outsideWrites: readonly string[]
}

/**
 * A transaction of the application. `shape` is its first query without the values, and serves to recognize background
 * work: if a transaction with that shape also runs between calls, this one probably does not belong to a call either.
 */
interface Transaction {
  shape?: string
  /** The call during which the transaction began. */
  readonly call: Open | undefined
}

interface Open {
  readonly begun: CallStart
  /** The adapter that has reported the call, or `server` if the call was forwarded to the server of --serve. */
  readonly source: AdapterChannel | 'server'
  readonly atMs: number
  readonly states: Map<string, DatabaseState>
  readonly sent: {
    statement: RecordedCall['statements'][number]
    session: Session
    transaction: Transaction
    isCertain: boolean
  }[]
  readonly obstacles: Set<string>
  /** The outside services that the call has used, and that --allow does not permit. */
  readonly blocked: Set<string>
  readonly writes: WriteLog
  /**
   * The call stack of the next statement. The Python and Ruby adapters report it just before they send the statement.
   */
  frames?: readonly Frame[] | undefined
  ended?: CallEnd
  problem?: string
  release?: (value: unknown) => void
}

/**
 * Requests are recorded one at a time. After this time the next request starts anyway, because a long poll
 * could otherwise block the recording forever.
 */
const TURN_MS = { adapter: 1_000, server: 5_000 }
const SHUTDOWN_MS = 5_000
const START_MS = 120_000
/** After the last request to a server, the recording goes on for this long, to see which statements pollers send. */
const IDLE_MS = 1_100
/** Limits the statements per recorded call, because a request may start a poller that sends SQL forever. */
const MAX_STATEMENTS = 5_000
export const TOO_LONG = `sends more than ${MAX_STATEMENTS} statements`
/** The maximum number of databases to read before each call. A test suite may create a database per test. */
const MAX_DATABASES = 3

export async function recordRun(project: Project, signal: AbortSignal): Promise<HuntRecording> {
  await loadSqlParser()
  const beganMs = performance.now()
  const recorder = new Recorder(project)
  let exitCode: HuntRecording['exitCode']
  try {
    exitCode = await orUndefinedAfter(Number.POSITIVE_INFINITY, (await recorder.start(signal)).ended, signal)
    await recorder.finish()
  } finally {
    await recorder.stop()
  }
  if (project.clones?.failure !== undefined) throw project.clones.failure
  return { ...recorder.result(), exitCode, durationMs: performance.now() - beganMs }
}

class Recorder {
  readonly #project: Project
  readonly #all: Open[] = []
  readonly #active = new Set<Open>()
  readonly #launched: { tests?: Launched; server?: Launched } = {}
  readonly #readers = new Map<string, RowReader>()
  readonly #transactions = new WeakMap<Session, Transaction>()
  readonly #background = new Set<Transaction>()
  readonly #otherDrivers = new Set<string>()
  readonly #outsideWrites = new Set<string>()
  readonly #ports = new Set<number>()
  #turn: Promise<unknown> = Promise.resolve()
  #closeFront = (): void => {}
  #fail = (_: Error): void => {}

  constructor(project: Project) {
    this.#project = project
  }

  async start(signal: AbortSignal): Promise<Pick<Launched, 'ended'>> {
    const { serve, command, progress } = this.#project
    const failed = new Promise<never>((_, reject) => {
      this.#fail = reject
    })
    const port = serve === undefined ? undefined : await this.#startServer(signal)
    const env = port === undefined ? {} : { APP_URL: `http://127.0.0.1:${port}`, APP_PORT: String(port) }
    if (command.length === 0) progress(`recording at ${env.APP_URL}; use the application, then press Ctrl-C`)
    else progress('recording; if this is a server, use it and then press Ctrl-C')
    const { ended } =
      command.length === 0 ? (this.#launched.server as Launched) : await this.#launch('tests', env)
    return { ended: Promise.race([ended, failed]) }
  }

  async finish(): Promise<void> {
    if (this.#all.some(({ source }) => source === 'server')) await delay(IDLE_MS)
  }

  async stop(): Promise<void> {
    this.#closeFront()
    await Promise.all([this.#launched.tests?.stop(SHUTDOWN_MS), this.#launched.server?.stop()])
    await Promise.all([...this.#readers.values()].map((reader) => reader.close()))
  }

  result(): Omit<HuntRecording, 'exitCode' | 'durationMs'> {
    const background = new Set([...this.#background].flatMap(({ shape }) => shape ?? []))
    const { allow } = this.#project
    const calls = this.#all.flatMap((call, id) => callOf(call, id, background))
    const isUnguarded = ({ source, sent }: Open): boolean =>
      source === 'server' && sent.some(({ session }) => session.login.owner === undefined)
    if (!allow.includes('any') && this.#all.some(isUnguarded)) throw consentError()
    const hasConnected = Object.values(this.#launched).some(({ proxy }) => proxy.logins.size > 0)
    const unanswered = this.#all.flatMap(({ ended, sent }) => (ended ? [] : sent.map((one) => one.statement)))
    for (const table of writtenTables(unanswered, EMPTY_CATALOG)) this.#outsideWrites.add(table)
    return {
      calls,
      otherDrivers: [...this.#otherDrivers],
      ports: [...this.#ports],
      hasConnected,
      outsideWrites: [...this.#outsideWrites].sort(),
    }
  }

  async #startServer(signal: AbortSignal): Promise<number> {
    const { allow, progress: warn, clones } = this.#project
    const port = await freePort()
    const server = await this.#launch('server', { PORT: String(port) })
    if (!(await orUndefinedAfter(START_MS, untilListening(port, server), signal)))
      throw (
        clones?.failure ??
        failure(`the server did not listen on $PORT; its output ends with: ${server.output()}`)
      )
    if (server.channels.size === 0 && !allow.includes('any')) throw consentError()
    const front = await openFront({ port, warn, record: (request) => this.#forward(server, port, request) })
    this.#closeFront = front.close
    return front.port
  }

  async #forward(server: Launched, port: number, request: HttpRequest): Promise<Response> {
    const id = await this.#begin('server', { script: '', isTest: false })
    let ended: CallEnd | undefined
    try {
      const response = await send(port, request)
      const { status, headers, body } = response
      if (
        server.proxy.logins.size === 0 &&
        server.channels.size === 0 &&
        status < 400 &&
        request.method !== 'GET'
      )
        this.#fail(
          failure(
            `${requestNameOf(request, undefined)} bypassed the proxy: the server must take its database from DATABASE_URL, ` +
              'or from PGHOST and PGPORT. Name that database with --store',
          ),
        )
      await delay(TRAIL_MS) // Statements that follow the response belong to the request.
      ended = { name: requestNameOf(request, undefined), request, status, issued: issuedBy(headers, body) }
      if (this.#project.command.length === 0) this.#project.progress(`recorded ${ended.name} (${status})`)
      if (status >= 500)
        this.#project.progress(`${ended.name} failed; the server's output ends with: ${server.output()}`)
      return response
    } finally {
      this.#end(id, ended)
    }
  }

  async #launch(role: 'tests' | 'server', env: Record<string, string | undefined>): Promise<Launched> {
    const callOf = (owner: object | undefined): Open | undefined =>
      [...this.#active].findLast(({ source }) =>
        source === 'server' ? role === 'server' : role === 'tests' && source === (owner ?? source),
      )
    this.#launched[role] = await launch(this.#project, {
      role,
      env,
      clones: this.#project.clones,
      handler: {
        connects: async (target, { owner }) => this.#read(callOf(owner), target),
        handle: async (session, group) => {
          const call = callOf(session.login.owner)
          this.#note(call, session, group)
          const result = await group.run()
          const catalog = call?.states.get(databaseName(session.target))?.catalog ?? EMPTY_CATALOG
          call?.writes.note(session, statementOf(group).text, result, catalog)
          session.reply(result)
          if (session.getTransactionStatus() === 'I') this.#transactions.delete(session)
        },
      },
      handlersOf: (channel) => ({
        begin: (begun: CallStart) => this.#begin(channel(), begun),
        end: ({ id, answer, ...ended }: AdapterEnd) =>
          this.#end(id, {
            ...ended,
            name: ended.name ?? requestNameOf(ended.request as HttpRequest, ended.route),
            issued: answer && issuedBy(answer.headers, answer.body),
          }),
        frames: (frames: readonly Frame[]) => void Object.assign(callOf(channel()) ?? {}, { frames }),
        obstacle: (text: string) => void callOf(channel())?.obstacles.add(text),
        outside: (target: string) => void callOf(channel())?.blocked.add(target),
        otherDriver: (name: string) => void this.#otherDrivers.add(name),
        listens: (port: number) => void this.#ports.add(port),
      }),
    })
    return this.#launched[role]
  }

  async #begin(source: Open['source'], begun: CallStart): Promise<number> {
    const call: Open = {
      begun,
      source,
      atMs: Date.now(),
      states: new Map(),
      sent: [],
      obstacles: new Set(),
      blocked: new Set(),
      writes: new WriteLog(),
    }
    const id = this.#all.push(call) - 1
    const released = new Promise((resolve) => {
      call.release = resolve
    })
    const ready = this.#turn.then(async () => {
      const logins = this.#launched[source === 'server' ? source : 'tests']?.proxy.logins.values() ?? []
      const own = [...logins].filter(
        ({ owners }) => source === 'server' || owners.has(source) || owners.has(undefined),
      )
      for (const { target } of own.slice(-MAX_DATABASES)) await this.#read(call, target)
      this.#active.add(call)
    })
    this.#turn = ready.then(() =>
      orUndefinedAfter(TURN_MS[source === 'server' ? source : 'adapter'], released),
    )
    await ready
    return id
  }

  #end(id: number, ended: CallEnd | undefined): void {
    const call = this.#all[id] as Open
    if (ended !== undefined) call.ended = ended
    this.#active.delete(call)
    call.release?.(undefined)
  }

  async #read(call: Open | undefined, target: DatabaseAddress): Promise<void> {
    const name = databaseName(target)
    if (call === undefined || call.states.has(name)) return
    const reader = this.#readers.get(name) ?? new RowReader(target)
    this.#readers.set(name, reader)
    const sessions = [...(this.#launched.tests?.proxy.sessions ?? [])]
    try {
      const state = await reader.read(sessions.filter(({ login }) => login.owner === call.source))
      // If a call opens several connections at once, each starts a read. Keep the first result, because a later one may
      // include the call's own writes.
      if (!call.states.has(name)) call.states.set(name, state)
    } catch (error) {
      call.problem = errorText(error)
    }
  }

  #note(active: Open | undefined, session: Session, group: Group): void {
    if (group.sql === undefined) return
    const { text, values, frames } = statementOf(group)
    // While recording, the Python adapter marks background work by appending a call stack to its SQL. A statement with
    // that mark belongs to no call.
    const isMarked = frames !== undefined && group.note.frames === undefined
    const call = isMarked ? undefined : (active ?? this.#all[group.note.call ?? -1])
    const transaction = this.#transactions.get(session) ?? { call }
    this.#transactions.set(session, transaction)
    if (this.#all.length > 0 && analyze(text)[0]?.kind === 'query' && !isChatter(text, EMPTY_CATALOG))
      transaction.shape ??= shapeOf(text)
    if (call === undefined)
      for (const table of writtenTables([{ task: '', text, values: [] }], EMPTY_CATALOG))
        this.#outsideWrites.add(table)
    if (call === undefined) return void (this.#all.length > 0 && this.#background.add(transaction))
    // A query that also runs between calls is normally treated as background work. Skip that guess if the sender is
    // known. In Node, the adapter names the call. A Python or Ruby test is blocked during its call, so it cannot be the
    // sender.
    const isCertain = group.note.call !== undefined || (call.source !== 'server' && !call.source.isNode)
    const statement = {
      task: '',
      text,
      values: values.map(keyValue),
      frames: group.note.frames ?? call.frames,
    }
    if (!isChatter(text, EMPTY_CATALOG)) call.frames = undefined
    if (call.sent.length < MAX_STATEMENTS) call.sent.push({ statement, session, transaction, isCertain })
    else if (active !== undefined) call.obstacles.add(TOO_LONG)
  }
}

/** An adapter's report at the end of a request or an operation. */
export interface AdapterEnd extends Pick<CallEnd, 'request' | 'route' | 'status'> {
  readonly id: number
  readonly name?: string
  readonly answer?: { readonly headers: Readonly<Record<string, unknown>>; readonly body: string }
}

function callOf(call: Open, id: number, background: ReadonlySet<string>): RecordedCall[] {
  const { begun, ended, atMs, states, problem, obstacles, blocked } = call
  if (ended === undefined) return []
  const catalog = [...states.values()].at(-1)?.catalog ?? EMPTY_CATALOG
  const sent = call.sent.filter(
    ({ statement, transaction: { shape = '' }, isCertain }) =>
      (isCertain || !background.has(shape)) && !isChatter(statement.text, catalog),
  )
  const [name, second] = new Set(sent.map(({ session }) => databaseName(session.target)))
  const state = name === undefined ? [...states.values()].at(-1) : states.get(name)
  for (const target of blocked)
    obstacles.add(`calls ${target}, and calls to outside services are not repeated without --allow`)
  if (second !== undefined) obstacles.add('uses more than one database')
  if (state === undefined)
    obstacles.add(`has no recorded rows (${problem ?? 'its database was not known yet'})`)
  // Count the call's commits: one per transaction that writes. If the test has wrapped the call in a transaction, the
  // commits that production would make are not visible, so assume one per write.
  const commits = new Set(
    sent.flatMap((one) =>
      mayWrite(one.statement.text, catalog) ? (one.transaction.call === call ? one.transaction : one) : [],
    ),
  ).size
  const statements = sent.map((one) => one.statement)
  const session = sent[0]?.session
  const database = session && { address: session.login.address, target: session.target }
  return [
    {
      ...begun,
      ...ended,
      id,
      atMs,
      name: ended.request === undefined ? ended.name : labelOf({ ...ended, statements }),
      statements,
      commits,
      kept: call.writes.kept,
      obstacles,
      blocked: [...blocked],
      database,
      state,
    },
  ]
}

/**
 * Returns a parameter as text if it may identify a row, and otherwise undefined. An unknown value is assumed to match
 * any row, which can cause a needless search but hides no race.
 */
function keyValue(value: unknown): string | undefined {
  return typeof value === 'object' || String(value).length > KEY_LENGTH_MAX ? undefined : String(value)
}

function failure(reason: string): Error {
  return new HoldfastError('HUNT_FAILED', { reason })
}
