import type { DeadLetterViewFilter } from './dead-letters.ts'
import type { Count } from './lists.ts'
import type { LockFilter } from './locks.ts'
import type { SagaSelection } from './sagas.ts'

/** A filter needs at least one field. Only `{ all: true }` selects everything. */
export type ActionTarget<Filter> = Filter | { readonly all: true }

export type ActionRequest =
  | {
      readonly action: 'dead-letters.retry' | 'dead-letters.purge'
      readonly filter: ActionTarget<DeadLetterViewFilter>
    }
  | {
      readonly action: 'sagas.retry' | 'sagas.compensate' | 'sagas.cancel' | 'sagas.purge'
      readonly filter: ActionTarget<SagaSelection>
    }
  | { readonly action: 'sagas.skip'; readonly filter: ActionTarget<SagaSelection>; readonly result?: unknown }
  | {
      readonly action: 'sagas.signal'
      readonly filter: ActionTarget<SagaSelection>
      readonly name: string
      readonly payload?: unknown
    }
  /** Releases locks. A holder keeps its lock if it acquired the lock after the action was planned. */
  | { readonly action: 'locks.release'; readonly filter: ActionTarget<LockFilter> }
  | {
      readonly action: 'two-phase.recover'
      readonly filter: ActionTarget<{ readonly ids: readonly string[] }>
    }

export type ActionName = ActionRequest['action']

export interface ActionPlan {
  readonly id: string
  readonly action: ActionName
  readonly count: Count
  /** The ids of the first ten items. Dead letters are shown by topic and key instead. */
  readonly sample: readonly string[]
  /** A notice for the operator if the plan does not cover all matching items, otherwise null. */
  readonly note: string | null
}

export interface ItemResult {
  readonly id: string
  /** The topic and key of a dead letter. The audit log does not store them. */
  readonly label?: string
  /**
   * `skipped`: the action does not apply to the item in its current state.
   * `failed`: the action had no effect.
   * `unknown`: the action may have taken effect.
   */
  readonly outcome: 'done' | 'skipped' | 'failed' | 'unknown'
  readonly reason: string | null
}

export type Totals = Readonly<Record<ItemResult['outcome'], number>>

export interface ActionBatch {
  readonly results: readonly ItemResult[]
  /** The totals of all batches so far. */
  readonly totals: Totals
  readonly isDone: boolean
}

export interface AuditEntry {
  readonly id: string
  readonly atMs: number
  readonly actor: string
  /** An `ActionName`, or an action that only the command line has. */
  readonly action: string
  /** The filter as JSON. It never contains the payload of a signal or the result of a step. */
  readonly filter: string
  readonly totals: Totals
  /** At most 100 results. Successful results come last. */
  readonly results: readonly ItemResult[]
  /** False if the action still runs or was interrupted. */
  readonly isDone: boolean
}
