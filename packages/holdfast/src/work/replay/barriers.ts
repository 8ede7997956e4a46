import { createParticipant, type Participant, STEP_RETENTION_MS } from '../../participant/participant.ts'
import type { Store } from '../../store/store.ts'
import type { AnySaga } from '../definition/definition.ts'

/** Outlives a runner, because each drain has a new one. */
const used = new WeakMap<AnySaga, Set<Store>>()

/**
 * Keeps one barrier per store and kind of saga, to detect duplicate steps. A transaction step needs a barrier if it cannot
 * commit together with the saga's journal.
 */
export class Barriers {
  readonly #sagas: readonly AnySaga[]

  constructor(sagas: readonly AnySaga[]) {
    this.#sagas = sagas
  }

  of(store: Store, name: string): Participant {
    const saga = this.#sagas.find((one) => one.name === name)
    // The barrier needs its rows to reject late attempts, however soon the saga itself is deleted.
    const retentionMs = Math.max(
      saga?.options.retentionMs ?? 0,
      saga?.options.failureRetentionMs ?? 0,
      STEP_RETENTION_MS,
    )
    if (saga !== undefined) used.set(saga, (used.get(saga) ?? new Set()).add(store))
    return createParticipant(store, `saga/${name}`, retentionMs)
  }
}

/** Returns the stores in which this process has used a barrier of the saga. */
export function barrierStoresOf(saga: AnySaga): Store[] {
  return [...(used.get(saga) ?? [])]
}
