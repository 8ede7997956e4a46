import type { Handlers, Routes } from './http.ts'

/** A running service of any version. */
export interface Service {
  readonly routes: Routes
  readonly handlers?: Handlers
  /** Counts the service's unfinished work, excluding messages that still wait in the queue. */
  inFlight(): Promise<number>
  stop(): Promise<void>
}
