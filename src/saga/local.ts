import type { Store } from '../store/store.ts'
import type { Guard } from './journal-statements.ts'
import type { NewSaga, SagaState } from './rows.ts'

export interface SagaEnd {
  readonly state: SagaState
  readonly output: string | null
  readonly reason: string | null
}

/** What a runner offers to its process, so that a saga that starts here runs without a delay. */
export interface LocalRunner {
  /** A partition of this saga that the runner holds. */
  holds(name: string): Guard | undefined
  /** The same if the runner has room for one more saga. */
  room(name: string): Guard | undefined
  /**
   * Starts the saga with the next commit of the journal, and runs it if there is room. `exists`: a saga has the id. `rejected`: nothing was written, so the
   * caller uses a transaction. `unknown`: no reply arrived before the lease expired.
   */
  startSaga(saga: NewSaga, guard: Guard): Promise<'started' | 'exists' | 'rejected' | 'unknown'>
  /** Runs a saga that another transaction has committed. */
  offer(saga: NewSaga, guard: Guard | undefined): void
  /** Polls without a delay, because something has changed for this saga. */
  poke(id: string): void
  /** The end of a saga that is in memory here. */
  ended(id: string): Promise<SagaEnd> | undefined
}

const runners = new WeakMap<Store, Set<LocalRunner>>()

/** Returns a function that removes the runner. */
export function addRunner(store: Store, runner: LocalRunner): () => void {
  const list = runners.get(store) ?? new Set()
  runners.set(store, list)
  list.add(runner)
  return () => void list.delete(runner)
}

export function runnersOf(store: Store): Iterable<LocalRunner> {
  return runners.get(store) ?? []
}
