import type { OwnTransaction } from 'holdfast'
import type { ServiceParts } from '../holdfast/context.ts'
import type { Hf } from '../shared/open-holdfast.ts'
import type { SagaMechanism } from './without.ts'

/** The faults that the demo injects into a service of the saga version. */
export interface SagaFaults {
  /** Calls another service by name. Requests may be delayed or duplicated. */
  readonly fetch: typeof fetch
  /** Lets the commit of a saga step's transaction fail. Call it after the last write. */
  injectCommitFault(tx: OwnTransaction): void
  /** The mechanism that is disabled in this run, if any. */
  readonly without: SagaMechanism | undefined
  /** The attempts to find a courier before the command becomes a dead letter. Default 100. */
  readonly courierAttempts?: number
}

/** Defines a service with Holdfast's public API. */
export type SagaService = (hf: Hf, faults: SagaFaults) => ServiceParts
