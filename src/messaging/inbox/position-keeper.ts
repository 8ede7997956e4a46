/**
 * Keeps the position of a subscription to Kafka or NATS in the store.
 *
 * The broker's own position is not enough. It outlives the commits that it stands for if the store fails over or is
 * restored, and Kafka deletes it after a week. The stored position is written after the commits that it covers, so a store
 * that goes back in time also goes back to an earlier position, and the next subscription rereads from there.
 *
 * Invariant: a position is only written to the server on which its messages have committed. After a failover, the write
 * fails and ends the subscription. A quiet partition writes nothing, so it watches for another server instead. Otherwise
 * its lost messages would wait for the next new one.
 */
import { orAbort } from '../../core/time/abort.ts'
import { recentServerRun } from '../../store/server-run.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { GroupPosition, LogPlace } from '../broker/broker.ts'
import { type ConsumerSession, savePosition } from './sessions.ts'

const SAVE_MS = 1_000

/** A stop waits for the write in flight, so its timeout is short. */
const WRITE_MS = 2_000

/** An unchanged position is written again after this time, so that its age tells for how long nobody has been reading. */
const REFRESH_MS = 3_600_000

interface KeeperOptions {
  readonly store: Store
  readonly session: ConsumerSession
  readonly serverRun: number
  readonly read: () => GroupPosition | undefined
}

export class PositionKeeper {
  readonly #options: KeeperOptions
  #saved: { readonly next: LogPlace; readonly summary: string; readonly atMs: number } | undefined
  #running: Promise<void> = Promise.resolve()

  constructor(options: KeeperOptions) {
    this.#options = options
  }

  /**
   * Saves the position now, and then whenever it changes, until `signal` aborts. Calls `lose` if the subscription must end.
   */
  async start(signal: AbortSignal, lose: () => void): Promise<void> {
    // A failed write is repeated in the next round. The lease's renewal reports outages of the store.
    const save = () => this.#saveIfDue(signal).catch(() => true)
    const keepSaving = async () => {
      do await this.#options.store.clock.sleep(SAVE_MS, signal)
      while (await save())
      lose()
    }
    if (await save())
      this.#running = keepSaving().catch(() => {}) // only the abort rejects
    else lose()
  }

  /** Resolves when no write is in flight any more, after the signal of `start` has aborted. */
  get stopped(): Promise<void> {
    return this.#running
  }

  /** Saves the final position and closes the session. Returns false if it has done neither. */
  async saveLast(tx: Transaction): Promise<boolean> {
    const position = this.#options.read()
    return position !== undefined && this.#write(tx, position, true)
  }

  /** Returns false if the store has rejected the position. */
  async #saveIfDue(signal: AbortSignal): Promise<boolean> {
    const { store, read, serverRun } = this.#options
    const position = read()
    if (position === undefined) return true
    const summary = `${position.next.offset} ${position.unacknowledged}`
    const atMs = store.clock.monotonic()
    const isSaved = this.#saved?.summary === summary && atMs - this.#saved.atMs < REFRESH_MS
    if (isSaved && (await orAbort(recentServerRun(store), signal)) === serverRun) return true
    const write = (tx: Transaction) => this.#write(tx, position, false)
    if (!(await store.transaction(write, { isolation: 'read-committed', timeoutMs: WRITE_MS }))) return false
    this.#saved = { next: position.next, summary, atMs }
    return true
  }

  #write(tx: Transaction, position: GroupPosition, isLast: boolean): Promise<boolean> {
    const { session, serverRun } = this.#options
    return savePosition(tx, session, { position, serverRun, replaces: this.#saved?.next, isLast })
  }
}
