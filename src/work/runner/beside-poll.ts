import { orAbort } from '../../core/time/abort.ts'
import type { Life } from '../../primitives/worker/background.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'

/**
 * Runs a task that a poll has found for a kind, such as starting its requested items or its scheduled runs.
 * The task runs in the background, so that a long one delays neither claims nor other kinds. It runs at most
 * once at a time for each kind, and is retried until it succeeds.
 */
export class BesidePoll {
  readonly #life: Life
  readonly #description: string
  readonly #work: (definition: ResolvedDefinition) => Promise<void>
  readonly #running = new Set<ResolvedDefinition>()

  constructor(life: Life, description: string, work: (definition: ResolvedDefinition) => Promise<void>) {
    this.#life = life
    this.#description = description
    this.#work = work
  }

  /** Call it whenever a poll has found work for `definition`. */
  found(definition: ResolvedDefinition): void {
    if (this.#running.has(definition)) return
    this.#running.add(definition)
    void this.#retry(definition).finally(() => this.#running.delete(definition))
  }

  async #retry(definition: ResolvedDefinition): Promise<void> {
    const { stopping, clock } = this.#life
    const activity = this.#life.activity(
      `${this.#description} "${definition.name}"`,
      { maxDelayMs: 2_000 },
      { delaysReady: false },
    )
    while (!stopping.aborted) {
      try {
        await orAbort(this.#work(definition), stopping)
        activity.succeeded()
        break
      } catch (error) {
        if (!stopping.aborted) await clock.sleep(activity.failed(error), stopping).catch(() => {})
      }
    }
    activity.ended()
  }
}
