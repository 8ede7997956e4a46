/** Turns a task's call of `client.query` into scheduler steps. The patch in `intercept-pg.ts` calls this module. */
import { PIPELINED_CONTROL, type PipelinedControl } from 'holdfast/internal'
import { commitsItself } from '../../sql/accesses.ts'
import { withoutComments } from '../../sql/format.ts'
import { hasSqlState } from '../refusal.ts'
import { callStack } from '../scheduler/call-stacks.ts'
import { currentTask, type DriverClient, outsideTask, type Step, type Task } from '../scheduler/task.ts'
import { bypassesOuterTransaction, toSavepointCommand } from './one-transaction.ts'
import type { SessionStates } from './session-state.ts'
import type { StatementRewriter, TaskStatement } from './statement-rewriter.ts'
import { transactionStatus } from './transaction-status.ts'
import { type Ordering, sortUnordered } from './unordered-rows.ts'

// biome-ignore lint/suspicious/noExplicitAny: the driver's overloaded arguments are passed through
export type Any = any

/** The parts of a remedy trial that change statements. */
export interface InterceptedTrial {
  readonly rewriter?: StatementRewriter
  readonly wrapped: readonly string[]
  readonly begin: string
  readonly againOn: readonly string[]
}

export interface Interception extends Ordering {
  readonly taskCount: number
  /** Called for each statement of a task. */
  used(client: DriverClient): void
  readonly sessions: SessionStates
  readonly rewriter: StatementRewriter | undefined
  readonly trial: InterceptedTrial | undefined
}

/**
 * The SQLSTATE for a procedure that tries to commit inside an explicit transaction. After this error,
 * `Autocommit` reruns the procedure without adding a BEGIN.
 */
export const ENDS_TRANSACTION = '2D000'

/** For each connection, the last task that opened it or took it from a pool. */
export const takenBy = new WeakMap<object, Task>()

/** A call of `client.query` by a task. */
interface Call {
  readonly interception: Interception
  readonly task: Task
  readonly client: Any
  readonly query: Any
}

/**
 * Splits a write outside a transaction into two steps: the statement and its COMMIT.
 *
 * The server commits shortly after it runs such a statement. In between, other tasks do not see the changes
 * and must wait for the locks. To explore that gap, we send an explicit BEGIN and schedule the COMMIT
 * separately.
 */
class Autocommit {
  readonly #call: Call
  readonly #text: string
  #open = false

  constructor(call: Call, text: string) {
    this.#call = call
    this.#text = text
  }

  /**
   * Sends the statement. For a write outside a transaction, sends BEGIN first. This method avoids `async` for
   * speed: it runs for every statement, and async hooks make promises costly.
   */
  send(step: Step, perform: () => Promise<unknown>): Promise<unknown> {
    const { client, interception } = this.#call
    const isAlone = transactionStatus(client) === 'I' && commitsItself(this.#text, interception.catalog())
    const sent = isAlone ? this.#sendWithBegin(step, perform) : promiseOf(perform)
    return sent.then((answer) => {
      sortUnordered(this.#text, answer, interception)
      return this.#noteSession(step, answer)
    })
  }

  #noteSession(step: Step, answer: unknown): unknown {
    const { task, client, query, interception } = this.#call
    const noted = interception.sessions.answered(task, client, step, interception.catalog(), (text) =>
      query.call(client, text),
    )
    return noted?.then(() => answer) ?? answer
  }

  async #sendWithBegin(step: Step, perform: () => Promise<unknown>): Promise<unknown> {
    const { client, query } = this.#call
    await query.call(client, 'begin')
    step.autocommit = true
    try {
      const result = await perform()
      this.#open = true
      return result
    } catch (error) {
      await query.call(client, 'rollback').catch(() => {}) // keep the original error
      if (!hasSqlState(error, [ENDS_TRANSACTION])) throw error
      step.autocommit = false
      return perform()
    }
  }

  /** Resolves to the statement's result after the scheduler has run the COMMIT. */
  answer(answered: Promise<unknown>): Promise<unknown> {
    return answered.then((result) => (this.#open ? this.#commit(result) : result))
  }

  async #commit(result: unknown): Promise<unknown> {
    const { task, client, query } = this.#call
    const committed = task.enqueue({
      kind: 'statement',
      text: 'commit',
      values: [],
      client,
      own: takenBy.get(client) === task,
      enabled: () => true,
      send: (step) => {
        step.autocommit = true
        return outsideTask(() =>
          query.call(client, 'commit').then((answer: unknown) => this.#noteSession(step, answer)),
        )
      },
    })
    try {
      await committed
    } catch (error) {
      // Roll back, because the schedule may have been aborted before the COMMIT was sent.
      await outsideTask(() => query.call(client, 'rollback')).catch(() => {})
      throw error
    }
    return result
  }
}

/** Turns a synchronous exception into a rejection. The driver throws for some invalid arguments. */
function promiseOf(perform: () => Promise<unknown>): Promise<unknown> {
  try {
    return Promise.resolve(perform())
  } catch (error) {
    return Promise.reject(error)
  }
}

export function enqueueQuery(call: Call, args: Any[]): unknown {
  const { task, client, query, interception } = call
  const { rewriter } = interception
  const [config] = args
  interception.used(client)
  if (rewriter !== undefined && bypassesOuterTransaction(task, client)) rewriter.bypassed = true
  if (typeof config?.submit === 'function') return enqueueSubmittable(call, args)
  const last = args.at(-1)
  const callback = typeof last === 'function' ? last : config?.callback
  const passed = typeof last === 'function' ? args.slice(0, -1) : args
  const given = {
    text: withoutComments(typeof config === 'string' ? config : (config?.text ?? '')),
    values: (Array.isArray(passed[1]) ? passed[1] : config?.values) ?? [],
  }
  const text = toSavepointCommand(task, rewriter?.rewrite(task, given) ?? given.text)
  const sent = text === given.text ? passed : [rewritten(config, text), ...passed.slice(1)]
  const autocommit = new Autocommit(call, text)
  const answer = task.enqueue({
    kind: 'statement',
    text,
    values: given.values,
    client,
    callStack: callStack(),
    own: takenBy.get(client) === task,
    enabled: () => true,
    send: (step) => outsideTask(() => autocommit.send(step, () => query.apply(client, sent))),
  })
  return deliver(task, answered(call, { ...given, text }, autocommit.answer(answer)), callback)
}

/** Replaces the SQL of a query. Drops its `name`, which refers to a prepared statement with the old SQL. */
function rewritten(config: Any, text: string): unknown {
  return typeof config === 'string' ? text : { ...config, text, name: undefined }
}

function answered(
  { task, interception: { rewriter } }: Call,
  sent: TaskStatement,
  answer: Promise<Any>,
): Promise<unknown> {
  if (rewriter === undefined) return answer
  return answer.then((result) =>
    Array.isArray(result) || result === undefined ? result : rewriter.answered(task, sent, result),
  )
}

/**
 * Schedules a cursor or a Query object. The step is complete when the server is ready for the next query. The
 * callback of a Query is delayed until the scheduler resumes the task. A cursor delivers its rows directly.
 */
function enqueueSubmittable(call: Call, args: Any[]): unknown {
  const { task, client, query } = call
  const [submittable] = args
  const { callback } = submittable
  const holds = typeof callback === 'function' && submittable.cursor === undefined
  if (holds) rewriteSubmittable(call, submittable)
  const { [PIPELINED_CONTROL]: pipelined } = submittable as { [PIPELINED_CONTROL]?: PipelinedControl }
  const sent = {
    text: withoutComments(submittable.text ?? submittable.cursor?.text ?? 'cursor'),
    values: submittable.values ?? [],
  }
  // `Autocommit` wraps a write in BEGIN and COMMIT, and an empty text turns that off. It must be off for a cursor, and
  // for a Holdfast query that carries its own BEGIN or COMMIT.
  const autocommit = new Autocommit(call, holds && pipelined === undefined ? sent.text : '')
  const perform = (): Promise<unknown> =>
    new Promise((resolve, reject) => {
      let result: unknown
      if (holds)
        submittable.callback = (error: unknown, value: unknown) => {
          if (error) reject(error)
          else result = value
        }
      else afterMethod(submittable, 'handleError', reject)
      afterMethod(submittable, 'handleReadyForQuery', () => resolve(result))
      query.apply(client, args)
    })
  const answer = task.enqueue({
    kind: 'statement',
    ...sent,
    client,
    callStack: callStack(),
    own: takenBy.get(client) === task,
    ...(pipelined && { with: pipelined }),
    lazy: !holds,
    enabled: () => true,
    send: (step) => outsideTask(() => autocommit.send(step, perform)),
  })
  if (holds) deliver(task, answered(call, sent, autocommit.answer(answer)), callback)
  else answer.catch(() => {})
  return submittable
}

function rewriteSubmittable({ task, interception: { rewriter } }: Call, query: Any): void {
  if (rewriter === undefined) return
  const text = withoutComments(query.text ?? '')
  const values = query.values ?? []
  const treated = rewriter.rewrite(task, { text, values })
  if (treated !== text) Object.assign(query, { text: treated, name: undefined })
  const { before, ahead, after } = (query[PIPELINED_CONTROL] as PipelinedControl | undefined) ?? {}
  if (before === undefined && after === undefined) return
  query[PIPELINED_CONTROL] = {
    before: before && toSavepointCommand(task, rewriter.rewrite(task, { text: before, values: [] })),
    ahead,
    after: after && toSavepointCommand(task, after),
  }
}

/** Patches a method to call `then` after each call. `then` receives the method's first argument. */
function afterMethod(of: Any, method: string, then: (given: unknown) => void): void {
  const run = of[method]
  of[method] = function done(this: Any, ...given: Any[]) {
    const returned = run?.apply(this, given)
    then(given[0])
    return returned
  }
}

export function deliver(
  task: Task,
  answer: Promise<unknown>,
  callback: Any,
  spread: (value: Any) => Any[] = (value) => [value],
): unknown {
  if (typeof callback !== 'function') return answer
  answer.then(
    (value) => currentTask.run(task, () => callback(null, ...spread(value))),
    (error) => currentTask.run(task, () => callback(error)),
  )
  return undefined
}
