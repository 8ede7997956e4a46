/**
 * Handles the SQL of one *copy*, a running instance of the application, during a search.
 *
 * A search sends two requests, each to its own copy, and a scheduler decides the order of their statements. One such
 * run is a *schedule*, and each statement in it is a *step*.
 *
 * A copy serves one request at a time, so each transaction that reaches its proxy has one of three senders:
 * - A scheduled request (`run`). Each of its statements waits until the scheduler chooses it.
 * - A request that runs alone (`runAlone`), as in a crash check. Its statements go through the caller's `Relay`.
 * - Background work. It is paused until the schedule has ended. See `pollers.ts`.
 *
 * A request does not end with its response, because the application may send more statements afterwards.
 * `request-timing.ts` decides how long to wait for them.
 */

import { ENDS_TRANSACTION, type Interception } from '../../race/postgres/enqueue-query.ts'
import { sortUnordered } from '../../race/postgres/unordered-rows.ts'
import { hasSqlState } from '../../race/refusal.ts'
import { currentTask, type Step, type Task } from '../../race/scheduler/task.ts'
import { commitsItself } from '../../sql/accesses.ts'
import { analyze, type StatementKind } from '../../sql/analyze.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { isChatter } from '../../sql/chatter.ts'
import { shapeOf } from '../../sql/format.ts'
import type { Action } from '../model.ts'
import type { ProxyHandler } from '../proxy/proxy.ts'
import type { WireResult } from '../proxy/results.ts'
import type { Group, Note, Session } from '../proxy/session.ts'
import { statementOf, type WireStatement } from '../proxy/statements.ts'
import { WriteLog } from '../record/write-log.ts'
import { Activity } from './activity.ts'
import { Pollers } from './pollers.ts'
import { RequestTiming } from './request-timing.ts'
import { RequestTrial, withoutTestSavepoint } from './request-trial.ts'

/** The state of one request while it runs in one schedule. */
interface ScheduledRequest {
  readonly task: Task
  readonly interception: Interception
  /** Applies the remedy that is being tried, if there is one. */
  readonly trial: RequestTrial
  readonly done: Promise<void>
  isAnswered: boolean
  /** When the application last got a reply or sent its response. */
  activeMs: number
}

/**
 * Runs a protocol message of a request that is sent without a scheduler, as in a crash check. `statement` is undefined
 * if the message executes no SQL.
 */
export type Relay = (
  session: Session,
  statement: WireStatement | undefined,
  run: () => Promise<WireResult>,
) => Promise<WireResult>

/** The current transaction of a session, or its single statement outside a transaction. */
interface Transaction {
  /**
   * The statements that opened the transaction, such as BEGIN. They bypass the scheduler, because they affect no other
   * session, and it is not yet known whether a request or background work sent them.
   */
  before: string[]
  sender?: ScheduledRequest | 'alone' | 'background'
  /** True if a write outside a transaction has run, and the client's next Sync message will commit it. */
  commitsAtSync?: boolean
}

type Sent = Pick<WireStatement, 'text'> & Partial<WireStatement> & Pick<Step, 'with' | 'autocommit'>

/** How long to wait for a request that has sent its response, but has left a transaction open and idle. */
const IDLE_TRANSACTION_TIMEOUT_MS = 1_000
const DRAIN_TIMEOUT_MS = 5_000
const TRANSACTION_CONTROL: readonly StatementKind[] = [
  'begin',
  'set transaction',
  'savepoint',
  'commit',
  'rollback',
]

export class Copy implements ProxyHandler {
  /** The connection to the scheduler. Set while a search runs. */
  interception: Interception | undefined
  /**
   * Says how statements are handled:
   * - `starting` and `login`: all statements run at once.
   * - `learning`: no request is running, so each statement is remembered as background work, and runs at once.
   * - `searching`: the search is running. A request's statements become steps, and background work is paused.
   */
  phase: 'starting' | 'learning' | 'searching' | 'login' = 'starting'
  /**
   * The handler for the other request of the pair. Set only if the requests can block each other outside PostgreSQL,
   * either through a service such as Redis or because they run in the same process.
   */
  otherCopy: Copy | undefined
  /** The writes of the latest request. */
  writes = new WriteLog()
  /**
   * The keys that requests have added or incremented in an in-memory cache, perhaps as a lock. Maps each key to the
   * name of its cache.
   */
  readonly cacheKeys = new Map<string, string>()
  readonly activity = new Activity()
  readonly pollers = new Pollers(this.activity)
  readonly timing = new RequestTiming()
  #request: ScheduledRequest | undefined
  #relay: Relay | undefined
  readonly #transactions = new Map<Session, Transaction>()

  get isServing(): boolean {
    return (this.#request ?? this.#relay) !== undefined
  }

  async handle(session: Session, group: Group): Promise<void> {
    this.activity.beginMessage()
    try {
      await this.#handle(session, group)
    } finally {
      if (session.getTransactionStatus() === 'I') this.#transactions.delete(session)
      this.activity.endMessage()
    }
  }

  async closing(session: Session): Promise<void> {
    const request = this.#request
    if (request?.trial.session === session) await request.trial.close().then(() => this.activity.notify())
    if (request?.trial.session === session || session.hasProxyTransaction) await request?.done
    // Roll back before the session closes, so that its locks are free before the scheduler runs the next step.
    if (session.getTransactionStatus() !== 'I') await session.query('rollback').catch(() => {})
    this.#transactions.delete(session)
    this.activity.notify()
  }

  /**
   * Sends a request as one task of the scheduler. Resolves when the application has finished with the request, which
   * includes any statements that follow the response.
   */
  async run<T>(action: Action, send: () => Promise<T>, statusOf: (response: T) => number): Promise<T> {
    const task = currentTask.getStore() as Task
    const interception = this.interception as Interception
    let finish = (): void => {}
    const done = new Promise<void>((resolve) => {
      finish = resolve
    })
    const trial = new RequestTrial(task, interception.trial)
    const request: ScheduledRequest = {
      task,
      interception,
      trial,
      done,
      isAnswered: false,
      activeMs: performance.now(),
    }
    const began = new Error('the application sent neither a statement nor a response')
    const exchange = {
      began,
      isInTransit: () => !hasStatementInProgress(task) && !this.#waitsForOutsideLock(request),
      changed: () => this.activity.changed(),
    }
    this.#request = request
    this.writes = new WriteLog()
    this.timing.begin(action)
    task.exchanges.add(exchange)
    try {
      const response = await this.pollers.withFreePool(send)
      Object.assign(request, { isAnswered: true, activeMs: performance.now() })
      await this.#endProxyTransactions(request, statusOf(response) < 400)
      await this.#untilFinished(request, this.timing.lateStatementTimeoutMs(action))
      this.timing.end(action, statusOf(response))
      const { session, ending: text } = trial
      if (session !== undefined) await this.#step(request, session, { text }, () => session.query(text))
      return response
    } finally {
      if (trial.session?.status !== 'I') await trial.session?.query('rollback').catch(() => {})
      for (const [session, { sender }] of this.#transactions)
        if (sender === request) this.#transactions.delete(session)
      this.#request = undefined
      task.exchanges.delete(exchange)
      finish()
      this.activity.notify()
    }
  }

  /** Sends a request without the scheduler, and ends when the application has finished with it. */
  async runAlone<T extends { status: number }>(
    action: Action,
    send: () => Promise<T>,
    relay: Relay,
  ): Promise<T> {
    let isAnswered = false
    let activeMs = 0
    this.timing.begin(action)
    this.#relay = async (...given) => {
      if (isAnswered) this.timing.noteLateStatement()
      return relay(...given).finally(() => {
        activeMs = performance.now()
      })
    }
    const open = () =>
      [...this.#transactions].flatMap(([session, { sender }]) => (sender === 'alone' ? session : []))
    try {
      const response = await this.pollers.withFreePool(send)
      isAnswered = true
      activeMs = performance.now()
      for (;;) {
        const quietMs =
          open().length > 0 ? IDLE_TRANSACTION_TIMEOUT_MS : this.timing.lateStatementTimeoutMs(action)
        const leftMs = activeMs + quietMs - performance.now()
        if (!this.activity.isBusy && leftMs <= 0) break
        await this.activity.changed(this.activity.isBusy ? undefined : leftMs)
      }
      this.timing.end(action, response.status)
      return response
    } finally {
      this.#relay = undefined
      for (const session of open()) await this.closing(session)
    }
  }

  /** Call this after the hunt has itself committed or closed the application's open transactions. */
  forgetTransactions(): void {
    this.#transactions.clear()
  }

  /** Waits for paused background work to resume and finish, along with any request from an aborted schedule. */
  async drain(): Promise<void> {
    await this.pollers.resumeAll()
    const isActive = (): boolean =>
      this.activity.isBusy ||
      this.isServing ||
      [...this.#transactions.values()].some(({ sender }) => sender !== undefined)
    for (const endMs = performance.now() + DRAIN_TIMEOUT_MS; isActive() && performance.now() < endMs;)
      await this.activity.changed()
  }

  /**
   * True if the request has been idle for so long that it is probably waiting for a lock that the other request holds
   * outside PostgreSQL, for example in Redis. The scheduler then runs the other request's next statement. That may
   * release the lock, so the idle time is measured from zero again.
   */
  #waitsForOutsideLock({ activeMs, isAnswered }: ScheduledRequest): boolean {
    if (this.otherCopy === undefined || isAnswered) return false
    const other = this.otherCopy.#request
    const silentMs =
      performance.now() - Math.max(activeMs, this.otherCopy.activity.lastStatementMs, other?.activeMs ?? 0)
    if (other === undefined) this.timing.noteUsualSilence(silentMs)
    return other !== undefined && other.task.pending.length > 0 && silentMs > this.timing.maxSilenceMs
  }

  /**
   * A test's fixture may replace the code that commits after a request, so that the request's transaction stays open.
   * Ends each such transaction as production would: with a commit after a success, and otherwise with a rollback.
   */
  async #endProxyTransactions(request: ScheduledRequest, hasSucceeded: boolean): Promise<void> {
    const text = hasSucceeded ? 'commit' : 'rollback'
    for (const [session, { sender }] of this.#transactions)
      if (sender === request && session.hasProxyTransaction && session !== request.trial.session)
        await this.#step(request, session, { text }, () => session.query(text))
  }

  /** Waits until the request has sent nothing for `quietMs`, or for longer if it has left a transaction open. */
  async #untilFinished(request: ScheduledRequest, quietMs: number): Promise<void> {
    const { task, trial } = request
    while (!task.closed) {
      const [open] =
        [...this.#transactions].find(([one, { sender }]) => sender === request && trial.isOpen(one)) ?? []
      const leftMs =
        request.activeMs + (open === undefined ? quietMs : IDLE_TRANSACTION_TIMEOUT_MS) - performance.now()
      if (hasStatementInProgress(task) || this.activity.isBusy) await this.activity.changed()
      else if (leftMs > 0) await this.activity.changed(leftMs)
      else {
        if (open !== undefined) task.leftOpen ??= open.status === 'E' ? 'E' : 'T'
        return
      }
    }
  }

  async #handle(session: Session, group: Group): Promise<void> {
    const transaction = this.#transactions.get(session) ?? { before: [] }
    this.#transactions.set(session, transaction)
    if (group.sql === undefined) return this.#handleWithoutSql(session, group, transaction)
    this.activity.lastStatementMs = performance.now()
    const given = statementOf(group)
    const text = this.phase === 'searching' ? withoutTestSavepoint(session, given.text) : given.text
    const statement = { ...given, text }
    const isNeutral = isChatter(text, this.interception?.catalog() ?? EMPTY_CATALOG)
    const opens =
      transaction.sender === undefined &&
      analyze(text).every(({ kind }) => TRANSACTION_CONTROL.includes(kind))
    if (!isNeutral && !opens) transaction.sender ??= await this.#senderOf(shapeOf(text), group.note)
    const request = typeof transaction.sender === 'string' ? undefined : (transaction.sender ?? this.#request)
    const rewritten = isNeutral ? text : ((await request?.trial.apply(session, statement)) ?? text)
    const sql = rewritten === given.text ? undefined : rewritten
    if (request !== undefined && !isNeutral && !opens)
      return this.#schedule(request, session, transaction, { ...statement, text: rewritten }, group, sql)
    if (!isNeutral && opens) transaction.before.push(rewritten)
    const run = () => group.run({ sql })
    const relay = transaction.sender === 'background' || isNeutral ? undefined : this.#relay
    session.reply(await (relay?.(session, statement, run) ?? run()), this.#request?.trial.statusOf(session))
  }

  async #handleWithoutSql(session: Session, group: Group, transaction: Transaction): Promise<void> {
    const commits = group.type === 'S' && transaction.commitsAtSync && typeof transaction.sender === 'object'
    const result = await (commits
      ? this.#step(
          transaction.sender as ScheduledRequest,
          session,
          { text: 'commit', autocommit: true },
          group.run,
        )
      : ((transaction.sender === 'alone' ? this.#relay?.(session, undefined, group.run) : undefined) ??
        group.run()))
    session.reply(result, this.#request?.trial.statusOf(session))
  }

  /** Decides whether a request or background work has begun a transaction, and pauses background work. */
  async #senderOf(shape: string, { isInRequest }: Note): Promise<ScheduledRequest | 'alone' | 'background'> {
    if (this.phase === 'starting' || this.phase === 'login') return 'background'
    if (this.isServing && (isInRequest || !this.pollers.isSentByPoller(shape))) {
      this.pollers.noteRequest(shape)
      return this.#request ?? 'alone'
    }
    if (this.pollers.isSentByRequest(shape)) this.timing.noteLateStatement()
    if (this.phase === 'learning') this.pollers.notePoller(shape)
    else await this.pollers.pause(shape)
    return 'background'
  }

  /**
   * Runs a statement under the scheduler's control. For a write outside a transaction, the commit is scheduled as a
   * separate step, so that the other request can run in between. A simple query (`Q`) is committed by this method, and
   * an extended query by the client's Sync message.
   */
  async #schedule(
    request: ScheduledRequest,
    session: Session,
    transaction: Transaction,
    statement: WireStatement,
    group: Group,
    sql: string | undefined,
  ): Promise<void> {
    const { interception, trial } = request
    const before = transaction.before.splice(0).join('; ')
    const writes = transaction.commitsAtSync || commitsItself(statement.text, interception.catalog())
    const holdsCommit = session.status === 'I' && writes
    if (request.isAnswered) this.timing.noteLateStatement()
    const sent = {
      ...statement,
      autocommit: holdsCommit,
      ...(before && { with: { before, after: undefined } }),
    }
    let result = await this.#step(request, session, sent, async () => {
      const first = await group.run({ sql, holdsCommit })
      if (first.error !== undefined && holdsCommit && group.type === 'Q') await session.query('rollback')
      const ran =
        holdsCommit && hasSqlState(first.error, [ENDS_TRANSACTION]) ? await group.run({ sql }) : first
      sortUnordered(statement.text, ran, interception)
      return ran
    })
    transaction.commitsAtSync = holdsCommit && session.isImplicit && result.error === undefined
    if (!holdsCommit || group.type !== 'Q') return session.reply(result, trial.statusOf(session))
    if (session.status === 'T') {
      const commit = { text: 'commit', autocommit: true }
      const { error } = await this.#step(request, session, commit, () => session.query('commit'))
      if (error !== undefined) result = { ...result, error }
    }
    session.reply(result, 'I')
  }

  /** Lets the scheduler decide when `run` is called, and when its result is returned. */
  async #step(
    request: ScheduledRequest,
    session: Session,
    sent: Sent,
    run: () => Promise<WireResult>,
  ): Promise<WireResult> {
    const { task, interception } = request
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
    this.activity.notify()
    try {
      return (await answer) as WireResult
    } catch (error) {
      // If the schedule was aborted, let the request run to its end, because an error could crash the application.
      if (task.closed) return running ?? run()
      const result = await running?.catch(() => undefined)
      return { messages: [], rows: [], rowCount: null, ...result, error: error as Error }
    } finally {
      request.activeMs = performance.now()
    }
  }
}

function hasStatementInProgress({ pending, sent }: Task): boolean {
  return pending.length + sent.length > 0
}
