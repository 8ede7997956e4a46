import { asOwnWork } from '../core/channels.ts'
import type { Log } from '../core/log.ts'
import { type Alarm, after } from '../core/timer.ts'
import type { Store } from '../store/index.ts'
import { deleteDecisions } from './log.ts'

const BATCH = 500
const AFTER_MS = 1_000

/**
 * Deletes decisions that this process has carried out, many with one statement. If the process ends before, recovery marks
 * the decisions as finished and deletes them after the window.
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

  /** Never rejects, because a decision that is not deleted only costs a row. */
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
