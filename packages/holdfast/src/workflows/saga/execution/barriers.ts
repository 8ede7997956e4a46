import type { Store } from '../../../store/store.ts'
import { createParticipant, type Participant, pruneParticipant } from '../../participant/participant.ts'

const NAME = 'saga'

/**
 * Keeps one barrier per store, to detect duplicate steps. A transaction step needs a barrier if it cannot
 * commit together with the saga's journal.
 */
export class Barriers {
  readonly #participants = new Map<Store, Participant>()

  get isEmpty(): boolean {
    return this.#participants.size === 0
  }

  of(store: Store): Participant {
    let participant = this.#participants.get(store)
    if (participant === undefined) {
      participant = createParticipant(store, NAME)
      this.#participants.set(store, participant)
    }
    return participant
  }

  async prune(options: { readonly olderThanMs: number; readonly signal: AbortSignal }): Promise<void> {
    for (const store of this.#participants.keys()) await pruneParticipant(store, NAME, options)
  }
}
