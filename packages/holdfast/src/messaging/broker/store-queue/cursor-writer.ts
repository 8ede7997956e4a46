import type { Store } from '../../../store/store.ts'
import { type CursorPosition, type CursorProgress, writeCursors } from './cursors.ts'
import { queueDataLost } from './data-lost.ts'

/** The part of a subscription that `CursorWriter` uses. */
export interface CursorOwner {
  readonly progress: CursorProgress
  /** Called after the position has been committed. */
  stored(position: CursorPosition): void
  /** Ends the subscription with an error. */
  fail(error: unknown): void
}

const WRITE_TIMEOUT_MS = 10_000

/**
 * Stores the cursors of all subscriptions in batches. It collects changes for `intervalMs`, and then writes
 * them in one transaction. After a crash, messages with unwritten acknowledgments are redelivered.
 *
 * A failed write ends the affected subscriptions, because its cause may be a failover that lost data.
 */
export class CursorWriter {
  readonly #store: Store
  readonly #intervalMs: number
  readonly #changed = new Set<CursorOwner>()
  readonly #closing = new AbortController()
  #scheduled: Promise<void> | undefined
  #writing: Promise<void> = Promise.resolve()

  constructor(store: Store, intervalMs: number) {
    this.#store = store
    this.#intervalMs = intervalMs
  }

  mark(subscription: CursorOwner): void {
    this.#changed.add(subscription)
    if (!this.#closing.signal.aborted) this.#scheduled ??= this.#flushLater()
  }

  forget(subscription: CursorOwner): void {
    this.#changed.delete(subscription)
  }

  /** Resolves when all changes made before the call are stored. Writes never overlap. */
  flush(): Promise<void> {
    const write = (): Promise<void> => this.#write()
    this.#writing = this.#writing.then(write, write)
    return this.#writing
  }

  async close(): Promise<void> {
    this.#closing.abort()
    await this.#scheduled
    await this.#writing.catch(() => {})
  }

  /** Flushes after `intervalMs`. Never rejects. */
  async #flushLater(): Promise<void> {
    try {
      await this.#store.clock.sleep(this.#intervalMs, this.#closing.signal)
    } catch {
      return // each subscription stores its progress when it closes
    } finally {
      this.#scheduled = undefined
    }
    await this.flush().catch(() => {}) // `#write` has passed the error to the subscriptions
  }

  async #write(): Promise<void> {
    const changed = [...this.#changed]
    if (changed.length === 0) return
    this.#changed.clear()
    const positions = changed.map(({ progress }) => progress)
    try {
      const written = await this.#store.transaction((tx) => writeCursors(tx, positions), {
        isolation: 'read-committed',
        timeoutMs: WRITE_TIMEOUT_MS,
      })
      changed.forEach((subscription, i) => {
        const position = positions[i] as CursorProgress
        if (written.has(position.id)) subscription.stored(position)
        else subscription.fail(queueDataLost())
      })
    } catch (error) {
      for (const subscription of changed) subscription.fail(error)
      throw error
    }
  }
}
