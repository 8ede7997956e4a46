/**
 * The interface that `createOperations` returns. All values are JSON-serializable, and this file has no
 * imports, so browser code can use its types. Times are measured on the store's clock.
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

  deadLetterGroups(): Promise<Groups<LetterGroup> | null>
  /** Lists dead letters, newest first. */
  deadLetters(query?: Query<LetterFilter>): Promise<Page<Letter> | null>
  deadLetter(id: string): Promise<LetterDetails | null>

  sagaGroups(): Promise<Groups<SagaGroup> | null>
  /** Lists sagas, newest first. */
  sagas(query?: Query<SagaSelection>): Promise<Page<SagaSummary> | null>
  saga(id: string): Promise<SagaStory | null>

  locks(): Promise<LocksAndLeases>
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

// --- common ------------------------------------------------------------------------------------------------------------

/** A row count. If `isCapped` is true, the real number may be higher, and the studio shows "10,000+". */
export interface Count {
  readonly value: number
  readonly isCapped: boolean
}

interface Paging {
  /** The `next` value of the previous page. */
  readonly after?: string
  /** The page size. Default 50, at most 200. */
  readonly limit?: number
}

interface Query<Filter> extends Paging {
  /** All given fields must match. Empty strings and lists are invalid. */
  readonly filter?: Filter
}

export interface Page<Item> {
  readonly items: readonly Item[]
  readonly next: string | null
  /** The number of matches on all pages together. */
  readonly total: Count
  /** A notice for the operator if only some rows were searched, otherwise null. */
  readonly note: string | null
  readonly nowMs: number
}

export interface Groups<Group> {
  readonly groups: readonly Group[]
  /** True if some groups were omitted. */
  readonly hasMore: boolean
  readonly total: Count
}

/** Application data, such as a payload, after redaction. All application data is returned in this type. */
export interface Content {
  /** The value as text, usually JSON. Null if the value is too large or was redacted. */
  readonly text: string | null
  readonly withheld: 'too-large' | 'redacted' | null
}

export interface ContentOrigin {
  readonly kind: 'payload' | 'headers' | 'input' | 'output' | 'result' | 'signal' | 'conflict'
  /** The topic, the name of the saga, or the collection. */
  readonly name: string
}

/**
 * Receives the parsed JSON, or the raw text if it is not JSON, and returns the value to show. The value is
 * hidden if the function throws, or returns undefined or a promise. Ids, keys, error messages and stack
 * traces are not passed to this function.
 */
export type Redact = (value: unknown, origin: ContentOrigin) => unknown

// --- now ---------------------------------------------------------------------------------------------------------------

export interface Now extends DeliveryOverview {
  readonly deadLetters: Groups<LetterGroup> | null
  /** The counts of the sagas that have not ended. */
  readonly sagas: Groups<SagaGroup> | null
  /** The five locks that have been held longest. */
  readonly locks: readonly HeldLockView[] | null
  readonly twoPhase: {
    /** The number of commit or abort decisions that at least one participant has not applied yet. */
    readonly open: number
    /** The number of prepared transactions in this database. */
    readonly prepared: number
    readonly oldestAgeMs: number
  } | null
  /** The number of conflicts between replicas in the last 24 hours. */
  readonly conflicts: Count | null
  readonly warnings: readonly Warning[]
}

/** Reports work that no process handles or, if `kind` is `unreadable`, tables that could not be read. */
export interface Warning {
  readonly kind:
    | 'outbox'
    | 'group'
    | 'parked'
    | 'topic'
    | 'empty-topic'
    | 'retry'
    | 'two-phase'
    | 'saga'
    | 'unreadable'
  /** A `note` describes a situation that may be intended. */
  readonly level: 'note' | 'warning'
  readonly subject: string
  readonly found: string
  readonly advice: string
}

/** Search results, at most 20 of each kind. Exact matches come before substring matches. */
export interface FoundItems {
  readonly sagas: readonly SagaSummary[]
  readonly deadLetters: readonly Letter[]
  readonly messages: readonly WaitingMessage[]
  readonly locks: readonly HeldLockView[]
  /** Messages for the operator that explain why the results may be incomplete. */
  readonly notes: readonly string[]
  readonly nowMs: number
}

// --- outbox and queue --------------------------------------------------------------------------------------------------

export interface DeliveryOverview {
  readonly outboxes: readonly OutboxView[] | null
  readonly queueGroups: readonly QueueGroupView[] | null
  readonly parked: readonly ParkedView[] | null
  readonly nowMs: number
}

export interface OutboxView {
  readonly name: string
  readonly ready: Count
  /** Messages that the broker refused, and later messages with the same key. */
  readonly blocked: Count
  /** The number of messages that the broker refused, without the messages that only wait behind them. */
  readonly failing: number
  readonly delayed: Count
  /** The lag: the age of the oldest ready or blocked message. */
  readonly oldestAgeMs: number
}

interface QueueGroupView {
  readonly topic: string
  readonly group: string
  readonly backlog: number
  readonly oldestAgeMs: number
}

export interface ParkedView {
  /** The consumer group, as `inbox/<group>`. */
  readonly source: string
  readonly topic: string
  readonly messages: Count
  readonly oldestAgeMs: number
}

/**
 * The reason why a message waits:
 * - `ready`: it is in an outbox and waits for the relay.
 * - `blocked`: the broker refused this message, or an earlier one with the same key.
 * - `delayed`: it was published with a delay.
 * - `queued`: it is in the store queue and waits for a consumer group.
 * - `parked`: a consumer failed on this message, or on an earlier one with the same key.
 */
export type MessageState = 'ready' | 'blocked' | 'delayed' | 'queued' | 'parked'

/** Selects waiting messages, oldest first. Covers only about 10,000 messages: see messages.ts. */
export interface MessageQuery extends Paging {
  readonly filter: {
    readonly state: MessageState
    readonly source?: string
    readonly topic?: string
    readonly key?: string
    /** A substring of the message id, key, error or payload. */
    readonly search?: string
  }
}

export interface WaitingMessage {
  /** An opaque id to pass to `Operations.message`. */
  readonly id: string
  readonly state: MessageState
  /** `outbox/<name>` or `inbox/<group>`. */
  readonly source: string
  readonly topic: string
  readonly key: string | null
  readonly messageId: string
  readonly sinceMs: number
  /** The time of the next attempt, or the end of the delay. */
  readonly dueAtMs: number | null
  /** The number of failed attempts. */
  readonly attempts: number
  readonly error: string | null
  /** One sentence that explains why the message waits. */
  readonly why: string
}

export interface MessageDetails extends WaitingMessage {
  readonly payload: Content
  readonly headers: Content
}

// --- dead letters ------------------------------------------------------------------------------------------------------

export interface LetterFilter {
  readonly ids?: readonly string[]
  readonly source?: string
  readonly topic?: string
  /** A value of `LetterGroup.cause`. */
  readonly cause?: string
  readonly key?: string
  readonly olderThanMs?: number
  /**
   * A substring of the message id, key, reason or payload. Only the newest 10,000 rows that match the other
   * fields are searched.
   */
  readonly search?: string
}

/** Dead letters with the same cause and topic. Groups are sorted by size, largest first. */
export interface LetterGroup {
  /** The error message, with each number and id replaced by `#`. */
  readonly cause: string
  readonly topic: string
  readonly count: Count
  readonly oldestAgeMs: number
}

export interface Letter {
  readonly id: string
  readonly source: string
  readonly topic: string
  readonly key: string | null
  readonly messageId: string
  readonly cause: string
  readonly reason: string
  readonly errorCode: string | null
  readonly attempts: number
  readonly failedAtMs: number
  /** True if an operator has requested a retry that the consumer has not run yet. */
  readonly retryRequested: boolean
}

export interface LetterDetails extends Letter {
  readonly publishedAtMs: number | null
  /** The stack trace. If `redact` is set, it contains only the code locations. */
  readonly stack: string | null
  /** The schema validation errors, with paths such as `$.items[0].price`. */
  readonly issues: readonly { readonly path: string; readonly message: string }[]
  readonly payload: Content
  readonly headers: Content
}

// --- sagas -------------------------------------------------------------------------------------------------------------

export type SagaStateName = 'running' | 'undoing' | 'stuck' | 'completed' | 'failed' | 'cancelled'

/**
 * The event for which an unfinished saga waits. The less obvious values are:
 * - `operator`: the saga is stuck.
 * - `retry`: a call has failed and will be retried.
 * - `reply`: the saga has sent a message and waits for the reply.
 * - `queue`: a concurrency or rate limit delays the saga.
 * - `runner`: the saga is due, but no runner has loaded it.
 * - `step`: a runner is executing the saga.
 */
export type SagaWait =
  | 'operator'
  | 'retry'
  | 'timer'
  | 'signal'
  | 'reply'
  | 'child'
  | 'queue'
  | 'runner'
  | 'step'

export interface SagaSelection {
  readonly ids?: readonly string[]
  readonly name?: string
  readonly state?: SagaStateName
  readonly waitsFor?: SagaWait
  readonly olderThanMs?: number
  /**
   * A substring of the id, reason or input. Only the newest 10,000 rows that match the other fields are
   * searched.
   */
  readonly search?: string
}

export interface SagaGroup {
  readonly name: string
  readonly state: SagaStateName
  /** The event that these sagas wait for, or null if they have ended. */
  readonly waitsFor: SagaWait | null
  readonly count: Count
  readonly oldestAgeMs: number
}

export interface SagaSummary {
  readonly id: string
  readonly name: string
  readonly state: SagaStateName
  readonly waitsFor: SagaWait | null
  /** One sentence that explains the state of the saga. */
  readonly why: string
  readonly startedAtMs: number
  readonly endedAtMs: number | null
  readonly dueAtMs: number | null
  readonly parentId: string | null
  readonly cancelRequested: boolean
}

export interface SagaStory extends SagaSummary {
  /** The actions that an operator can take in the saga's current state, most useful first. */
  readonly actions: readonly SagaAction[]
  /** The names of the signals for which the saga waits. */
  readonly awaitedSignals: readonly string[]
  readonly input: Content | null
  readonly output: Content | null
  /** The saga's last 500 calls (steps, sleeps and so on), oldest first. */
  readonly timeline: readonly TimelineEntry[]
  readonly hasEarlierCalls: boolean
  /** The last 100 signals sent to the saga. */
  readonly signals: readonly {
    readonly name: string
    readonly sentAtMs: number
    readonly received: boolean
    readonly payload: Content | null
  }[]
  readonly nowMs: number
}

export interface TimelineEntry {
  /**
   * The step's name, prefixed by the names of its enclosing branches, as in `book/flight/reserve`. Empty if
   * `kind` is `compensate` or `confirm`.
   */
  readonly step: string
  /**
   * The kind of call, such as `step`, `transaction`, `sleep`, `receive`, `child`, `pivot` or `compensate`.
   */
  readonly kind: string
  /**
   * `failing`: the call or its undo is being retried, or is stuck.
   * `refused`: the call failed without an effect.
   * `failed`: the call failed, but may have taken effect.
   */
  readonly status: 'begun' | 'failing' | 'done' | 'refused' | 'failed' | 'compensated' | 'confirmed'
  /** The number of failed attempts. */
  readonly attempts: number
  readonly error: string | null
  readonly beganAtMs: number
  readonly settledAtMs: number | null
  /** When the call was compensated or confirmed. */
  readonly finishedAtMs: number | null
  readonly dueAtMs: number | null
  readonly childId: string | null
  readonly result: Content | null
}

// --- locks, two-phase commit, replicas ---------------------------------------------------------------------------------

export interface LocksAndLeases {
  /** The held locks, longest held first. */
  readonly locks: readonly HeldLockView[] | null
  /** Leases that have not expired. */
  readonly leases: readonly LeaseView[] | null
  /** True if either list was truncated to 1,000 entries. */
  readonly hasMore: boolean
}

/** Selects lock holders. Without `name`, at most 10,000 held locks are searched. */
export interface LockFilter {
  readonly name?: string
  readonly holder?: string
  /** A case-sensitive substring of the lock name or the holder. */
  readonly search?: string
}

export interface HeldLockView {
  readonly name: string
  readonly holders: readonly LockEntryView[]
  readonly waiters: readonly LockEntryView[]
}

export interface LockEntryView {
  readonly holder: string
  readonly mode: 'exclusive' | 'shared' | 'semaphore'
  readonly token: string
  readonly ageMs: number | null
  readonly leftMs: number | null
}

export interface LeaseView {
  readonly scope: string
  readonly name: string
  readonly owner: string
  readonly epoch: string
  readonly leftMs: number
}

export interface TwoPhaseView {
  /** Unfinished transactions, oldest first, at most 1,000. */
  readonly transactions: readonly UnfinishedTwoPhase[]
  readonly unreachable: readonly string[]
  /** False if the option `participants` is not set. Only this database is then searched. */
  readonly canRecover: boolean
}

export interface UnfinishedTwoPhase {
  readonly id: string
  readonly log: string
  /** Null if no decision is recorded: the transaction is in doubt. */
  readonly decision: 'commit' | 'abort' | null
  readonly participants: readonly string[]
  /** The participants at which the transaction is still prepared and holds locks. */
  readonly preparedAt: readonly string[]
  readonly ageMs: number
  readonly why: string
}

export interface ReplicaView {
  readonly replica: string
  /**
   * The maximum time by which this replica's data can lag behind its peers. Null until this replica has
   * pulled changes from every peer.
   */
  readonly staleMs: number | null
  readonly peers: readonly {
    readonly replica: string
    readonly heardAgoMs: number | null
    readonly pulledAgoMs: number | null
    readonly hasOursAgoMs: number | null
  }[]
  readonly records: Count
  readonly conflicts: Count
}

export interface ConflictSelection {
  readonly collection?: string
  readonly key?: string
}

export interface ConflictSummary {
  readonly id: string
  readonly collection: string
  readonly key: string
  readonly policy: string
  readonly atMs: number
  readonly decision: 'value' | 'deleted' | 'siblings' | 'failed'
}

export interface ConflictDetails extends ConflictSummary {
  /** The conflicting writes. `value` is null if the write deleted the record. */
  readonly sides: readonly { readonly replica: string; readonly at: string; readonly value: Content | null }[]
  /** The values that were kept when the conflict was resolved. */
  readonly values: readonly Content[]
  /** The error of the merge function. */
  readonly error: string | null
}

// --- actions -----------------------------------------------------------------------------------------------------------

export type SagaAction = `sagas.${'retry' | 'skip' | 'compensate' | 'cancel' | 'signal' | 'purge'}`

/** A filter needs at least one field. Only `{ all: true }` selects everything. */
export type ActionTarget<Filter> = Filter | { readonly all: true }

export type ActionRequest =
  | {
      readonly action: 'dead-letters.retry' | 'dead-letters.purge'
      readonly filter: ActionTarget<LetterFilter>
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
  /**
   * Releases a lock only from the holders that it had when the action was planned, not from later holders.
   */
  | { readonly action: 'locks.release'; readonly filter: ActionTarget<LockFilter> }
  | {
      readonly action: 'two-phase.recover'
      readonly filter: ActionTarget<{ readonly ids: readonly string[] }>
    }

export type ActionName = ActionRequest['action']

interface Actor {
  /** The operator's name for the audit log, at most 200 characters. */
  readonly actor: string
}

export interface ActionPlan {
  readonly id: string
  readonly action: ActionName
  readonly count: Count
  /** The ids of the first ten items. */
  readonly sample: readonly string[]
  /** A notice for the operator if the plan does not cover all matching items, otherwise null. */
  readonly note: string | null
}

export interface ItemResult {
  readonly id: string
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
