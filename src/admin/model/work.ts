import type { Count } from './lists.ts'
import type { WorkState, WorkType } from './work-items.ts'

/**
 * Failures with the same innermost cause: dead letters of one topic, or stuck and failed items of one
 * name. A business refusal does not count as a failure.
 */
export interface FailureGroup {
  readonly kind: 'dead-letters' | 'work'
  /** Null for dead letters. */
  readonly type: WorkType | null
  /** The topic, or the name of the work. */
  readonly name: string
  /** A short hash of the names and codes of the error. Filters accept it. */
  readonly cause: string
  /** The innermost cause of the newest item, in one line. It names the failed call only if the group has one item. */
  readonly reason: string
  /** True if the newest item is stuck, and has therefore not ended. */
  readonly isStuck: boolean
  readonly count: Count
  readonly oldestAgeMs: number
}

/** Identifies the database and schema that the operator is looking at. It contains no password. */
export interface DatabaseView {
  /** The name of the database, or the path of the file. */
  readonly name: string
  /** The server's address as the server sees it. Null for SQLite and for a Unix socket. */
  readonly host: string | null
  /** Null for SQLite. */
  readonly schema: string | null
  /** The other fields in one line. */
  readonly label: string
}

/** A consumer, or a kind of job or saga, that some process has run. */
export interface WorkerView {
  /** `inbox/<group>/<topic>` or `work/<name>`. In a group or a topic, `/` appears as `%2F`, and `%` as `%25`. */
  readonly id: string
  readonly type: WorkType | 'consumer'
  /** The consumer group, or the name of the work. */
  readonly name: string
  /** The earlier names of a renamed consumer. `id`, metrics and brokers continue to use its original name. */
  readonly formerNames: readonly string[]
  /** The name under which brokers, metrics and dead letters know a consumer. Null for a kind of work. */
  readonly group: string | null
  readonly topic: string | null
  /** True for a consumer that reads from a broker. Holdfast cannot measure the backlog that waits there. */
  readonly usesBroker: boolean
  /** The number of processes whose worker currently runs it. */
  readonly processes: number
  /** The operator who has paused it, or null. */
  readonly pausedBy: string | null
  /**
   * The kind's concurrency and rate limits, as configured in the most recently started worker. Empty for a
   * consumer. A limit that is a function of the input is `varies`.
   */
  readonly limits: {
    readonly concurrency?: number
    readonly ordered?: boolean
    readonly concurrencyPerKey?: number | 'varies'
    readonly concurrencyPerWorker?: number
    readonly rate?: { readonly limit: number; readonly perMs: number }
    readonly ratePerKey?: { readonly limit: number | 'varies'; readonly perMs: number }
  }
}

/** How one kind of job, saga or consumer is doing. `Overview.lags` has its lag. */
export interface KindView extends WorkerView {
  /**
   * The number of items in each state, omitting empty states. For a consumer, `queued` counts the events in
   * the queue in the database, `retrying` the parked events, and `failed` the dead letters.
   */
  readonly counts: Readonly<Partial<Record<WorkState, Count>>>
  /** One number for each of the last 30 minutes, oldest first. See `History`. */
  readonly recent: Readonly<Record<'handled' | 'retried' | 'failed', readonly number[]>>
  /**
   * The kind's backlog. Null if the workers keep up, or if no worker has counted it in the last three
   * minutes.
   */
  readonly backlog: Backlog | null
}

/** The work of one kind that is due or waits for a retry. One worker of the store counts it at the end of each minute. */
export interface Backlog {
  /** Exact up to 1,000,000. */
  readonly count: Count
  readonly countedAtMs: number
  /** Negative if the backlog shrinks. An average over at most five minutes. Null until there are two exact counts. */
  readonly changePerMinute: number | null
  /** How long after the count the backlog will be gone at this rate. Null unless it shrinks. */
  readonly clearedInMs: number | null
}

export interface HistoryQuery {
  /** The `id` of one kind. Default: all work together. */
  readonly id?: string | undefined
}

export interface ScheduleQuery {
  /** The name of the job or saga that the schedules start. Default: any. */
  readonly kind?: string | undefined
  /** The name of the last schedule of the previous page. Default: the first page. */
  readonly after?: string | undefined
  /** From 1 to 1,000. Default 1,000. */
  readonly limit?: number | undefined
}

export interface ScheduleView {
  /** The name in `hf.cron`, or `KIND/ID` for a schedule that was set at run time. */
  readonly name: string
  /** The name of the job or saga that it starts. */
  readonly kind: string
  /** True if the code declares it with `hf.cron`. */
  readonly isDeclared: boolean
  readonly cron: string
  readonly timezone: string
  /** The item of the latest run. Null before the first tick, and after that item was deleted. */
  readonly last: { readonly atMs: number; readonly workId: string; readonly state: WorkState } | null
  /** The next tick. It lies in the past if it is overdue. */
  readonly nextAtMs: number | null
  /** For how long the next tick, or a run that an operator has requested, is overdue. Otherwise 0. */
  readonly lagMs: number
  /** True if an operator has paused the schedule, or its kind. */
  readonly isPaused: boolean
  /** The operator who has paused the schedule. Null if it only waits for the paused job or saga that it starts. */
  readonly pausedBy: string | null
  /** True if a running worker declares the schedule, so that it cannot be retired. */
  readonly isInUse: boolean
}

export interface PausedSchedule {
  readonly name: string
  readonly pausedBy: string
}

/**
 * A PostgreSQL session that has been blocking other sessions with its locks for at least a second. If it is
 * waiting for a synchronous standby, it appears as a `standby` warning instead.
 */
export interface BlockingSession {
  /** The process id. `0` stands for a prepared transaction. */
  readonly id: string
  readonly application: string
  readonly user: string | null
  /** Such as `idle in transaction`. This field and the next two are null if the role may not see them. */
  readonly state: string | null
  readonly transactionAgeMs: number | null
  /** The session's last statement. */
  readonly statement: string | null
  /** The number of sessions that wait for it. */
  readonly waiters: number
}

export interface History {
  /** Every minute since the first that a worker has recorded in the last 24 hours, oldest first. */
  readonly minutes: readonly {
    readonly atMs: number
    /** Handled messages, and completed jobs and sagas. */
    readonly handled: number
    /** Attempts that failed and were retried. */
    readonly retried: number
    /** Dead letters, and jobs and sagas that failed or became stuck. */
    readonly failed: number
    /** For how long the oldest message, job or saga had been due in the database. Null if no worker ran. */
    readonly lagMs: number | null
    /** The work that was due or waited for a retry at the end of the minute. Null if no worker has counted. See `Backlog`. */
    readonly backlog: number | null
  }[]
  readonly nowMs: number
}

/** A message that the queue in the database still retains. */
export interface RetainedEvent {
  readonly messageId: string
  readonly topic: string
  readonly key: string
  readonly publishedAtMs: number
  readonly consumers: readonly {
    readonly group: string
    /**
     * `handled` is also reported if the consumer has skipped the event because it started later with
     * `from: 'latest'`, or if the event's dead letter was purged.
     */
    readonly state: 'handled' | 'queued' | 'parked' | 'dead-letter'
  }[]
}

/** The events of one key, newest first. One call searches 100,000 events; `next` continues with older ones. */
export interface RetainedEvents {
  readonly items: readonly RetainedEvent[]
  readonly next: string | null
}

export interface FenceView {
  readonly resource: string
  readonly token: string
  readonly holder: string
}
