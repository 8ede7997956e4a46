/**
 * Fences the transactions of a lock's holder, without a call of `fence`.
 *
 * `fence` locks its row for the whole transaction, so the parallel transactions of one holder would take turns. On
 * PostgreSQL, the automatic fence therefore has two parts:
 *
 * 1. Before the holder's first read, its token is *recorded*, and that commits by itself.
 * 2. Each transaction *checks* the row together with its COMMIT, and locks it `for share`.
 *
 * If a former holder's check comes before the record, the record waits for its commit, so the new holder reads what
 * it wrote. Otherwise the check fails. SQLite has one writer, so there each transaction records before its COMMIT.
 *
 * The row is the one that `fence` uses, so a holder that calls `fence` and one that does not exclude each other.
 * fence-statements.ts explains when it expires.
 */
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { Session, Statement } from '../../store/engine/engine.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { Guard } from '../../store/transaction/guard.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import { requireSchema } from '../../store/transaction/schema-check.ts'
import { BRIEF_WAIT_MS } from '../../store/transaction/second-connection.ts'
import { execute, query, runSteps, type Steps, wait } from '../../store/transaction/steps.ts'
import { toStatement } from '../../store/transaction/to-statement.ts'
import { isFencedByCaller, staleFence } from './fence.ts'
import {
  checkStatement,
  type EngineToken,
  FENCE_RETENTION_MS,
  readStaleError,
  recordStatement,
} from './fence-statements.ts'

/** One grant of an exclusive lock. */
export interface Holding extends EngineToken {
  /** When the token was last recorded in each store, on that store's monotonic clock. */
  readonly recordedAtMs: WeakMap<Store, number>
  /** True if the lock no longer protects the transactions that are still open. */
  readonly isWaived: boolean
  /** Throws if the lock is known to be another holder's, who may not have recorded a token yet. */
  assertNotReplaced(store: Store): Promise<void>
}

/** A holder records its token again after this time, so that its row does not expire. */
const RECORD_INTERVAL_MS = FENCE_RETENTION_MS / 6

export class AutomaticFence implements Guard<OwnScope> {
  readonly #holding: Holding
  readonly #store: Store
  /** True if the lock was acquired after the transaction had begun. */
  #isLate = false
  #usesRow = true
  /** Set if the token will have been recorded once this transaction has committed. */
  #recordingAtMs: number | undefined

  constructor(holding: Holding, store: Store) {
    this.#holding = holding
    this.#store = store
  }

  async prepare(commitsAhead: boolean): Promise<void> {
    const store = this.#store
    await this.#holding.assertNotReplaced(store)
    // A standby may have been promoted since the last check.
    if (store.schemaCheck.state === 'passed' && !hasFences(store)) await requireSchema(store)
    this.#usesRow = !isFencedByCaller(this.#holding.resource)
    if (this.#mustRecord && !commitsAhead) await this.#recordAlone()
  }

  async begin(tx: OwnScope, session: Session): Promise<void> {
    if (!this.#mustRecord) return
    if (session.commitAhead === undefined) return this.#record(tx)
    this.#recordingAtMs = this.#store.clock.monotonic()
    session.commitAhead(
      toStatement(this.#store, recordStatement(this.#store, this.#holding, true), undefined),
    )
  }

  /**
   * Replaces `prepare` and `begin` for a lock that is acquired inside `tx`. Above read committed, the transaction's
   * snapshot is older than the record, so a check would always fail. PostgreSQL itself prevents lost updates there.
   */
  async join(tx: OwnScope): Promise<void> {
    this.#isLate = true
    this.#usesRow = !isFencedByCaller(this.#holding.resource) && !tx.hasOneSnapshot
    if (this.#mustRecord) await this.#record(tx)
  }

  /** Replaces `begin`, or `join` if `isLate`, in a transaction of the application's library. On SQLite, it is the check too. */
  *beginInLibrary(tx: Transaction, isLate: boolean): Steps<void> {
    const store = this.#store
    this.#isLate = isLate
    if (store.dialect.singleWriter) return hasFences(store) ? yield* this.#recordOrThrow(tx) : undefined
    if (isLate && this.#mustRecord) {
      const [row] = yield* query(tx, sql`select current_setting('transaction_isolation') as level`)
      this.#usesRow = row?.level === 'read committed' && !isFencedByCaller(this.#holding.resource)
      if (this.#usesRow) yield* wait(this.#recordAlone())
    }
    if (this.#mustRecord) yield* execute(tx, recordStatement(store, this.#holding, false))
  }

  async check(tx: Transaction & Partial<Pick<OwnScope, 'writeLock'>>): Promise<Statement | undefined> {
    const [holding, store] = [this.#holding, this.#store]
    if (holding.isWaived) return undefined
    // While a transaction has the only write lock, no other holder can have written.
    if (!tx.writeLock?.isHeld) await holding.assertNotReplaced(store)
    if (!this.#usesRow || !hasFences(store)) return undefined
    if (!store.dialect.singleWriter) return checkStatement(store, holding, this.#isLate)
    this.#recordingAtMs = store.clock.monotonic()
    await runSteps(this.#recordOrThrow(tx))
    return undefined
  }

  explain(error: unknown): unknown {
    const { resource, token: presented } = this.#holding
    const current = readStaleError(error, this.#holding)
    return current === undefined ? error : new HoldfastError('STALE_FENCE', { resource, presented, current })
  }

  committed(): void {
    if (this.#recordingAtMs !== undefined) this.#holding.recordedAtMs.set(this.#store, this.#recordingAtMs)
  }

  *#recordOrThrow(tx: Transaction): Steps<void> {
    const changed = yield* execute(tx, recordStatement(this.#store, this.#holding, false))
    if (changed !== 1) throw yield* staleFence(tx, this.#holding)
  }

  get #mustRecord(): boolean {
    const store = this.#store
    if (!this.#usesRow || store.dialect.singleWriter || !hasFences(store)) return false
    const recordedAtMs = this.#holding.recordedAtMs.get(store) ?? Number.NEGATIVE_INFINITY
    return store.clock.monotonic() - recordedAtMs > RECORD_INTERVAL_MS
  }

  /** If no second connection is free, or another transaction has locked the row, `tx` records the token itself. */
  async #record(tx: OwnScope): Promise<void> {
    await this.#recordAlone()
    if (this.#mustRecord) await tx.innermost.execute(recordStatement(this.#store, this.#holding, false))
  }

  /** Gives up quickly, because the caller may hold the last connection, and renewals share the urgent one. */
  async #recordAlone(): Promise<void> {
    const store = this.#store
    if (store.dialect.notify === undefined) return // PGlite has only one connection
    const atMs = store.clock.monotonic()
    try {
      const limits = { urgent: true, timeoutMs: BRIEF_WAIT_MS }
      await store.autocommitExecute(recordStatement(store, this.#holding, true), limits)
      this.#holding.recordedAtMs.set(store, atMs)
    } catch (error) {
      if (!isHoldfastError(error, 'TRANSACTION_TIMEOUT') && !isHoldfastError(error, 'COMMIT_UNKNOWN'))
        throw error
    }
  }
}

/** False without Holdfast's tables, on a standby, and for a role that can only read them. */
function hasFences({ schemaCheck, dialect }: Store): boolean {
  return schemaCheck.state === 'passed' && (dialect.singleWriter || schemaCheck.fencingRole !== undefined)
}
