/** Changes the statements of a request at the wire, to try a remedy without changing the application. */
import type { InterceptedTrial } from '../../race/postgres/enqueue-query.ts'
import { hasSqlState } from '../../race/refusal.ts'
import type { Task } from '../../race/scheduler/task.ts'
import { analyze } from '../../sql/analyze.ts'
import { replaceStatements } from '../../sql/rewrite.ts'
import { NO_OPERATION } from '../proxy/clones.ts'
import type { Session } from '../proxy/session.ts'
import type { WireStatement } from '../proxy/statements.ts'

export class Treatment {
  /** The session that has the transaction around the whole request, if the trial needs one. */
  session: Session | undefined
  readonly #task: Task
  readonly #trial: InterceptedTrial | undefined
  /** True while the application believes that it has a transaction. That transaction runs as a savepoint. */
  #isOpen = false

  constructor(task: Task, trial: InterceptedTrial | undefined) {
    this.#task = task
    this.#trial = trial
  }

  /** The statement that ends the transaction around the request. */
  get ending(): string {
    return hasSqlState(this.#task.databaseError, this.#trial?.againOn ?? []) ? 'rollback' : 'commit'
  }

  /** Returns the transaction status that the application must see, if it differs from that of the server. */
  statusOf(session: Session): string | undefined {
    return session === this.session && !this.#isOpen ? 'I' : undefined
  }

  isOpen(session: Session): boolean {
    return (this.statusOf(session) ?? session.getTransactionStatus()) !== 'I'
  }

  /** Call this when the application has closed the session. That would roll back its own transaction. */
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
 * A test that rolls back its rows runs the application's transactions as savepoints. The transaction of the
 * paused test has ended, so the outermost savepoint becomes a real transaction again.
 */
export function withoutTestSavepoint(session: Session, text: string): string {
  const [statement, other] = analyze(text)
  if (statement?.kind === 'commit' || statement?.kind === 'rollback') {
    session.ownSavepoints = undefined
    session.isStandIn = false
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
