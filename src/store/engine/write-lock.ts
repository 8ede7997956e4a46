/** Called when a transaction takes the lock. The function that it returns is called at the transaction's end. */
export type WriteLockListener = () => ((hasCommitted: boolean) => void) | undefined

/**
 * Tracks whether a transaction is blocking all other writers of its store. That is the case while it holds
 * SQLite's write lock, or the only connection of a library or of PGlite. On a PostgreSQL server, it is never
 * the case.
 */
export class WriteLock {
  #isHeld = false
  #listeners: Set<WriteLockListener> | undefined
  #atEnd: ReturnType<WriteLockListener>[] | undefined

  get isHeld(): boolean {
    return this.#isHeld
  }

  /** Returns a function that removes the listener. */
  whenTaken(listener: WriteLockListener): () => void {
    this.#listeners = (this.#listeners ?? new Set()).add(listener)
    return () => this.#listeners?.delete(listener)
  }

  take(): void {
    this.#isHeld = true
    if (this.#listeners !== undefined) this.#atEnd = [...this.#listeners].map((listener) => listener())
  }

  /** Marks the end of the transaction. A BEGIN that completes later calls no listener. */
  end(hasCommitted: boolean): void {
    this.#isHeld = false
    this.#listeners = undefined
    for (const listener of this.#atEnd?.splice(0) ?? []) listener?.(hasCommitted)
  }
}
