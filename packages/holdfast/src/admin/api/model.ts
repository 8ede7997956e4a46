import type { ActionBatch, ActionPlan, ActionRequest, AuditEntry } from './model/actions.ts'
import type {
  DeadLetterDetails,
  DeadLetterGroup,
  DeadLetterSummary,
  DeadLetterViewFilter,
} from './model/dead-letters.ts'
import type { Groups, Page, Paging } from './model/lists.ts'
import type { LocksAndLeases } from './model/locks.ts'
import type { DeliveryOverview, MessageDetails, MessageQuery, WaitingMessage } from './model/messages.ts'
import type { FoundItems, Now } from './model/overview.ts'
import type { ConflictDetails, ConflictSelection, ConflictSummary, ReplicaView } from './model/replicas.ts'
import type { SagaDetailsView, SagaGroup, SagaSelection, SagaSummary } from './model/sagas.ts'
import type { TwoPhaseView } from './model/two-phase.ts'

export type * from './model/actions.ts'
export type * from './model/content.ts'
export type * from './model/dead-letters.ts'
export type * from './model/lists.ts'
export type * from './model/locks.ts'
export type * from './model/messages.ts'
export type * from './model/overview.ts'
export type * from './model/replicas.ts'
export type * from './model/sagas.ts'
export type * from './model/two-phase.ts'

/**
 * The interface that `createOperations` returns. All values are JSON-serializable, and `model/` imports no
 * other code, so browser code can use its types. Times are measured on the store's clock.
 *
 * Every method validates its argument, so a server may pass untrusted JSON. Invalid input throws
 * CONFIG_INVALID. A null result means that the item does not exist, or that its tables are not installed.
 */
export interface Operations {
  /** Returns the overview for the studio's start page. */
  now(): Promise<Now>
  /** Finds sagas, dead letters, waiting messages and locks by id or key. */
  find(text: string): Promise<FoundItems>

  delivery(): Promise<DeliveryOverview>
  messages(query: MessageQuery): Promise<Page<WaitingMessage> | null>
  message(id: string): Promise<MessageDetails | null>

  deadLetterGroups(): Promise<Groups<DeadLetterGroup> | null>
  /** Lists dead letters, newest first. */
  deadLetters(query?: Query<DeadLetterViewFilter>): Promise<Page<DeadLetterSummary> | null>
  deadLetter(id: string): Promise<DeadLetterDetails | null>

  sagaGroups(): Promise<Groups<SagaGroup> | null>
  /** Lists sagas, newest first. */
  sagas(query?: Query<SagaSelection>): Promise<Page<SagaSummary> | null>
  saga(id: string): Promise<SagaDetailsView | null>

  /** Lists held locks and leases. Pass `name` to include that lock even if the list is truncated. */
  locks(name?: string): Promise<LocksAndLeases>
  twoPhase(): Promise<TwoPhaseView | null>
  /** Returns null if the store is not a replica. */
  replicas(): Promise<ReplicaView | null>
  /** Lists conflicts between replicas, newest first. */
  conflicts(query?: Query<ConflictSelection>): Promise<Page<ConflictSummary> | null>
  conflict(id: string): Promise<ConflictDetails | null>
  /** Lists the entries of the audit log, newest first. */
  audit(query?: Paging): Promise<Page<AuditEntry> | null>

  /**
   * Counts the items to which the action applies, and stores them as a plan that is valid for an hour. Does
   * not change the items.
   * @throws CONFIG_INVALID if the filter is empty
   */
  plan(request: ActionRequest, by: Actor): Promise<ActionPlan>
  /**
   * Runs the next batch of a plan. Call it until the result has `isDone`. The cursor is kept in the store, so
   * no item is handled twice.
   * @throws CONFIG_INVALID if the plan has expired, or belongs to another action or actor
   */
  act(plan: Pick<ActionPlan, 'id' | 'action'>, by: Actor): Promise<ActionBatch>
}

interface Query<Filter> extends Paging {
  /** All given fields must match. Empty strings and lists are invalid. */
  readonly filter?: Filter
}

interface Actor {
  /** The operator's name for the audit log, at most 200 characters. */
  readonly actor: string
}
