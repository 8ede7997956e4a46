/**
 * One copy of the application during a search. A copy serves one request at a time, so each statement that
 * reaches its proxy belongs to that request or to background work. The request's statements become steps of the
 * scheduler. Background work waits before its first statement, where it holds no lock, and runs between schedules.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { ENDS_TRANSACTION, type Interception } from '../../race/postgres/enqueue-query.ts'
import { sortUnordered } from '../../race/postgres/unordered-rows.ts'
import { hasSqlState } from '../../race/refusal.ts'
import { currentTask, type Step, type Task } from '../../race/scheduler/task.ts'
import { commitsItself } from '../../sql/accesses.ts'
import { analyze, type StatementKind } from '../../sql/analyze.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { isChatter } from '../../sql/chatter.ts'
import { shapeOf } from '../../sql/format.ts'
import { type Action, digest, TRAIL_MS } from '../model.ts'
import type { ProxyHandler } from '../proxy/proxy.ts'
import type { WireResult } from '../proxy/results.ts'
import type { Group, Note, Session } from '../proxy/session.ts'
import { statementOf, type WireStatement } from '../proxy/statements.ts'
import { WriteLog } from '../record/write-log.ts'
import { Treatment, withoutTestSavepoint } from './treatment.ts'

/** One request in one schedule. */
interface Turn {
  readonly task: Task
  readonly interception: Interception
  readonly treatment: Treatment
  readonly done: Promise<void>
  isAnswered: boolean
  /** When the application last got a reply or sent its response. */
  activeMs: number
}

/** Runs a message of a request that has no scheduler. `statement` is undefined if the message executes nothing. */
export type Relay = (
  session: Session,
  statement: WireStatement | undefined,
  run: () => Promise<WireResult>,
) => Promise<WireResult>

/** The transaction of a session, or its single statement. */
interface Unit {
  /** BEGIN and the like are not steps. They affect no one, and do not show yet whether a poller has sent them. */
  before: string[]
  sender?: Turn | 'alone' | 'background'
  /** True if the client's next Sync commits a write. */
  owesCommit?: boolean
}

type Sent = Pick<WireStatement, 'text'> & Partial<WireStatement> & Pick<Step, 'with' | 'autocommit'>

/** How long a request that has answered may keep a transaction open without using it. */
const LEFT_OPEN_MS = 1_000
/** How long an idle server is watched for pollers. */
export const POLLER_MS = 1_100
/** So many parked pollers may exhaust a pool. */
const PILE = 3
const STUCK_MS = 100
/** The bounds of the silence after which a request counts as waiting for a lock in another server. */
const OUTSIDE_LOCK_MS = { min: 400, max: 5_000 }
/** After an uncaught error, a request that is silent for so long will not answer. */
const SILENT_MS = 500
const BACKLOG_MS = 20
const DRAIN_MS = 5_000
const OPENS: readonly StatementKind[] = ['begin', 'set transaction', 'savepoint', 'commit', 'rollback']

export class Copy implements ProxyHandler {
  /** Set while a search runs. */
  interception: Interception | undefined
  /** `starting` and `login`: everything passes. `learning`: everything is background work. `frozen`: see above. */
  phase: 'starting' | 'learning' | 'frozen' | 'login' = 'starting'
  /** When the last statement arrived. */
  lastMs = 0
  /** The other copy, if both may use an outside server, or share a process. */
  rival: Copy | undefined
  /** For each kind of request, whether it sends statements after its response. Both copies share this. */
  lingers = new Map<string, boolean>()
  /** True if the process of each request ends with its response. */
  isFork = false
  /** The writes of the latest request. */
  writes = new WriteLog()
  /** The keys that requests have claimed or counted in a cache in memory, each with the name of its cache. */
  readonly cacheKeys = new Map<string, string>()
  /** For each kind of request, its longest silence while it ran alone. */
  readonly #silencesMs = new Map<string, number>()
  #turn: Turn | undefined
  #relay: Relay | undefined
  readonly #units = new Map<Session, Unit>()
  /** How often a transaction with this first statement has started without a request. */
  readonly #idleStarts = new Map<string, number>()
  /** The first statements of the requests' transactions. */
  readonly #ownStarts = new Set<string>()
  #kind = ''
  readonly #parked: (() => void)[] = []
  /** The number of messages that are being handled, except for the parked ones. */
  #busy = 0
  /** When the last message was answered. */
  #repliedMs = 0
  readonly #wakers: (() => void)[] = []

  get isServing(): boolean {
    return (this.#turn ?? this.#relay) !== undefined
  }

  get hasPollers(): boolean {
    return this.#idleStarts.size > 0
  }

  async handle(session: Session, group: Group): Promise<void> {
    this.#busy += 1
    try {
      await this.#handle(session, group)
    } finally {
      this.#busy -= 1
      this.#repliedMs = performance.now()
      if (session.getTransactionStatus() === 'I') this.#units.delete(session)
      this.#wake()
    }
  }

  async closing(session: Session): Promise<void> {
    const turn = this.#turn
    if (turn?.treatment.session === session) await turn.treatment.close().then(() => this.#wake())
    if (turn?.treatment.session === session || session.isStandIn) await turn?.done
    // The locks must be free before the next step.
    if (session.getTransactionStatus() !== 'I') await session.query('rollback').catch(() => {})
    this.#units.delete(session)
    this.#wake()
  }

  /** The body of a task. Sends a request, and ends when the application has finished with it. */
  async run<T>(action: Action, send: () => Promise<T>, statusOf: (response: T) => number): Promise<T> {
    const kind = kindOf(action)
    const [task, interception] = [currentTask.getStore() as Task, this.interception as Interception]
    let finish = (): void => {}
    const done = new Promise<void>((resolve) => {
      finish = resolve
    })
    const treatment = new Treatment(task, interception.trial)
    const turn: Turn = { task, interception, treatment, done, isAnswered: false, activeMs: performance.now() }
    const began = new Error('the application sent neither a statement nor a response')
    const exchange = {
      began,
      isInTransit: () => !hasAsked(task) && !this.#waitsOutside(turn),
      changed: () => this.#changed(100),
    }
    this.#turn = turn
    this.writes = new WriteLog()
    this.#kind = kind
    task.exchanges.add(exchange)
    try {
      const response = await this.#withFreePool(send)
      Object.assign(turn, { isAnswered: true, activeMs: performance.now() })
      await this.#endStandIns(turn, statusOf(response) < 400)
      await this.#untilFinished(turn, this.#trailMs(kind))
      // A declined request does not show what a successful one does.
      if (!this.lingers.has(kind) && statusOf(response) === action.status) this.lingers.set(kind, false)
      const { session, ending: text } = treatment
      if (session !== undefined) await this.#step(turn, session, { text }, () => session.query(text))
      return response
    } finally {
      if (treatment.session?.status !== 'I') await treatment.session?.query('rollback').catch(() => {})
      for (const [session, { sender }] of this.#units) if (sender === turn) this.#units.delete(session)
      this.#turn = undefined
      task.exchanges.delete(exchange)
      finish()
      this.#wake()
    }
  }

  /** Sends a request without the scheduler, and ends when the application has finished with it. */
  async runAlone<T extends { status: number }>(
    action: Action,
    send: () => Promise<T>,
    relay: Relay,
  ): Promise<T> {
    const kind = kindOf(action)
    let [isAnswered, activeMs] = [false, 0]
    this.#kind = kind
    this.#relay = async (...given) => {
      if (isAnswered) this.lingers.set(kind, true)
      return relay(...given).finally(() => {
        activeMs = performance.now()
      })
    }
    const open = () =>
      [...this.#units].flatMap(([session, { sender }]) => (sender === 'alone' ? session : []))
    try {
      const response = await this.#withFreePool(send)
      ;[isAnswered, activeMs] = [true, performance.now()]
      for (;;) {
        const quietMs = open().length > 0 ? LEFT_OPEN_MS : this.#trailMs(kind)
        const leftMs = activeMs + quietMs - performance.now()
        if (this.#busy === 0 && leftMs <= 0) break
        await this.#changed(this.#busy > 0 ? 100 : leftMs)
      }
      if (!this.lingers.has(kind) && response.status === action.status) this.lingers.set(kind, false)
      return response
    } finally {
      this.#relay = undefined
      for (const session of open()) await this.closing(session)
    }
  }

  /** Resolves when the application has neither sent a statement nor waited for one for `SILENT_MS`. */
  async untilSilent(): Promise<void> {
    const beganMs = performance.now()
    while (this.#busy > 0 || performance.now() - Math.max(beganMs, this.#repliedMs) < SILENT_MS)
      await delay(50)
  }

  /** Call this after ending the application's transactions from outside. */
  forgetTransactions(): void {
    this.#units.clear()
  }

  /** Lets the background work and the request of an aborted schedule run to their ends. */
  async drain(): Promise<void> {
    // More pollers may wait for the connections of the parked ones, and would take them before the request.
    for (const endMs = performance.now() + POLLER_MS; ; await delay(BACKLOG_MS)) {
      const count = this.#resume()
      if (count < PILE || performance.now() > endMs) break
    }
    const isActive = (): boolean =>
      this.#busy > 0 || this.isServing || [...this.#units.values()].some(({ sender }) => sender !== undefined)
    for (const endMs = performance.now() + DRAIN_MS; isActive() && performance.now() < endMs; )
      await this.#changed(100)
  }

  /**
   * True if the request seems to wait for a lock that its rival holds in another server, such as Redis. The rival
   * then takes a step. That step may release the lock, so the silence is measured again.
   */
  #waitsOutside({ activeMs, isAnswered }: Turn): boolean {
    if (this.rival === undefined || isAnswered) return false
    const other = this.rival.#turn
    const silentMs = performance.now() - Math.max(activeMs, this.rival.lastMs, other?.activeMs ?? 0)
    const usualMs = this.#silencesMs.get(this.#kind) ?? 0
    if (other === undefined) this.#silencesMs.set(this.#kind, Math.max(usualMs, silentMs))
    const { min, max } = OUTSIDE_LOCK_MS
    return other !== undefined && other.task.pending.length > 0 && silentMs > Math.min(max, min + 2 * usualMs)
  }

  /** How long to wait for statements that follow the response. */
  #trailMs(kind: string): number {
    return this.isFork || this.lingers.get(kind) === false ? 0 : TRAIL_MS
  }

  #resume(): number {
    return this.#parked.splice(0).map((resume) => resume()).length
  }

  /** Resumes the pollers if they have piled up and nothing else happens. They may hold the whole pool. */
  async #withFreePool<T>(send: () => Promise<T>): Promise<T> {
    const timer = setInterval(() => {
      const isIdle = this.#busy === 0 && performance.now() - this.lastMs > STUCK_MS
      if (isIdle && this.#parked.length >= PILE) this.#resume()
    }, STUCK_MS)
    return send().finally(() => clearInterval(timer))
  }

  /** In production, the code that a fixture has replaced would end the transaction of the request. */
  async #endStandIns(turn: Turn, hasSucceeded: boolean): Promise<void> {
    const text = hasSucceeded ? 'commit' : 'rollback'
    for (const [session, { sender }] of this.#units)
      if (sender === turn && session.isStandIn && session !== turn.treatment.session)
        await this.#step(turn, session, { text }, () => session.query(text))
  }

  async #untilFinished(turn: Turn, quietMs: number): Promise<void> {
    const { task, treatment } = turn
    while (!task.closed) {
      const [open] =
        [...this.#units].find(([one, { sender }]) => sender === turn && treatment.isOpen(one)) ?? []
      const leftMs = turn.activeMs + (open === undefined ? quietMs : LEFT_OPEN_MS) - performance.now()
      if (hasAsked(task) || this.#busy > 0) await this.#changed(100)
      else if (leftMs > 0) await this.#changed(leftMs)
      else {
        if (open !== undefined) task.leftOpen ??= open.status === 'E' ? 'E' : 'T'
        return
      }
    }
  }

  async #handle(session: Session, group: Group): Promise<void> {
    const unit = this.#units.get(session) ?? { before: [] }
    this.#units.set(session, unit)
    if (group.sql === undefined) return this.#handleWithoutSql(session, group, unit)
    this.lastMs = performance.now()
    const given = statementOf(group)
    const text = this.phase === 'frozen' ? withoutTestSavepoint(session, given.text) : given.text
    const statement = { ...given, text }
    const isNeutral = isChatter(text, this.interception?.catalog() ?? EMPTY_CATALOG)
    const opens = unit.sender === undefined && analyze(text).every(({ kind }) => OPENS.includes(kind))
    if (!isNeutral && !opens) unit.sender ??= await this.#senderOf(shapeOf(text), group.note)
    const turn = typeof unit.sender === 'string' ? undefined : (unit.sender ?? this.#turn)
    const treated = isNeutral ? text : ((await turn?.treatment.apply(session, statement)) ?? text)
    const sql = treated === given.text ? undefined : treated
    if (turn !== undefined && !isNeutral && !opens)
      return this.#schedule(turn, session, unit, { ...statement, text: treated }, group, sql)
    if (!isNeutral && opens) unit.before.push(treated)
    const run = () => group.run({ sql })
    const relay = unit.sender === 'background' || isNeutral ? undefined : this.#relay
    session.reply(await (relay?.(session, statement, run) ?? run()), this.#turn?.treatment.statusOf(session))
  }

  async #handleWithoutSql(session: Session, group: Group, unit: Unit): Promise<void> {
    const commits = group.type === 'S' && unit.owesCommit && typeof unit.sender === 'object'
    const result = await (commits
      ? this.#step(unit.sender as Turn, session, { text: 'commit', autocommit: true }, group.run)
      : ((unit.sender === 'alone' ? this.#relay?.(session, undefined, group.run) : undefined) ?? group.run()))
    session.reply(result, this.#turn?.treatment.statusOf(session))
  }

  /** A request may send late statements. Only one that starts repeatedly without a request is a poller's. */
  async #senderOf(shape: string, { isInRequest }: Note): Promise<Turn | 'alone' | 'background'> {
    if (this.phase === 'starting' || this.phase === 'login') return 'background'
    const starts = this.#idleStarts.get(shape) ?? 0
    const isOwn = this.#ownStarts.has(shape)
    if (this.isServing && (isInRequest || starts < (isOwn ? 5 : 2))) {
      if (starts < 2) this.#ownStarts.add(shape)
      return this.#turn ?? 'alone'
    }
    if (isOwn) this.lingers.set(this.#kind, true)
    this.#idleStarts.set(shape, starts + (this.phase === 'learning' ? 2 : 1))
    if (this.phase === 'learning') return 'background'
    this.#busy -= 1
    this.#wake()
    await new Promise<void>((resolve) =>
      this.#parked.push(() => {
        this.#busy += 1
        resolve()
      }),
    )
    return 'background'
  }

  async #schedule(
    turn: Turn,
    session: Session,
    unit: Unit,
    statement: WireStatement,
    group: Group,
    sql: string | undefined,
  ): Promise<void> {
    const { interception, treatment } = turn
    const before = unit.before.splice(0).join('; ')
    const writes = unit.owesCommit || commitsItself(statement.text, interception.catalog())
    const holdsCommit = session.status === 'I' && writes
    if (turn.isAnswered) this.lingers.set(this.#kind, true)
    const sent = {
      ...statement,
      autocommit: holdsCommit,
      ...(before && { with: { before, after: undefined } }),
    }
    let result = await this.#step(turn, session, sent, async () => {
      const first = await group.run({ sql, holdsCommit })
      if (first.error !== undefined && holdsCommit && group.type === 'Q') await session.query('rollback')
      const ran =
        holdsCommit && hasSqlState(first.error, [ENDS_TRANSACTION]) ? await group.run({ sql }) : first
      sortUnordered(statement.text, ran, interception)
      return ran
    })
    unit.owesCommit = holdsCommit && session.isImplicit && result.error === undefined
    if (!holdsCommit || group.type !== 'Q') return session.reply(result, treatment.statusOf(session))
    if (session.status === 'T') {
      const commit = { text: 'commit', autocommit: true }
      const { error } = await this.#step(turn, session, commit, () => session.query('commit'))
      if (error !== undefined) result = { ...result, error }
    }
    session.reply(result, 'I')
  }

  /** Lets the scheduler decide when `run` is called, and when its result is returned. */
  async #step(turn: Turn, session: Session, sent: Sent, run: () => Promise<WireResult>): Promise<WireResult> {
    const { task, interception } = turn
    const { text, values = [], frames: callStack, autocommit } = sent
    let running: Promise<WireResult> | undefined
    const send = async (step: Step): Promise<WireResult> => {
      if (autocommit) step.autocommit = true
      running = run()
      const result = await running
      this.writes.note(session, text, result, interception.catalog())
      if (result.error !== undefined) throw result.error
      await interception.sessions.answered(task, session, step, interception.catalog(), (own) =>
        session.query(own),
      )
      return result
    }
    if (task.closed) return run()
    const op = { text, values, callStack, client: session, own: true, ...(sent.with && { with: sent.with }) }
    const answer = task.enqueue({ ...op, kind: 'statement', enabled: () => true, send })
    this.#wake()
    try {
      return (await answer) as WireResult
    } catch (error) {
      // The request of an aborted schedule runs to its end, because an error could crash the application.
      if (task.closed) return running ?? run()
      const result = await running?.catch(() => undefined)
      return { messages: [], rows: [], rowCount: null, ...result, error: error as Error }
    } finally {
      turn.activeMs = performance.now()
    }
  }

  #wake(): void {
    for (const wake of this.#wakers.splice(0)) wake()
  }

  /** Resolves when the application has done something, or after `ms`. */
  #changed(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, ms)
      this.#wakers.push(() => resolve(clearTimeout(timer)))
    })
  }
}

function kindOf({ name, status, writes }: Action): string {
  return digest([name, status, writes])
}

function hasAsked({ pending, sent }: Task): boolean {
  return pending.length + sent.length > 0
}
