import { appendCallers } from '../../core/diagnostics/users-frames.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import type { Statement, Statements } from '../engine/engine.ts'
import { nameCall } from '../engine/name-call.ts'
import { finished, StatementPromise, unwrap } from '../engine/statement-promise.ts'
import { checkedRow, type RowOf, type RowSchema } from '../row-schema.ts'
import type { Sql, SqlValue } from '../sql/sql.ts'
import type { Flush, LockRowsOptions, Row, Store, Transaction, TransactionBase, Where } from '../store.ts'
import { lockRequest } from './lock-request.ts'
import { toStatement } from './to-statement.ts'

/**
 * The state of one transaction object.
 *
 * - open: statements can run. This is the initial state.
 * - nested: a nested transaction is open. Statements on the outer object are rejected, because they would
 *   silently become part of the nested transaction. The state returns to `open` when that transaction ends.
 * - doomed: a write must not commit and could not be undone, so the transaction can only roll back.
 * - ended: the callback has finished, and every use is rejected. A missing `await` therefore cannot cause a
 *   write in the connection's next transaction.
 */
type State = 'open' | 'nested' | 'doomed' | 'ended'

/**
 * The base class of every asynchronous `tx` object. It tracks statements and Holdfast calls, so that COMMIT
 * can wait for them. An unhandled error in any of them prevents the commit.
 */
export abstract class Scope implements TransactionBase {
  readonly store: Store
  /** The library's object for this transaction, if the application has a database library. */
  handle: unknown
  /** True once the application's callback has returned. See late-undo.ts. */
  hasCallbackReturned = false
  readonly #statements: Statements
  #state: State = 'open'
  readonly #inFlight = new Set<StatementPromise<unknown>>()
  readonly #failed: StatementPromise<unknown>[] = []
  /** The unfinished calls of public functions, such as a `publish` that is still validating its payload. */
  #calls: Set<StatementPromise<unknown>> | undefined
  /** The items queued by `beforeCommit`. Created on first use, because most transactions queue nothing. */
  #flushes: Map<Flush<unknown>, unknown[]> | undefined
  /** The statements that `beforeCommit` functions have returned. They wait for COMMIT, unless another statement follows. */
  #unsent: Statement[] = []
  #doom: unknown

  constructor(store: Store, statements: Statements) {
    this.store = store
    this.#statements = statements
  }

  abstract readonly signal: AbortSignal

  query<R extends object = Row>(statement: Sql | string, values?: readonly SqlValue[]): Promise<R[]> {
    if (this.#unsent.length > 0)
      return this.runWrites(this.#takeUnsent()).then(() => this.query<R>(statement, values))
    return this.#start(
      () => this.#statements.run(toStatement(this.store, statement, values)),
      ({ rows }) => rows as R[],
    )
  }

  execute(statement: Sql | string, values?: readonly SqlValue[]): Promise<number> {
    if (this.#unsent.length > 0)
      return this.runWrites(this.#takeUnsent()).then(() => this.execute(statement, values))
    return this.#start(
      () => this.#statements.run(toStatement(this.store, statement, values)),
      ({ changes }) => changes,
    )
  }

  lockRows<Schema extends RowSchema = undefined>(
    table: string,
    where: Where,
    options: LockRowsOptions<Schema> = {},
  ): Promise<RowOf<Schema>[]> {
    return this.#start(
      () =>
        this.#statements
          .lockRows(lockRequest(table, where, options))
          .then((rows) => Promise.all(rows.map(async (row) => checkedRow(table, options.schema, row)))),
      (rows) => rows as RowOf<Schema>[],
    )
  }

  /** Runs a statement of a lent connection. */
  statement<T>(send: () => Promise<T>): Promise<T> {
    return this.#start(send, (result) => result)
  }

  /** Runs a public function. The transaction waits for it, and fails if its error is not handled. */
  track<T>(call: () => T | Promise<T>, throwsSynchronously: boolean): Promise<T> {
    let running: T | Promise<T>
    try {
      running = unwrap(call())
      if (throwsSynchronously && !(running instanceof Promise)) return finished(running)
    } catch (error) {
      appendCallers(error)
      if (throwsSynchronously) throw error
      running = Promise.reject(error)
    }
    if (!(running instanceof Promise) || this.#state === 'ended') return Promise.resolve(running)
    const held = StatementPromise.of(running)
    const calls = this.#calls ?? new Set()
    this.#calls = calls.add(held)
    const done = (): void => {
      calls.delete(held)
      if (held.failure !== undefined) this.#failed.push(held)
    }
    running.then(done, done)
    return held
  }

  /** True if the transaction has no running statement or call, no failure, and no queued write. */
  get isFinished(): boolean {
    return this.#isSettled && this.#flushes === undefined && this.#state !== 'doomed'
  }

  get #isSettled(): boolean {
    return this.#inFlight.size === 0 && this.#failed.length === 0 && !this.#calls?.size
  }

  beforeCommit<Item>(flush: Flush<Item>, item: Item): void {
    this.assertOpen()
    this.#flushes ??= new Map()
    const items = this.#flushes.get(flush as Flush<unknown>)
    if (items === undefined) this.#flushes.set(flush as Flush<unknown>, [item])
    else items.push(item)
  }

  /** Returns the items that `beforeCommit` has queued for `flush`. */
  queued<Item>(flush: Flush<Item>): readonly Item[] {
    return (this.#flushes?.get(flush as Flush<unknown>) ?? []) as Item[]
  }

  /**
   * Waits for statements that were not awaited, then runs the `beforeCommit` functions until none is left.
   * Returns their statements without running them, so that the caller can send them together with COMMIT.
   */
  async flush(): Promise<readonly Statement[]> {
    if (!this.#isSettled) await this.settleInFlight()
    else this.assertComplete()
    while (this.#flushes !== undefined) {
      const flushes = this.#flushes
      this.#flushes = undefined
      for (const [flush, items] of flushes) {
        const returned = (await flush(this as unknown as Transaction, items)) ?? []
        for (const write of Array.isArray(returned) ? returned : [returned]) {
          const { text, values, prepare } = toStatement(this.store, write, undefined)
          this.#unsent.push({ text, values, prepare, call: flush.queuedBy })
        }
      }
    }
    return this.#takeUnsent()
  }

  /** True if `flush` has nothing to do. @throws like `flush` if the transaction cannot commit */
  isFlushed(): boolean {
    if (!this.#isSettled || this.#flushes !== undefined || this.#unsent.length > 0) return false
    this.assertComplete()
    return true
  }

  #takeUnsent(): Statement[] {
    const writes = this.#unsent
    this.#unsent = []
    return writes
  }

  /** Runs compiled statements, such as those that `flush` has returned, one after the other. */
  async runWrites(writes: readonly Statement[]): Promise<void> {
    for (const write of writes)
      try {
        await this.#start(
          () => this.#statements.run(write),
          (result) => write.onResult?.(result),
        )
      } catch (error) {
        throw nameCall(error, write)
      }
  }

  get busy(): boolean {
    return this.#inFlight.size > 0
  }

  get hasEnded(): boolean {
    return this.#state === 'ended'
  }

  end(): void {
    this.#state = 'ended'
  }

  protected setNested(nested: boolean): void {
    if (this.#state === 'open' || this.#state === 'nested') this.#state = nested ? 'nested' : 'open'
  }

  doom(cause: unknown): void {
    if (this.#state === 'ended') return
    this.#state = 'doomed'
    this.#doom = cause
  }

  protected adoptFlushes(inner: Scope): void {
    for (const [flush, items] of inner.#flushes ?? [])
      for (const item of items) this.beforeCommit(flush, item)
  }

  /**
   * Call this when a library creates a savepoint. After a rollback to that savepoint, call the returned
   * function to discard the newer `beforeCommit` items.
   *
   * If a Holdfast call ran partly outside the savepoint, that function fails the whole transaction. The
   * rollback might have undone only some of the call's writes.
   */
  mark(): () => void {
    const lengths = new Map([...(this.#flushes ?? [])].map(([flush, items]) => [flush, items.length]))
    const calls = [...(this.#calls ?? [])]
    return () => {
      for (const [flush, items] of this.#flushes ?? []) {
        items.splice(lengths.get(flush) ?? 0)
        if (items.length === 0) this.#flushes?.delete(flush)
      }
      if (calls.length === (this.#calls?.size ?? 0) && calls.every((call) => this.#calls?.has(call))) return
      const reason =
        'a Holdfast call ran partly inside a nested transaction, and that transaction rolled back; await the call'
      this.doom(new HoldfastError('TRANSACTION_STATE', { reason }))
    }
  }

  /** Waits until no statement is in flight. Ignores their errors. */
  async waitForStatements(): Promise<void> {
    while (this.#inFlight.size > 0) await Promise.all([...this.#inFlight].map((held) => held.settled()))
  }

  /** Waits for statements and calls that were not awaited. Throws the first unhandled error. */
  async settleInFlight(): Promise<void> {
    do {
      await this.#settleCalls()
      await this.waitForStatements()
    } while (this.#calls?.size)
    for (const { observed, failure } of this.#failed) if (!observed) throw failure?.error
    this.assertComplete()
  }

  /**
   * Waits for Holdfast calls that were not awaited, and throws if one fails. The transaction's callback has
   * already returned, so it cannot handle the error.
   */
  async #settleCalls(): Promise<void> {
    if (!this.#calls?.size) return
    for (const call of [...this.#calls]) await call
    // Wait one turn of the event loop. If the application forgot an `await`, it might start another call.
    await new Promise(setImmediate)
  }

  protected assertComplete(): void {
    this.assertOpen()
  }

  assertOpen(): void {
    switch (this.#state) {
      case 'open':
        return
      case 'ended':
        throw new HoldfastError('TRANSACTION_STATE', {
          reason: 'the transaction has ended; its `tx` can no longer be used',
        })
      case 'doomed':
        throw new HoldfastError('TRANSACTION_ABORTED', undefined, { cause: this.#doom })
      case 'nested':
        throw new HoldfastError('TRANSACTION_STATE', {
          reason: 'a nested transaction is open; use the `tx` of the nested transaction until it has ended',
        })
    }
  }

  /**
   * Sends a statement and tracks it until it finishes. If `send` throws, the statement also counts as failed.
   * After the transaction has ended, this method only returns a rejected promise.
   */
  #start<A, B>(send: () => Promise<A>, pick: (answer: A) => B): Promise<B> {
    let sent: Promise<A>
    try {
      this.assertOpen()
      sent = send()
    } catch (error) {
      sent = Promise.reject(error)
      if (this.#state === 'ended') return sent as Promise<never>
    }
    const held = new StatementPromise<B>((resolve, reject) => {
      sent.then(
        (answer) => {
          this.#inFlight.delete(held)
          resolve(pick(answer))
        },
        (error) => {
          this.#inFlight.delete(held)
          this.#failed.push(held)
          held.fail(error).then(resolve, reject)
        },
      )
    })
    this.#inFlight.add(held)
    return held
  }
}
