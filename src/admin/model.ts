import type { ActionBatch, ActionPlan, ActionReport, ActionRequest, AuditEntry } from './model/actions.ts'
import type { DeadLetterDetails, DeadLetterSummary, DeadLetterViewFilter } from './model/dead-letters.ts'
import type { Groups, Page, Paging } from './model/lists.ts'
import type { LocksAndLeases } from './model/locks.ts'
import type { DeliveryOverview, MessageDetails, MessageQuery, WaitingMessage } from './model/messages.ts'
import type { FoundItems, Overview } from './model/overview.ts'
import type { ConflictDetails, ConflictSelection, ConflictSummary, ReplicaView } from './model/replicas.ts'
import type { TwoPhaseView } from './model/two-phase.ts'
import type {
  BlockingSession,
  DatabaseView,
  FailureGroup,
  FenceView,
  History,
  HistoryQuery,
  KindView,
  RetainedEvents,
  ScheduleQuery,
  ScheduleView,
  WorkerView,
} from './model/work.ts'
import type { ListedWork, WorkCounts, WorkDetailsView, WorkGroup, WorkSelection } from './model/work-items.ts'

export type * from './model/actions.ts'
export type { Content, ContentOrigin, ErrorView, Redact } from './model/content.ts'
export type * from './model/dead-letters.ts'
export type { Lag } from './model/lag.ts'
export type * from './model/lists.ts'
export type * from './model/locks.ts'
export type * from './model/messages.ts'
export type * from './model/overview.ts'
export type * from './model/replicas.ts'
export type * from './model/two-phase.ts'
export type * from './model/work.ts'
export type * from './model/work-items.ts'

/**
 * The operators' reads and actions. The studio and the command line use them too. All values are
 * JSON-serializable, and `model/` imports nothing of Node, so browser code can use it. Times are
 * measured on the store's clock.
 *
 * Every method validates its argument, so a server may pass untrusted JSON. Invalid input throws
 * CONFIG_INVALID. A null result means that the item does not exist, or that the database was never migrated.
 *
 * Errors form one group if their innermost cause has the same name and code. An HTTP status counts as a code.
 * The database's errors also differ by their constraint or column, and errors without a code by the line that
 * threw them.
 *
 * For the history, each worker adds its counts on the minute, and when it stops or ends a drain. A process
 * that is killed loses those of its last minute. Rows are deleted after 24 hours.
 *
 * | figure | meaning |
 * | --- | --- |
 * | handled | handled events, and completed jobs and sagas |
 * | retried | failed attempts that are followed by a retry |
 * | failed | dead letters, and work that failed or became stuck. The chart Failed attempts adds the retried ones |
 * | backlog | work that is due or waits for a retry. A delay or a sleep does not count until it has passed |
 * | lag | for how long the oldest item had been due. It is unknown while no worker runs |
 *
 * One running worker counts the backlog of all kinds at the end of each minute, exactly up to a million for
 * each. Open pages only read that count. If no worker runs, or workers only drain, the backlog is unknown.
 * The rate is an average over the minutes since the backlog last changed its direction, and over at most
 * five. A kind shows no backlog if its workers handle that much within five seconds.
 */
export interface Admin {
  /** Names the database and the schema. */
  database(): Promise<DatabaseView>
  /** Returns the overview for the studio's start page. */
  overview(): Promise<Overview>
  /** Finds jobs, sagas, dead letters, waiting messages and locks by id or key. */
  find(text: string): Promise<FoundItems>

  /** Returns the backlog of each outbox and consumer group. */
  delivery(): Promise<DeliveryOverview>
  /** Lists the messages that wait, with the reason. */
  messages(query: MessageQuery): Promise<Page<WaitingMessage> | null>
  /** Returns one waiting message with its payload. */
  message(id: string): Promise<MessageDetails | null>

  /**
   * Finds the events with a given key that the database queue still retains, including those that were
   * already handled.
   */
  events(query: {
    readonly key: string
    /** The `next` value of the previous page. Default: the first page. */
    readonly after?: string
  }): Promise<RetainedEvents | null>

  /** Groups dead letters, and stuck and failed work, by their innermost cause. */
  failures(): Promise<Groups<FailureGroup> | null>
  /** Lists dead letters, newest first. */
  deadLetters(query?: ListQuery<DeadLetterViewFilter>): Promise<Page<DeadLetterSummary> | null>
  /** Returns one dead letter with its payload and error. */
  deadLetter(id: string): Promise<DeadLetterDetails | null>

  /** Counts jobs and other work items in groups. */
  workGroups(): Promise<Groups<WorkGroup> | null>
  /** Lists jobs and other work items, newest first. */
  work(query?: ListQuery<WorkSelection>): Promise<Page<ListedWork> | null>
  /** Counts the matches of a filter in each state. */
  workCounts(filter?: WorkSelection): Promise<WorkCounts | null>
  /** Returns one work item with its timeline. */
  workItem(id: string): Promise<WorkDetailsView | null>

  /** Lists the consumers and the kinds of work, with their processes. */
  workers(): Promise<readonly WorkerView[] | null>
  /** Like `workers`, with the counts of each state and the latest throughput. Includes kinds that no worker has ever run. */
  kinds(): Promise<readonly KindView[] | null>
  /** Lists the schedules with their last and next tick, ordered by name. */
  schedules(query?: ScheduleQuery): Promise<readonly ScheduleView[] | null>
  /** Returns the throughput, failures and lag of the last 24 hours. */
  history(query?: HistoryQuery): Promise<History | null>
  /** Lists the PostgreSQL sessions that hold locks for which other sessions are waiting. */
  blockers(): Promise<readonly BlockingSession[]>
  /** Lists the 100 fences with the highest tokens. */
  fences(): Promise<readonly FenceView[] | null>

  /** Lists held locks and leases. Pass `name` to include that lock even if the list is truncated. */
  locks(name?: string): Promise<LocksAndLeases>
  /** Lists the unfinished two-phase transactions. */
  twoPhase(): Promise<TwoPhaseView | null>
  /** Returns null if the store is not a replica. */
  replicas(): Promise<ReplicaView | null>
  /** Lists conflicts between replicas, newest first. */
  conflicts(query?: ListQuery<ConflictSelection>): Promise<Page<ConflictSummary> | null>
  /** Returns both sides of one conflict, and the decision. */
  conflict(id: string): Promise<ConflictDetails | null>
  /** Lists the entries of the audit log, newest first. */
  audit(query?: Paging): Promise<Page<AuditEntry> | null>

  /**
   * Applies an action to all items that match now, and records it in the audit log. A dry run writes nothing.
   * @throws CONFIG_INVALID if the filter is empty, or has a field that is `undefined`
   * @throws ERASURE_INCOMPLETE if `data.erase` had to keep some data. It has erased the rest.
   * @throws the error of an item that could not be changed. Earlier items stay changed.
   */
  run(
    request: ActionRequest,
    options: Actor & {
      /** Reports what the action would do, and writes nothing. Default false. */
      readonly dryRun?: boolean
    },
  ): Promise<ActionReport>
  /**
   * Counts the items to which the action applies, and stores them as a plan that is valid for an hour. Does
   * not change the items.
   * @throws CONFIG_INVALID if the filter is empty, or has a field that is `undefined`
   */
  plan(request: ActionRequest, by: Actor): Promise<ActionPlan>
  /**
   * Runs the next batch of a plan. Call it until the result has `isDone`. The cursor is kept in the store, so
   * no item is handled twice.
   * @throws CONFIG_INVALID if the plan has expired, or belongs to another action or actor
   */
  act(plan: Pick<ActionPlan, 'id' | 'action'>, by: Actor): Promise<ActionBatch>
}

export interface ListQuery<Filter> extends Paging {
  /** All given fields must match. Empty strings and lists are invalid. */
  readonly filter?: Filter
}

export interface Actor {
  /** The operator's name for the audit log, at most 200 characters. */
  readonly actor: string
}
