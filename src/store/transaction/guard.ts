import type { Statement } from '../engine/engine.ts'

/** Guards one attempt of one transaction. See guards.ts. */
export interface Guard<Tx> {
  /** Runs before the transaction is opened. */
  prepare?(): Promise<void> | undefined
  /** Runs before the transaction's callback. */
  begin?(tx: Tx): Promise<void>
  /** Runs after the callback. Throws, or returns statements to send with COMMIT, which fail to prevent it. */
  check(tx: Tx): Promise<Statement[]>
  /** Translates the failure of those statements, and returns other errors unchanged. */
  explain(error: unknown): unknown
  committed?(): void
}

/** What the store needs to know about a lock. */
export interface LockGuard {
  /** Delays the lock's release until the returned function is called, which never rejects. */
  keep(): () => Promise<void>
  guardLibrary(): LibraryGuard
}

/** Guards a transaction that the application opens with a callback of its library. See library-transaction.ts. */
export interface LibraryGuard {
  /** Returns a promise if the transaction must not be opened yet. */
  prepare(): Promise<void> | undefined
  /** Runs before the callback, which does not wait for it. */
  begin(own: LibraryTransaction): void
}

/** A transaction that the application has opened itself. */
export interface LibraryTransaction {
  /** True if it has no callback. Only the async context then suggests which code belongs to it, and that can be wrong. */
  readonly isManual: boolean
  /** The object that its callback passes to Holdfast as `tx`. */
  tx?: object
  /** Set while it is open, if Holdfast has seen its BEGIN. */
  connection?: LibraryConnection | undefined
  /** True until its callback begins or its BEGIN is confirmed, and again once it is over. */
  hasEnded: boolean
  /** The locks that fence it. */
  readonly fenced: Set<LockGuard>
  /** They run before COMMIT, and reject to prevent it. */
  readonly checks: (() => Promise<void>)[]
  /** They run after COMMIT or ROLLBACK, and never reject. */
  readonly atEnd: (() => Promise<void>)[]
}

/** A connection that belongs to the application's library. */
export interface LibraryConnection {
  /** The objects that were passed to `holdfast`, and that use this connection. */
  readonly roots: ReadonlySet<object>
  /** Runs statements of Holdfast, and stops at the first that fails. Returns a promise, unless the driver is synchronous. */
  run(statements: readonly Pick<Statement, 'text' | 'values'>[]): unknown
}
