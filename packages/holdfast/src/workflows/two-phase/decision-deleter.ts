import { asOwnWork } from '../../core/diagnostics/channels.ts'
import type { Log } from '../../core/diagnostics/log.ts'
import { type Alarm, after } from '../../core/time/timer.ts'
import type { Store } from '../../store/store.ts'
import { deleteDecisions } from './decision-log.ts'

const BATCH = 500
const AFTER_MS = 1_000

/**
 * Deletes the decisions of fully committed transactions in batches. If the process exits first, recovery
 * marks the decisions as finished and prunes them after `retentionMs`.
 */
export class DecisionDeleter {
  readonly #store: Store
  readonly #log: Log
  #ids: string[] = []
  #alarm: Alarm | undefined
  #flushing: Promise<void> = Promise.resolve()

  constructor(store: Store, log: Log) {
    this.#store = store
    this.#log = log
  }

  add(id: string): void {
    this.#ids.push(id)
    if (this.#ids.length >= BATCH) void this.flush()
    else this.#alarm ??= after(this.#store.clock, AFTER_MS, () => void this.flush(), { idle: true })
  }

  /** Deletes the queued decisions. Never rejects, because a leftover decision is harmless. */
  flush(): Promise<void> {
    this.#alarm?.cancel()
    this.#alarm = undefined
    const ids = this.#ids.splice(0)
    if (ids.length > 0) {
      this.#flushing = this.#flushing.then(() =>
        asOwnWork(() => deleteDecisions(this.#store, ids)).catch((error: unknown) => {
          this.#log.debug('could not delete finished decisions', { error })
        }),
      )
    }
    return this.#flushing
  }
}
