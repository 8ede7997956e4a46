/**
 * Detects state that a task leaves in a connection when it returns the connection to a pool. The next user of
 * that connection inherits the state, and the task's own next statement may get another connection.
 */
import { takesSessionLock } from '../../sql/accesses.ts'
import { analyze, sessionChangesOf } from '../../sql/analyze.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import type { DriverClient, Step, Task } from '../scheduler/task.ts'
import { transactionStatus } from './transaction-status.ts'

type Query = (text: string) => Promise<{ readonly rows: readonly unknown[] }>

interface Session {
  readonly task: Task
  readonly query: Query
  /** The first step that requested a session-level advisory lock. */
  lockStep: number | undefined
  holdsLock: boolean
  /** The step that changed each setting, and whether another statement has followed on this connection. */
  readonly changes: Map<string, { readonly step: number; isUsed: boolean }>
}

const HELD_LOCKS = `
  select
  from pg_catalog.pg_locks
  where locktype = 'advisory'
    and pid = pg_catalog.pg_backend_pid()`

export class SessionStates {
  readonly #sessions = new Map<DriverClient, Session>()

  /**
   * Records a successful statement. If the connection may hold a lock, asks the server and returns a promise.
   * @param query sends SQL on the same connection, without making it a step
   */
  answered(
    task: Task,
    client: DriverClient,
    step: Step,
    catalog: SqlCatalog,
    query: Query,
  ): Promise<void> | undefined {
    const session = this.#sessions.get(client) ?? {
      task,
      query,
      lockStep: undefined,
      holdsLock: false,
      changes: new Map(),
    }
    this.#sessions.set(client, session)
    for (const statement of analyze(step.text)) {
      const changes = sessionChangesOf(statement, step.values)
      if (changes.length === 0) for (const change of session.changes.values()) change.isUsed = true
      for (const { state, isReset } of changes) {
        if (state === '*') session.changes.clear()
        else if (isReset) session.changes.delete(state)
        else session.changes.set(state, { step: step.number, isUsed: false })
      }
    }
    if (takesSessionLock(step.text, catalog)) session.lockStep ??= step.number
    // Check only outside a transaction, because `pg_locks` would otherwise list transaction-level locks too.
    if (session.lockStep === undefined || transactionStatus(client) !== 'I') return undefined
    return query(HELD_LOCKS).then(({ rows }) => {
      session.holdsLock = rows.length > 0
    })
  }

  /** Call this when a connection returns to its pool. */
  released(client: DriverClient): void {
    const session = this.#sessions.get(client)
    if (session === undefined) return
    const { task, changes, holdsLock, lockStep = 0 } = session
    if (holdsLock) task.leftStates.push({ state: 'an advisory lock', step: lockStep, isFault: true })
    // A changed setting is a bug only if the task released the connection without running another statement on it.
    // Otherwise it may be deliberate, as when each request sets its tenant first, so it gets only a note.
    for (const [state, { step, isUsed }] of changes) task.leftStates.push({ state, step, isFault: !isUsed })
    changes.clear()
    if (!holdsLock) this.#sessions.delete(client)
  }

  /**
   * Call this after a schedule. Reports advisory locks that are still held, and releases them so that they do not
   * block the next schedule. This covers pools such as Knex's, for which `released` is never called.
   */
  async settle(): Promise<void> {
    for (const [client, { task, query, holdsLock, lockStep = 0 }] of this.#sessions) {
      if (!holdsLock || client._ending === true || client._ended === true) continue
      task.leftStates.push({ state: 'an advisory lock', step: lockStep, isFault: true })
      await query('select pg_catalog.pg_advisory_unlock_all()')
    }
    this.#sessions.clear()
  }
}
