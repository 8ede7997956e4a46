import type { Store } from '../../store/store.ts'
import { type CursorPosition, type CursorProgress, writeCursors } from './cursors.ts'
import { wentBack } from './went-back.ts'

/** A subscription whose progress is stored from time to time. */
export interface Progressing {
  readonly progress: CursorProgress
  /** The store has confirmed this place. */
  stored(place: CursorPosition): void
  /** Ends the subscription. */
  lose(error: unknown): void
}

const WRITE_TIMEOUT_MS = 10_000

/**
 * Stores the progress of all subscriptions in batches. The first change starts a wait of `everyMs`, and one transaction
 * then stores everything that has changed. A crash loses at most this much progress, so its messages are delivered again.
 *
 * A failed write ends the subscriptions in it, because the server may be another one afterwards.
 */
export class CursorWriter {
  readonly #store: Store
  readonly #everyMs: number
  readonly #changed = new Set<Progressing>()
  readonly #closing = new AbortController()
  #scheduled: Promise<void> | undefined
  #writing: Promise<void> = Promise.resolve()

  constructor(store: Store, everyMs: number) {
    this.#store = store
    this.#everyMs = everyMs
  }

  mark(subscription: Progressing): void {
    this.#changed.add(subscription)
    if (!this.#closing.signal.aborted) this.#scheduled ??= this.#flushLater()
  }

  forget(subscription: Progressing): void {
    this.#changed.delete(subscription)
  }

  /** Resolves when all changes before the call are stored. Writes run one after another. */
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

  /** Never rejects. */
  async #flushLater(): Promise<void> {
    try {
      await this.#store.clock.sleep(this.#everyMs, this.#closing.signal)
    } catch {
      return // each subscription stores its progress when it closes
    } finally {
      this.#scheduled = undefined
    }
    await this.flush().catch(() => {}) // the subscriptions have the error
  }

  async #write(): Promise<void> {
    const changed = [...this.#changed]
    if (changed.length === 0) return
    this.#changed.clear()
    const places = changed.map(({ progress }) => progress)
    try {
      const written = await this.#store.transaction((tx) => writeCursors(tx, places), {
        isolation: 'read-committed',
        timeoutMs: WRITE_TIMEOUT_MS,
      })
      changed.forEach((subscription, i) => {
        const place = places[i] as CursorProgress
        if (written.has(place.id)) subscription.stored(place)
        else subscription.lose(wentBack())
      })
    } catch (error) {
      for (const subscription of changed) subscription.lose(error)
      throw error
    }
  }
}
