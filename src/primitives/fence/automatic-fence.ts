/**
 * Fences the writes of a lock's holder, without a call of `fence`. The rule has two parts:
 *
 * 1. When the lock is granted, its token is *recorded*, and that commits by itself (holding.ts).
 * 2. Each write of the holder commits together with a *check* of that row, which locks it `for share`.
 *
 * If a former holder's check comes before the record, the record waits for its commit, so the new holder reads what
 * it wrote. Otherwise the check fails. Unlike `fence`, this lets the transactions of one holder run in parallel.
 *
 * A transaction records the token itself if it is on another store, if the record is about to expire, or if the
 * transaction has kept the grant from recording it.
 *
 * The row is the one that `fence` uses, so a holder that calls `fence` and one that does not exclude each other.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import type { Statement } from '../../store/engine/engine.ts'
import type { Sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { checkBriefly } from '../../store/transaction/brief-wait.ts'
import type { Guard } from '../../store/transaction/guard.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import { requireSchema } from '../../store/transaction/schema-check.ts'
import { toStatement } from '../../store/transaction/to-statement.ts'
import { isFencedByCaller } from './fence.ts'
import { checkStatements, FENCE_RETENTION_MS, readCheckError } from './fence-statements.ts'
import { type Holding, hasOneWriter, recordBriefly } from './holding.ts'

/** A holder records its token again after this time, so that its row does not expire. */
const RECORD_INTERVAL_MS = FENCE_RETENTION_MS / 6

/** The fence of one lock in one transaction. */
export class AutomaticFence implements Guard<OwnScope> {
  readonly store: Store
  readonly #holding: Holding
  /** True if the lock was acquired after the transaction had begun. */
  readonly #isLate: boolean
  /** True if another transaction of the caller has locked the row, and so protects this one. */
  readonly #isCovered: boolean
  #isRowBusy = false

  /** @throws LOCK_LOST, CONFIG_INVALID if the holder must not write */
  constructor(holding: Holding, store: Store, isLate = false) {
    holding.assertCheckable(store)
    this.store = store
    this.#holding = holding
    this.#isLate = isLate
    this.#isCovered = isFencedByCaller(holding)
  }

  /** Does whatever needs another connection. Usually there is nothing to wait for. */
  prepare(): Promise<void> | undefined {
    const isReady =
      this.#holding.isHeld() && this.#hasTable && (hasOneWriter(this.store) || !this.#mustRecord)
    return isReady ? undefined : this.#prepare()
  }

  /** The statements that must precede the transaction's first read. The list is usually empty. */
  get opening(): Sql[] {
    return this.#isRowBusy || (this.#isLate && hasOneWriter(this.store)) ? this.#statements(true) : []
  }

  /** The statements that must commit with its writes. */
  get checks(): Sql[] {
    return this.#statements(hasOneWriter(this.store))
  }

  /** True if `opening` locks the row, so that the caller's other transactions must not wait for it. */
  get locksRow(): boolean {
    return this.#isRowBusy
  }

  compile(statements: readonly Sql[]): Statement[] {
    return statements.map((statement) => toStatement(this.store, statement, undefined))
  }

  async begin(tx: OwnScope): Promise<void> {
    const { opening } = this
    if (opening.length > 0) await tx.innermost.runWrites(this.compile(opening))
  }

  async check(tx: OwnScope): Promise<Statement[]> {
    if (this.#holding.replacedIn.has(tx)) return []
    // While a transaction has the only write lock, no other holder can have written.
    if (!tx.writeLock?.isHeld) await this.assertNotReplaced()
    return this.compile(this.checks)
  }

  assertNotReplaced(): Promise<void> | undefined {
    this.#holding.assertCheckable(this.store)
    return this.#holding.isHeld() ? undefined : this.#holding.assertNotReplaced()
  }

  explain(error: unknown): unknown {
    const { resource, token: presented, records } = this.#holding
    const current = readCheckError(error, this.#holding)
    if (current === undefined) return error
    // If a failover has lost the record, the holder's next transaction makes it again.
    if (current === 'snapshot' || current < presented) records.delete(this.store)
    return current === 'snapshot'
      ? olderSnapshot(resource)
      : new HoldfastError('STALE_FENCE', { resource, presented, current })
  }

  async #prepare(): Promise<void> {
    const { store } = this
    await this.assertNotReplaced()
    // A standby may have been promoted since the last check.
    if (!this.#hasTable && store.schemaCheck.state !== 'failed')
      await checkBriefly(store, () => requireSchema(store).catch(() => {}))
    if (this.#mustRecord && !hasOneWriter(store))
      this.#isRowBusy = (await recordBriefly(this.#holding, store)) === 'busy'
  }

  #statements(mayRecord: boolean): Sql[] {
    if (this.#isCovered || !this.#hasTable) return []
    return checkStatements(this.store, this.#holding, {
      resource: this.#holding.records.get(this.store)?.resource,
      isLate: this.#isLate,
      records: mayRecord && this.#mustRecord,
    })
  }

  get #mustRecord(): boolean {
    const [holding, store] = [this.#holding, this.store]
    const recordedAtMs = holding.records.get(store)?.atMs ?? Number.NEGATIVE_INFINITY
    const isDue = store.clock.monotonic() - recordedAtMs > RECORD_INTERVAL_MS
    return isDue && !this.#isCovered && this.#hasTable && holding.isHeld()
  }

  /** The lock's own store must have the table. Another may lack it, be a standby, or have a role that can only read it. */
  get #hasTable(): boolean {
    const { schemaCheck, dialect } = this.store
    if (this.store === this.#holding.store) return true
    return schemaCheck.state === 'passed' && (dialect.singleWriter || schemaCheck.canWriteFences === true)
  }
}

export function olderSnapshot(name: string): HoldfastError {
  return new HoldfastError('CONFIG_INVALID', {
    subject: `the lock "${name}"`,
    problems: [
      "it is newer than the snapshot of its transaction, which therefore cannot see the previous holder's writes; " +
        'acquire the lock before the transaction, or use the isolation level read committed',
    ],
  })
}
