import { orAbort } from '../../core/time/abort.ts'
import type { Life } from '../../primitives/worker/background.ts'
import type { AnySaga } from '../definition/definition.ts'

/** Starts sagas that a poll has found to be wanted. Works beside the poll, so that a backlog delays no claim and no other kind. */
export class BesidePoll {
  readonly #life: Life
  readonly #description: string
  readonly #work: (saga: AnySaga) => Promise<void>
  readonly #running = new Set<AnySaga>()

  constructor(life: Life, description: string, work: (saga: AnySaga) => Promise<void>) {
    this.#life = life
    this.#description = description
    this.#work = work
  }

  /** Call it whenever a poll has found work for `saga`. */
  found(saga: AnySaga): void {
    if (this.#running.has(saga)) return
    this.#running.add(saga)
    void this.#retry(saga).finally(() => this.#running.delete(saga))
  }

  async #retry(saga: AnySaga): Promise<void> {
    const { stopping, clock } = this.#life
    const activity = this.#life.activity(
      `${this.#description} "${saga.name}"`,
      { maxDelayMs: 2_000 },
      { delaysReady: false },
    )
    while (!stopping.aborted) {
      try {
        await orAbort(this.#work(saga), stopping)
        activity.succeeded()
        break
      } catch (error) {
        if (!stopping.aborted) await clock.sleep(activity.failed(error), stopping).catch(() => {})
      }
    }
    activity.ended()
  }
}
