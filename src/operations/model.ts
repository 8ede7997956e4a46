/**
 * The contract of `createOperations(store, options)`. All values survive JSON, and this file has no imports, so browser code
 * can use its types. Times are on the store's clock.
 *
 * Every method validates its argument, so a server may pass untrusted JSON. Invalid input throws CONFIG_INVALID.
 * Null means that the item does not exist, or that the tables of the part are not installed.
 */
export interface Operations {
  now(): Promise<Now>
  /** Finds sagas, dead letters, waiting messages and locks by id or key. */
  find(text: string): Promise<FoundItems>

  delivery(): Promise<DeliveryOverview>
  messages(query: MessageQuery): Promise<Page<WaitingMessage> | null>
  message(id: string): Promise<MessageDetails | null>

  deadLetterGroups(): Promise<Groups<LetterGroup> | null>
  /** Newest first. */
  deadLetters(query?: Query<LetterFilter>): Promise<Page<Letter> | null>
  deadLetter(id: string): Promise<LetterDetails | null>

  sagaGroups(): Promise<Groups<SagaGroup> | null>
  /** Newest first. */
  sagas(query?: Query<SagaSelection>): Promise<Page<SagaSummary> | null>
  saga(id: string): Promise<SagaStory | null>

  locks(): Promise<LocksAndLeases>
  twoPhase(): Promise<TwoPhaseView | null>
  /** Null also if the store is not a replica. */
  replicas(): Promise<ReplicaView | null>
  /** Newest first. */
  conflicts(query?: Query<ConflictSelection>): Promise<Page<ConflictSummary> | null>
  conflict(id: string): Promise<ConflictDetails | null>
  /** Newest first. */
  audit(query?: Paging): Promise<Page<AuditEntry> | null>

  /**
   * Counts the items to which the action applies, and stores this selection for an hour. Changes no item, but writes.
   * @throws CONFIG_INVALID for an empty filter
   */
  plan(request: ActionRequest, by: Actor): Promise<ActionPlan>
  /**
   * Acts on the next batch of a plan. Call it until `isDone`. The store keeps the cursor, so no item is handled twice.
   * @throws CONFIG_INVALID if the plan has expired, or has another action or actor
   */
  act(plan: Pick<ActionPlan, 'id' | 'action'>, by: Actor): Promise<ActionBatch>
}

// --- common ------------------------------------------------------------------------------------------------------------

/** If `isCapped`, counting stopped at `value`: show "10,000+". */
export interface Count {
  readonly value: number
  readonly isCapped: boolean
}

export interface Paging {
  /** `next` of the previous page. */
  readonly after?: string
  /** Default 50, at most 200. */
  readonly limit?: number
}

export interface Query<Filter> extends Paging {
  /** All given fields must match. Empty strings and lists are invalid. */
  readonly filter?: Filter
}

export interface Page<Item> {
  readonly items: readonly Item[]
  readonly next: string | null
  /** The matches on all pages. */
  readonly total: Count
  /** A sentence to show if only some rows were searched. */
  readonly note: string | null
  readonly nowMs: number
}

export interface Groups<Group> {
  readonly groups: readonly Group[]
  /** Further groups exist. */
  readonly hasMore: boolean
  readonly total: Count
}

/** Data of the application, after `redact`. No other type carries such data. */
export interface Content {
  /** Usually JSON. Null if the value is withheld. */
  readonly text: string | null
  readonly withheld: 'too-large' | 'redacted' | null
}

export interface ContentOrigin {
  readonly kind: 'payload' | 'headers' | 'input' | 'output' | 'result' | 'signal' | 'conflict'
  /** The topic, the name of the saga, or the collection. */
  readonly name: string
}

/**
 * Receives the parsed JSON, or the text if it is not JSON, and returns the value to show. If it returns undefined or a
 * promise, or throws, the value is withheld. Ids, keys, error messages and stacks do not pass through it.
 */
export type Redact = (value: unknown, origin: ContentOrigin) => unknown

// --- now ---------------------------------------------------------------------------------------------------------------

export interface Now extends DeliveryOverview {
  readonly deadLetters: Groups<LetterGroup> | null
  /** Only sagas that have not ended. */
  readonly sagas: Groups<SagaGroup> | null
  /** The five locks that have been held longest. */
  readonly locks: readonly HeldLockView[] | null
  readonly twoPhase: {
    /** Decisions that are not carried out. */
    readonly open: number
    /** Prepared transactions in this database. */
    readonly prepared: number
    readonly oldestAgeMs: number
  } | null
  /** Conflicts of the last 24 hours. */
  readonly conflicts: Count | null
  readonly warnings: readonly Warning[]
}

/** Work that no process handles, or a part that could not be read (`unreadable`; its field is then null). */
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
  /** `note`: it can be intended. */
  readonly level: 'note' | 'warning'
  readonly subject: string
  readonly found: string
  readonly advice: string
}

/** At most 20 of each kind. Exact matches come first, then items whose id, key, error or data contains the text. */
export interface FoundItems {
  readonly sagas: readonly SagaSummary[]
  readonly deadLetters: readonly Letter[]
  readonly messages: readonly WaitingMessage[]
  readonly locks: readonly HeldLockView[]
  /** Sentences about the limits that the search has met. */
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
  /** Messages that the broker refused, and those behind them with the same key. */
  readonly blocked: Count
  /** The counted blocked messages that the broker refused. */
  readonly failing: number
  readonly delayed: Count
  /** The lag: the age of the oldest ready or blocked message. */
  readonly oldestAgeMs: number
}

export interface QueueGroupView {
  readonly topic: string
  readonly group: string
  readonly backlog: number
  readonly oldestAgeMs: number
}

export interface ParkedView {
  /** `inbox/<group>`. */
  readonly source: string
  readonly topic: string
  readonly messages: Count
  readonly oldestAgeMs: number
}

/** `ready`, `blocked`, `delayed`: in an outbox. `queued`: in the store's queue, for one group. `parked`: in an inbox. */
export type MessageState = 'ready' | 'blocked' | 'delayed' | 'queued' | 'parked'

/** These tables have no indexes for operators. A list therefore covers about 10,000 messages, oldest first. */
export interface MessageQuery extends Paging {
  readonly filter: {
    readonly state: MessageState
    readonly source?: string
    readonly topic?: string
    readonly key?: string
    /** A part of the message id, key, error or payload. */
    readonly search?: string
  }
}

export interface WaitingMessage {
  /** Opaque, for `message(id)`. */
  readonly id: string
  readonly state: MessageState
  /** `outbox/<name>` or `inbox/<group>`. */
  readonly source: string
  readonly topic: string
  readonly key: string | null
  readonly messageId: string
  readonly sinceMs: number
  /** The next attempt, or the end of the delay. */
  readonly dueAtMs: number | null
  /** Failed attempts. */
  readonly attempts: number
  readonly error: string | null
  /** One sentence. */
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
  /** The `cause` of a group. */
  readonly cause?: string
  readonly key?: string
  readonly olderThanMs?: number
  /** A part of the message id, key, reason or payload. Searches the newest 10,000 rows that match the other fields. */
  readonly search?: string
}

/** Largest first. The filter of a group is `{ cause, topic }`. */
export interface LetterGroup {
  /** The reason, with `#` in place of numbers and ids. */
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
  /** The dead letter waits for its consumer. */
  readonly retryRequested: boolean
}

export interface LetterDetails extends Letter {
  readonly publishedAtMs: number | null
  /** With `redact`, only the code locations. */
  readonly stack: string | null
  /** The complaints of the schema, with paths such as `$.items[0].price`. */
  readonly issues: readonly { readonly path: string; readonly message: string }[]
  readonly payload: Content
  readonly headers: Content
}

// --- sagas -------------------------------------------------------------------------------------------------------------

export type SagaStateName = 'running' | 'undoing' | 'stuck' | 'completed' | 'failed' | 'cancelled'

/**
 * `operator`: the saga is stuck. `retry`: a call has failed. `reply`: to a message. `queue`: a place under its limit.
 * `runner`: it is due. `step`: a runner has it in memory.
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
  /** A part of the id, reason or input. Searches the newest 10,000 rows that match the other fields. */
  readonly search?: string
}

export interface SagaGroup {
  readonly name: string
  readonly state: SagaStateName
  /** Null if the sagas have ended. */
  readonly waitsFor: SagaWait | null
  readonly count: Count
  readonly oldestAgeMs: number
}

export interface SagaSummary {
  readonly id: string
  readonly name: string
  readonly state: SagaStateName
  readonly waitsFor: SagaWait | null
  /** One sentence, for the headline. */
  readonly why: string
  readonly startedAtMs: number
  readonly endedAtMs: number | null
  readonly dueAtMs: number | null
  readonly parentId: string | null
  readonly cancelRequested: boolean
}

export interface SagaStory extends SagaSummary {
  /** The actions that apply now, most useful first. */
  readonly actions: readonly SagaAction[]
  /** The names of the signals for which the saga waits. */
  readonly awaitedSignals: readonly string[]
  readonly input: Content | null
  readonly output: Content | null
  /** The last 500 calls, in order. */
  readonly timeline: readonly TimelineEntry[]
  readonly hasEarlierCalls: boolean
  /** The last 100. */
  readonly signals: readonly {
    readonly name: string
    readonly sentAtMs: number
    readonly received: boolean
    readonly payload: Content | null
  }[]
  readonly nowMs: number
}

export interface TimelineEntry {
  /** With the names of its branches: `book/flight/reserve`. Empty for the kinds `compensate` and `confirm`. */
  readonly step: string
  /** `step`, `transaction`, `sleep`, `receive`, `child`, `pivot`, `compensate` and others. */
  readonly kind: string
  /** `failing`: the call or its undo is retried or stuck. `refused`: no effect. `failed`: it may have had its effect. */
  readonly status: 'begun' | 'failing' | 'done' | 'refused' | 'failed' | 'compensated' | 'confirmed'
  /** Failed attempts. */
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
  /** Longest held first. */
  readonly locks: readonly HeldLockView[] | null
  /** Leases that have not expired. */
  readonly leases: readonly LeaseView[] | null
  /** One of the lists was cut at 1,000. */
  readonly hasMore: boolean
}

/** Selects holders. Without `name`, it covers 10,000 held locks. */
export interface LockFilter {
  readonly name?: string
  readonly holder?: string
  /** A part of the name or the holder, in the same case. */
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
  /** False without the option `participants`. Only this database is then searched for prepared transactions. */
  readonly canRecover: boolean
}

export interface UnfinishedTwoPhase {
  readonly id: string
  readonly log: string
  /** Null: in doubt. */
  readonly decision: 'commit' | 'abort' | null
  readonly participants: readonly string[]
  /** The participants at which it is still prepared and holds locks. */
  readonly preparedAt: readonly string[]
  readonly ageMs: number
  readonly why: string
}

export interface ReplicaView {
  readonly replica: string
  /** The maximum age of a read. Null if a peer was never pulled from. */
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
  /** `value` is null if the side deleted the record. */
  readonly sides: readonly { readonly replica: string; readonly at: string; readonly value: Content | null }[]
  /** The values that remain. */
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
  /** A later holder keeps the lock. */
  | { readonly action: 'locks.release'; readonly filter: ActionTarget<LockFilter> }
  | {
      readonly action: 'two-phase.recover'
      readonly filter: ActionTarget<{ readonly ids: readonly string[] }>
    }

export type ActionName = ActionRequest['action']

export interface Actor {
  /** The name for the audit log, at most 200 characters. */
  readonly actor: string
}

export interface ActionPlan {
  readonly id: string
  readonly action: ActionName
  readonly count: Count
  /** The ids of the first ten items. */
  readonly sample: readonly string[]
  /** A sentence to show if the plan does not cover all matches. */
  readonly note: string | null
}

export interface ItemResult {
  readonly id: string
  /** `skipped`: the action does not apply (any more). `failed`: no effect. `unknown`: it may have had its effect. */
  readonly outcome: 'done' | 'skipped' | 'failed' | 'unknown'
  readonly reason: string | null
}

export type Totals = Readonly<Record<ItemResult['outcome'], number>>

export interface ActionBatch {
  readonly results: readonly ItemResult[]
  /** Of all batches so far. */
  readonly totals: Totals
  readonly isDone: boolean
}

export interface AuditEntry {
  readonly id: string
  readonly atMs: number
  readonly actor: string
  /** An `ActionName`, or an action that only the command line has. */
  readonly action: string
  /** JSON. It never contains the payload of a signal or the result of a step. */
  readonly filter: string
  readonly totals: Totals
  /** At most 100, those that are not `done` first. */
  readonly results: readonly ItemResult[]
  /** False if the action still runs or was interrupted. */
  readonly isDone: boolean
}
