import type { Runtime } from '../holdfast/runtime.ts'
import type { Handlers, Routes } from '../shared/http.ts'
import type { SagaMechanism } from './without.ts'

/** The dependencies of a service in the saga version. */
export interface SagaServiceContext extends Runtime {
  /** Calls another service by name. Requests may be delayed or duplicated. */
  readonly fetch: typeof fetch
  /** The mechanism that is disabled in this run, if any. */
  readonly without: SagaMechanism | undefined
}

/** Starts a service. `inFlight` counts its unfinished work other than messages. */
export type SagaService = (context: SagaServiceContext) => {
  readonly routes: Routes
  readonly handlers?: Handlers
  readonly inFlight?: () => Promise<number>
  readonly stop?: () => Promise<void>
}
