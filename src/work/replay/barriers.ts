import { createParticipant, type Participant, STEP_RETENTION_MS } from '../../participant/participant.ts'
import type { Store } from '../../store/store.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'

/**
 * The stores in which each kind of saga has used a barrier, so that the cleanup finds their rows. It is kept
 * outside the runner, because each drain creates a new runner.
 */
const used = new WeakMap<ResolvedDefinition, Set<Store>>()

/**
 * Keeps one barrier per store and kind of saga, to detect duplicate steps. A transaction step needs a barrier
 * if it cannot commit together with the saga's journal.
 */
export class Barriers {
  readonly #definitions: readonly ResolvedDefinition[]

  constructor(definitions: readonly ResolvedDefinition[]) {
    this.#definitions = definitions
  }

  of(store: Store, name: string): Participant {
    const definition = this.#definitions.find((one) => one.name === name)
    // The barrier needs its rows to reject late attempts. So they are kept for at least `STEP_RETENTION_MS`,
    // even if the saga itself is deleted sooner.
    const retentionMs = Math.max(
      definition?.options.retentionMs ?? 0,
      definition?.options.failureRetentionMs ?? 0,
      STEP_RETENTION_MS,
    )
    if (definition !== undefined) used.set(definition, (used.get(definition) ?? new Set()).add(store))
    return createParticipant(store, `work/${name}`, retentionMs)
  }
}

/** Returns the stores in which this process has used a barrier of the saga. */
export function barrierStoresOf(definition: ResolvedDefinition): Store[] {
  return [...(used.get(definition) ?? [])]
}
