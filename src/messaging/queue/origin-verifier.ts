/**
 * Rejects a batch if the database has failed over since the relay read it. This matters if the outbox and the
 * queue share a database.
 *
 * Example: a relay has sent and deleted message 1 of a key, and has read message 2. Then a lagging standby
 * takes over. On the standby, message 1 is still in the outbox, and message 2 may not exist at all. Appending
 * message 2 would break the order, or publish a message whose transaction was lost.
 *
 * A `serverRun` identifies a server process, and changes after a restart or failover. The queue cannot know
 * whether the two stores are the same database. So it first reads its own `serverRun`, and then checks that
 * the outbox's `serverRun` has not changed since the batch was read. The result is cached until either value
 * changes.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import { within } from '../../core/time/timer.ts'
import { readServerRun } from '../../store/server-run.ts'
import type { Store } from '../../store/store.ts'
import type { BatchOrigin } from '../broker/broker.ts'

/** The size limit of the cache. In practice, a process uses far fewer outbox servers. */
const ORIGINS_MAX = 100

export class OriginVerifier {
  readonly #store: Store
  /** Maps an outbox's `serverRun` to the queue's `serverRun` at the time of the check. */
  readonly #confirmed = new Map<number, number>()

  constructor(store: Store) {
    this.#store = store
  }

  /**
   * Returns the queue's `serverRun`. Pass it to `append`, which uses it to detect a later failover.
   * @throws STORE_UNAVAILABLE if the outbox's server has restarted or failed over since the batch was read
   */
  async confirm(origin: BatchOrigin, timeoutMs: number): Promise<number> {
    const known = this.#confirmed.get(origin.serverRun)
    if (known !== undefined) return known
    const timedOut = () =>
      new HoldfastError('STORE_UNAVAILABLE', { reason: 'the server did not reply in time' })
    return within(this.#store.clock, timeoutMs, this.#ask(origin), timedOut)
  }

  async #ask(origin: BatchOrigin): Promise<number> {
    const own = await readServerRun(this.#store)
    if (own !== origin.serverRun && !(await origin.isCurrent())) throw serverChanged()
    if (this.#confirmed.size >= ORIGINS_MAX) this.clear()
    this.#confirmed.set(origin.serverRun, own)
    return own
  }

  /** Clears the cache. Call it after a failed append, because the queue's server may have failed over. */
  clear(): void {
    this.#confirmed.clear()
  }
}

export function serverChanged(): HoldfastError<'STORE_UNAVAILABLE'> {
  return new HoldfastError('STORE_UNAVAILABLE', {
    reason:
      'the server has restarted or failed over since the worker read the batch; it will read the batch again',
  })
}
