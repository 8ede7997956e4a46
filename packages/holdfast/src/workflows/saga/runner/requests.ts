/** A runner's part in the starts that SQL or Python have requested. See start-requests.ts. */
import { HoldfastError } from '../../../core/errors/errors.ts'
import { orAbort } from '../../../core/time/abort.ts'
import type { Life } from '../../../primitives/worker/background.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import type { AnySaga } from '../definition.ts'
import { never } from '../execution/active-calls.ts'
import type { SagaRun } from '../execution/saga-run.ts'
import type { RefusedStart } from '../journal/refused-start.ts'
import { checkRequest, startRequested } from '../start-requests.ts'

/** Works beside the runner's poll, so that a backlog of requests delays no claim and no other kind. */
export class RequestedStarts {
  readonly #store: Store
  readonly #life: Life
  readonly #running = new Map<AnySaga, Promise<void>>()

  constructor(store: Store, life: Life) {
    this.#store = store
    this.#life = life
  }

  /** Call it whenever a poll has found a request for `saga`. */
  found(saga: AnySaga): void {
    if (this.#running.has(saga)) return
    this.#running.set(
      saga,
      this.#start(saga).finally(() => this.#running.delete(saga)),
    )
  }

  async #start(saga: AnySaga): Promise<void> {
    const { stopping, clock } = this.#life
    const route = { source: this.#store, target: this.#store }
    const starting = this.#life.activity(
      `start requested sagas "${saga.name}"`,
      { maxDelayMs: 2_000 },
      { delaysReady: false },
    )
    while (!stopping.aborted) {
      try {
        await orAbort(startRequested(route, saga, stopping), stopping)
        starting.succeeded()
        break
      } catch (error) {
        if (!stopping.aborted) await clock.sleep(starting.failed(error), stopping).catch(() => {})
      }
    }
    starting.ended()
  }
}

/**
 * Runs in place of the code of a saga whose start was refused, and throws the reason. If the definition accepts
 * the input by now, as in a retry after a deploy, the saga gets that input and begins again under its limits.
 */
export async function runRefusedStart(run: SagaRun, saga: AnySaga, refused: RefusedStart): Promise<never> {
  if (refused.takenId !== undefined) {
    const reason = 'it was started with another name or input'
    throw new HoldfastError('SAGA_ID_TAKEN', { sagaId: refused.takenId, reason })
  }
  const { store } = run.env
  const { input, inputHash, key, flowKey } = await checkRequest(store, saga, refused)
  if (run.over) return never()
  run.addStatement((tx) =>
    tx.execute(sql`update ${store.table('saga')}
      set input = ${input}, input_hash = ${inputHash}, saga_key = ${key}, flow_key = ${flowKey}, begun = 0
      where id = ${run.id}`),
  )
  await run.park(Math.max(run.env.nowMs(), run.row.startedAtMs + (refused.options.delayMs ?? 0)))
  return never()
}
