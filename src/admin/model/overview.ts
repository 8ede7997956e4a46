import type { DeadLetterSummary } from './dead-letters.ts'
import type { Lag } from './lag.ts'
import type { Count, Groups } from './lists.ts'
import type { HeldLockView } from './locks.ts'
import type { DeliveryOverview, WaitingMessage } from './messages.ts'
import type { BlockingSession, DatabaseView, FailureGroup, PausedSchedule, WorkerView } from './work.ts'
import type { ListedWork } from './work-items.ts'

export interface Overview extends DeliveryOverview {
  readonly database: DatabaseView
  /** Dead letters, and stuck and failed work, largest group first. */
  readonly failures: Groups<FailureGroup> | null
  /** All work that is ready and makes no progress, longest lag first. */
  readonly lags: readonly Lag[]
  /**
   * Whether any consumer reads from a broker. While such a consumer is running, `lags` does not cover the
   * events that wait in the broker.
   */
  readonly hasBrokerConsumers: boolean
  readonly blockers: readonly BlockingSession[]
  readonly paused: readonly WorkerView[]
  /** The paused schedules of `hf.cron` that start a job or a saga. Schedules that run a function are in `paused`. */
  readonly pausedSchedules: readonly PausedSchedule[]
  /**
   * The numbers of jobs and sagas that are being retried or are stuck. `compensating` is the part of `retrying`
   * whose failed call is a compensation. `Admin.kinds` has all states.
   */
  readonly failing: Readonly<Record<'retrying' | 'compensating' | 'stuck', Count>> | null
  /** The five locks that have been held longest. */
  readonly locks: readonly HeldLockView[] | null
  /** A notice for the operator if only some locks were searched, otherwise null. */
  readonly locksNote: string | null
  readonly twoPhase: {
    /** The number of commit or abort decisions that at least one participant has not applied yet. */
    readonly open: number
    /** The number of prepared transactions in this database. */
    readonly prepared: number
    readonly oldestAgeMs: number
  } | null
  /** Whether a worker of this store has ever had a saga in its list. Jobs and schedules do not count. */
  readonly usesSagas: boolean
  /** Whether this store has had an event, a consumer or a broker. */
  readonly usesMessages: boolean
  /** Whether this store has a lock or a fence, or the option `locks` is set. */
  readonly usesLocks: boolean
  /** Whether this store has coordinated a two-phase commit, or has taken part in one. */
  readonly usesTwoPhase: boolean
  /** Whether this store has been a replica. */
  readonly usesReplicas: boolean
  /** The number of conflicts between replicas in the last 24 hours. */
  readonly conflicts: Count | null
  readonly warnings: readonly Warning[]
}

/** A warning about work that no process handles. The kind `unreadable` reports unreadable tables instead. */
export interface Warning {
  /** The kind of problem. These values do not change between releases, so scripts can rely on them. */
  readonly kind:
    | 'outbox'
    | 'group'
    | 'consumer'
    | 'group-taken'
    | 'parked'
    | 'topic'
    | 'empty-topic'
    | 'retry'
    | 'two-phase'
    | 'work'
    | 'mismatch'
    | 'handler'
    | 'start'
    | 'interrupted'
    | 'snapshot'
    | 'standby'
    | 'schedule'
    | 'replica'
    | 'unreadable'
  /** A `note` describes a situation that may be intended. */
  readonly level: 'note' | 'warning'
  /** The affected component, such as `outbox "default"`. */
  readonly subject: string
  readonly found: string
  readonly advice: string
}

/** Search results, at most 20 of each kind. Exact matches come before substring matches. */
export interface FoundItems {
  readonly work: readonly ListedWork[]
  /** The calls that the saga with this id, or a child of it, has made to this database. Oldest first, and not limited to 20. */
  readonly steps: readonly RecordedStep[]
  readonly deadLetters: readonly DeadLetterSummary[]
  readonly messages: readonly WaitingMessage[]
  readonly locks: readonly HeldLockView[]
  /** Messages for the operator that explain why the results may be incomplete. */
  readonly notes: readonly string[]
  readonly nowMs: number
}

/** A call of a saga, as the service that received it has recorded it. */
export interface RecordedStep {
  /** The id as participants and logs know it, such as `order-7~k3f9`. */
  readonly sagaId: string
  /** `http` for `sagaStep`, `messages` for `sagaHandler`, `work/NAME` for `s.transaction`, or a Python service. */
  readonly participant: string
  readonly step: string
  readonly phase: 'do' | 'compensate' | 'try' | 'confirm' | 'cancel'
  /**
   * A step is `skipped` if its compensation arrived first. A compensation is `skipped` if there was nothing
   * to undo.
   */
  readonly outcome: 'done' | 'refused' | 'skipped'
  /** The reason of a refusal, unless `redact` hides it. */
  readonly reason: string | null
  readonly atMs: number
}
