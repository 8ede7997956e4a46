/**
 * Handles the SQL of one *copy*, a running instance of the application, during a search.
 *
 * A *schedule* is one run of two requests, in which a scheduler decides the order of their statements. Each statement
 * that it orders is a *step*. The other request runs in a second copy, the *rival*.
 *
 * A copy serves one request at a time, so each statement that reaches its proxy belongs to that request or to
 * background work, such as a *poller* that queries on a timer. Background work is *parked*: it waits before its first
 * statement, where it holds no lock, and runs between schedules.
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

/** The state of one request while it runs in one schedule. */
interface Turn {
  readonly task: Task
  readonly interception: Interception
  readonly treatment: Treatment
  readonly done: Promise<void>
  isAnswered: boolean
  /** When the application last got a reply or sent its response. */
  activeMs: number
}

/**
 * Runs a protocol message of a request that is sent without a scheduler, as in a check for crashes. `statement` is
 * undefined if the message executes no SQL.
 */
export type Relay = (
  session: Session,
  statement: WireStatement | undefined,
  run: () => Promise<WireResult>,
) => Promise<WireResult>

/** The current transaction of a session, or its single statement outside a transaction. */
interface Unit {
  /**
   * The statements that have opened the transaction, such as BEGIN. They run at once and are not steps, because they
   * affect no other session, and do not show yet whether a request or a poller has sent them.
   */
  before: string[]
  sender?: Turn | 'alone' | 'background'
  /** True if a write outside a transaction has run, and the client's next Sync message will commit it. */
  owesCommit?: boolean
}

type Sent = Pick<WireStatement, 'text'> & Partial<WireStatement> & Pick<Step, 'with' | 'autocommit'>

/** How long a request that has answered may keep a transaction open without using it. */
const LEFT_OPEN_MS = 1_000
/** How long to watch an idle server, so that each poller with an interval of up to a second sends a statement. */
export const POLLER_MS = 1_100
/** If this many pollers are parked, they may hold all connections of the application's pool. */
const PILE = 3
const STUCK_MS = 100
/**
 * A request that sends nothing for a while is assumed to wait for a lock in another server, such as Redis. These are
 * the bounds of that time. See `#waitsOutside`.
 */
const OUTSIDE_LOCK_MS = { min: 400, max: 5_000 }
/** After an uncaught error, a request that sends no SQL for this long is assumed never to answer. */
const SILENT_MS = 500
const BACKLOG_MS = 20
const DRAIN_MS = 5_000
const OPENS: readonly StatementKind[] = ['begin', 'set transaction', 'savepoint', 'commit', 'rollback']

export class Copy implements ProxyHandler {
  /** The connection to the scheduler. Set while a search runs. */
  interception: Interception | undefined
  /**
   * Says how statements are treated:
   * - `starting` and `login`: all statements run at once.
   * - `learning`: no request is running, so each statement is remembered as background work, and runs at once.
   * - `frozen`: the search is running. A request's statements become steps, and background work is parked.
   */
  phase: 'starting' | 'learning' | 'frozen' | 'login' = 'starting'
  /** When the last statement arrived. */
  lastMs = 0
  /** The other copy. Set only if a request can wait for it outside PostgreSQL: in another server, or in one process. */
  rival: Copy | undefined
  /** For each kind of request, whether it sends statements after its response. Both copies share this. */
  lingers = new Map<string, boolean>()
  /** True if each request runs in a forked process that ends with the response, so that no statement can follow. */
  isFork = false
  /** The writes of the latest request. */
  writes = new WriteLog()
  /**
   * The keys that requests have added or incremented in an in-memory cache, perhaps as a lock. Maps each key to the
   * name of its cache.
   */
  readonly cacheKeys = new Map<string, string>()
  /** For each kind of request, the longest time without a statement while the rival had no request running. */
  readonly #silencesMs = new Map<string, number>()
  #turn: Turn | undefined
  #relay: Relay | undefined
  readonly #units = new Map<Session, Unit>()
  /**
   * For the first statement of a transaction, how often it has arrived without a request. A high count marks a poller.
   */
  readonly #idleStarts = new Map<string, number>()
  /** The statements with which requests have begun their transactions. */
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
    // Roll back before the session closes, so that its locks are free before the scheduler runs the next step.
    if (session.getTransactionStatus() !== 'I') await session.query('rollback').catch(() => {})
    this.#units.delete(session)
    this.#wake()
  }

  /**
   * Sends a request as one task of the scheduler. Resolves when the application has finished with the request, which
   * includes any statements that follow the response.
   */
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
      // No statement has followed the response, so later runs need not wait for one. Conclude that only if the status
      // is the recorded one, because a declined request may skip the work that a successful one does.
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

  /** Call this after the hunt has itself committed or closed the application's open transactions. */
  forgetTransactions(): void {
    this.#units.clear()
  }

  /** Lets the parked background work, and any request of an aborted schedule, run to their ends. */
  async drain(): Promise<void> {
    // Resume in rounds. More pollers may be queued for the connections of the parked ones, and would otherwise take
    // those connections before the next request gets one.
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
   * True if the request seems to wait for a lock that its rival holds in another server, such as Redis. The scheduler
   * then lets the rival take a step. That step may release the lock, so the silence is measured again from then on.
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

  /**
   * Calls `send`. Parked pollers may hold all connections of the pool, so that the request cannot get one. They are
   * therefore resumed if `PILE` of them are parked and no statement has arrived for `STUCK_MS`.
   */
  async #withFreePool<T>(send: () => Promise<T>): Promise<T> {
    const timer = setInterval(() => {
      const isIdle = this.#busy === 0 && performance.now() - this.lastMs > STUCK_MS
      if (isIdle && this.#parked.length >= PILE) this.#resume()
    }, STUCK_MS)
    return send().finally(() => clearInterval(timer))
  }

  /**
   * A test's fixture may replace the code that commits after a request, so that the request's transaction stays open.
   * Ends each such transaction as production would: with a commit after a success, and otherwise with a rollback.
   */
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

  /**
   * Decides whether a request or background work has begun a transaction, and parks background work. Timing alone
   * cannot tell, because a request may send statements after its response. So a statement counts as a poller's only
   * once it has repeatedly arrived without a request.
   */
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
      // If the schedule was aborted, let the request run to its end, because an error could crash the application.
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
