import type { Session, Statement } from '../engine/engine.ts'

/** Guards one attempt of one transaction. See guards.ts. */
export interface Guard<Tx> {
  /** Runs before the transaction is opened. `commitsAhead` is true if its session will have that method. */
  prepare(commitsAhead: boolean): Promise<void>
  /** Runs before the transaction's callback. */
  begin(tx: Tx, session: Session): Promise<void>
  /** Runs after the callback. Throws, or returns a statement to send with COMMIT, which fails to prevent it. */
  check(tx: Tx): Promise<Statement | Statement[] | undefined>
  /** Translates the failure of that statement, and returns other errors unchanged. */
  explain(error: unknown): unknown
  committed(): void
}

/** Guards a transaction that the application opens with its library. See library-transaction.ts. */
export interface LibraryGuard {
  /** Returns a promise if the transaction must not be opened yet. */
  prepare(): Promise<void> | undefined
  /** Runs before the callback, which does not wait for it. */
  begin(own: LibraryTransaction): void
  /**
   * Replaces both for a transaction that has no callback, and is already open. Its first read must wait for the result.
   * COMMIT reports a failure, except on a synchronous connection, where this call throws it.
   */
  follow(tx: object): Promise<void> | undefined
}

export interface LibraryTransaction {
  /** The object that the application passes to Holdfast as `tx`. */
  readonly tx: object
  /** True once the callback has finished. */
  hasEnded: boolean
  /** They run after the callback has succeeded, and reject to prevent the commit. */
  readonly checks: (() => Promise<void>)[]
  /** They run after COMMIT or ROLLBACK, and never reject. */
  readonly atEnd: (() => Promise<void>)[]
}
