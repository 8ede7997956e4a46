import { refuseRisks } from '../../work/operator/risks.ts'
import type { ItemResult } from '../model.ts'
import type { PageRequest } from '../paging/scan.ts'

/**
 * An item that a bulk action has selected. `seen` is a snapshot from the time of planning, which lets the
 * action skip items that have changed. The snapshot contains:
 * - for a dead letter, the time of the failure
 * - for a work item, its incarnation, which distinguishes it from a later item with the same id
 * - for a lock, its holders
 * - for a two-phase transaction, the name of its decision log
 * - for a session, the start of its transaction
 * - for a fence, its token
 */
export type Item = readonly [id: string, seen: string]

export interface Selected {
  readonly items: Item[]
  readonly note: string | null
  /**
   * The items that match the filter, but to which the action cannot be applied. They are not among `items`.
   */
  readonly refused?: readonly ItemResult[]
  readonly warnings?: readonly string[]
  readonly needsForce?: boolean
  /**
   * The names of the selected kinds of work. If the action sends a value, such as a signal's payload,
   * `redact` checks it under each of these names.
   */
  readonly workNames?: readonly string[]
}

export interface Targets {
  /** The number of items per call of `change`, and per batch. */
  readonly sizes: { readonly change: number; readonly batch: number }
  /**
   * Set this to fetch a large selection batch by batch instead of storing it in the plan. `select` must
   * ignore items newer than `asOfMs`, and `seen` must begin with the item's timestamp.
   */
  readonly canContinue?: boolean
  /** Returns the items that were eligible for the action at the time `asOfMs`, oldest first. */
  select(page: PageRequest, asOfMs: number): Promise<Selected>
  change(items: readonly Item[]): Promise<ItemResult[]>
  /** Returns a readable name for each id. Needed only if the ids mean nothing to an operator. */
  labels?(ids: readonly string[]): Promise<ReadonlyMap<string, string> | null>
}

export function resultsOf(items: readonly Item[], changed: readonly string[]): ItemResult[] {
  const done = new Set(changed)
  return items.map(([id]) =>
    done.has(id)
      ? { id, outcome: 'done', reason: null }
      : {
          id,
          outcome: 'skipped',
          reason: 'the item has changed or was deleted since the action was planned',
        },
  )
}

export function skippedForRisks(id: string, risks: readonly string[]): ItemResult {
  const { refusal: reason, ...about } = refuseRisks(risks)
  return { id, outcome: 'skipped', reason, ...about }
}
