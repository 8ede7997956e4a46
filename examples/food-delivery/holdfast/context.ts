import type { OwnTransaction } from 'holdfast/legacy'
import type { Event, Topic } from '../shared/domain.ts'
import type { Routes } from '../shared/http.ts'
import type { Runtime } from './runtime.ts'
import type { Mechanism } from './without.ts'

/** The dependencies of a service in the Holdfast version. */
export interface HoldfastContext extends Pick<Runtime, 'store' | 'transaction' | 'read'> {
  /** Publishes through the outbox: the event is sent if, and only if, `tx` commits. */
  publish(tx: OwnTransaction, topic: Topic, event: Event): Promise<unknown>
  /** Handles each message of a topic once, in one transaction. */
  on<E extends Event>(
    topic: Topic,
    group: string,
    handle: (tx: OwnTransaction, event: E) => Promise<void>,
  ): void
  /** The mechanism that is disabled in this run, if any. */
  readonly without: Mechanism | undefined
}

/** Starts a service. `inFlight` counts its unfinished work other than messages. */
export type HoldfastService = (context: HoldfastContext) => {
  readonly routes: Routes
  readonly inFlight?: () => Promise<number>
  readonly stop?: () => Promise<void>
}
