/**
 * Changes the statements of a request in the proxy, to try out a fix without changing the application. Such an
 * experiment is a *trial*. It may rewrite statements, for example to add a lock, or wrap the whole request in one
 * transaction.
 */
import type { InterceptedTrial } from '../../race/postgres/enqueue-query.ts'
import { hasSqlState } from '../../race/refusal.ts'
import type { Task } from '../../race/scheduler/task.ts'
import { analyze } from '../../sql/analyze.ts'
import { replaceStatements } from '../../sql/rewrite.ts'
import { NO_OPERATION } from '../proxy/clones.ts'
import type { Session } from '../proxy/session.ts'
import type { WireStatement } from '../proxy/statements.ts'

export class RequestTrial {
  /** If the fix wraps the whole request in one transaction, this is the session that runs that transaction. */
  session: Session | undefined
  readonly #task: Task
  readonly #trial: InterceptedTrial | undefined
  /**
   * True while the application believes that it has a transaction open. That transaction is really a savepoint inside
   * the one that wraps the whole request.
   */
  #isOpen = false

  constructor(task: Task, trial: InterceptedTrial | undefined) {
    this.#task = task
    this.#trial = trial
  }

  /**
   * The statement that ends the transaction around the whole request. This is COMMIT, unless the request got an error
   * that the fix handles by retrying, such as a serialization failure.
   */
  get ending(): string {
    return hasSqlState(this.#task.databaseError, this.#trial?.againOn ?? []) ? 'rollback' : 'commit'
  }

  /**
   * Hides the transaction that a fix has wrapped around the request, by returning the status `I` (idle) while the
   * application has no transaction of its own. Returns undefined if the server's status can be passed on.
   */
  statusOf(session: Session): string | undefined {
    return session === this.session && !this.#isOpen ? 'I' : undefined
  }

  isOpen(session: Session): boolean {
    return (this.statusOf(session) ?? session.getTransactionStatus()) !== 'I'
  }

  /**
   * Call this when the application has closed the session. Closing would normally roll back the application's open
   * transaction, so this rolls back the savepoint that replaces it.
   */
  async close(): Promise<void> {
    if (this.#isOpen) await this.session?.query('rollback to holdfast').catch(() => {})
    this.#isOpen = false
  }

  /** Returns the SQL to send. */
  async apply(session: Session, { text, values }: WireStatement): Promise<string> {
    if (this.#trial === undefined) return text
    const { rewriter, wrapped, begin } = this.#trial
    const rewrite = (sql: string): string => rewriter?.rewrite(this.#task, { text: sql, values }) ?? sql
    if (!wrapped.includes(this.#task.name)) return rewrite(text)
    if (this.session === undefined) {
      this.session = session
      await session.query(rewrite(begin))
    }
    if (this.session !== session) {
      if (rewriter !== undefined) rewriter.bypassed = true
      return text
    }
    return replaceStatements(rewrite(text), ({ kind }) => {
      if (kind === 'set transaction') return NO_OPERATION
      if (kind !== 'begin' && kind !== 'commit' && kind !== 'rollback') return undefined
      const wasOpen = this.#isOpen
      this.#isOpen = kind === 'begin'
      if (kind === 'begin') return 'savepoint holdfast'
      if (!wasOpen) return NO_OPERATION
      return kind === 'commit' ? 'release holdfast' : 'rollback to holdfast'
    })
  }
}

const outermost = new WeakMap<Session, string | undefined>()

/**
 * Turns the outermost SAVEPOINT into BEGIN, and its end into COMMIT or ROLLBACK. Returns other SQL unchanged.
 *
 * If a test runs inside a transaction, the application uses savepoints for its own transactions. During a search, the
 * test's transaction no longer exists, so the application needs real ones.
 */
export function withoutTestSavepoint(session: Session, text: string): string {
  const [statement, other] = analyze(text)
  if (statement?.kind === 'commit' || statement?.kind === 'rollback') {
    session.ownSavepoints = undefined
    session.hasProxyTransaction = false
  }
  if (statement?.savepoint === undefined || other !== undefined) return text
  const { kind, savepoint } = statement
  const isIdle = session.status === 'I'
  if (kind === 'savepoint' && isIdle) outermost.set(session, savepoint)
  if (kind === 'savepoint') session.ownSavepoints?.add(savepoint)
  else if (session.ownSavepoints?.has(savepoint) === false) outermost.set(session, savepoint)
  if (outermost.get(session) !== savepoint) return text
  if (kind === 'savepoint') return isIdle ? 'begin' : text
  if (isIdle) return NO_OPERATION
  return kind === 'release' ? 'commit' : 'rollback'
}
