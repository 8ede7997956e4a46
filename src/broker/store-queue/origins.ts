/**
 * Keeps a batch from crossing a failover if the outbox and the queue share a database.
 *
 * A relay reads message 2 of a key after message 1 was stored and deleted. Then a lagging standby takes over: it has message 1
 * in the outbox again, and may not have message 2 at all. Appending the batch there would break the order or invent a message.
 *
 * The queue cannot know whether the two stores are one database. It therefore reads the run of the queue's server, and then asks
 * whether the relay's server is still in the run that returned the batch. The answer holds until one of the two runs ends.
 */
import { HoldfastError } from '../../core/errors.ts'
import { within } from '../../core/timer.ts'
import { readServerRun } from '../../store/server-run.ts'
import type { Store } from '../../store/store.ts'
import type { BatchOrigin } from '../broker.ts'

/** Far more than the number of outbox servers that one process relays from. */
const ORIGINS_MAX = 100

export class Origins {
  readonly #store: Store
  /** From the run of an outbox's server to the run of the queue's server. */
  readonly #confirmed = new Map<number, number>()

  constructor(store: Store) {
    this.#store = store
  }

  /**
   * Returns the only run of the queue's server that may store the batch.
   * @throws STORE_UNAVAILABLE if the batch comes from a former server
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

  /** Call it after a failed append, because the queue's server may be another one now. */
  clear(): void {
    this.#confirmed.clear()
  }
}

export function serverChanged(): HoldfastError<'STORE_UNAVAILABLE'> {
  return new HoldfastError('STORE_UNAVAILABLE', {
    reason:
      'the server has restarted or failed over since the relay read the batch; the relay reads it again',
  })
}
