import { asOwnWork } from '../core/diagnostics/channels.ts'
import type { Log } from '../core/diagnostics/log.ts'
import { type Alarm, after } from '../core/time/timer.ts'
import type { Store } from '../store/store.ts'
import { markFinished } from './decision-log.ts'

const BATCH = 500
const AFTER_MS = 1_000

/**
 * Marks the decisions of fully committed transactions as finished, in batches. If the process exits first,
 * recovery does so.
 */
export class DecisionFinisher {
  readonly #store: Store
  readonly #log: Log
  #logId = ''
  #ids: string[] = []
  #alarm: Alarm | undefined
  #flushing: Promise<void> = Promise.resolve()

  constructor(store: Store, log: Log) {
    this.#store = store
    this.#log = log
  }

  add(logId: string, id: string): void {
    if (logId !== this.#logId) void this.flush()
    this.#logId = logId
    this.#ids.push(id)
    if (this.#ids.length >= BATCH) void this.flush()
    else this.#alarm ??= after(this.#store.clock, AFTER_MS, () => void this.flush(), { idle: true })
  }

  /** Marks the queued decisions. Never rejects, because a leftover decision is harmless. */
  flush(): Promise<void> {
    this.#alarm?.cancel()
    this.#alarm = undefined
    const logId = this.#logId
    const ids = this.#ids.splice(0)
    if (ids.length > 0) {
      this.#flushing = this.#flushing.then(() =>
        asOwnWork(() => markFinished(this.#store, logId, ids, 'keep')).then(
          () => {},
          (error: unknown) => {
            this.#log.debug('could not mark decisions as finished', { error })
          },
        ),
      )
    }
    return this.#flushing
  }
}
