import type { WorkDefinition } from 'holdfast'
import type { Handlers, Routes } from '../shared/http.ts'
import type { Hf } from '../shared/open-holdfast.ts'
import type { Mechanism } from './without.ts'

/** The parts of a service. */
export interface ServiceParts {
  /** The list for the service's worker. */
  readonly work: readonly WorkDefinition[]
  readonly routes?: Routes
  readonly handlers?: Handlers
  /** Counts the service's unfinished work other than messages. */
  readonly inFlight?: () => Promise<number>
  readonly stop?: () => Promise<void>
}

/** Defines a service with Holdfast's public API. `without` is the mechanism that is disabled in this run. */
export type HoldfastService = (hf: Hf, without: Mechanism | undefined) => ServiceParts
