import type { WorkState, WorkWait } from '../../work/rows/states.ts'
import type { Content, ErrorView } from './content.ts'
import type { DeadLetterSummary } from './dead-letters.ts'
import type { Count, TextFilter } from './lists.ts'

export type { WorkState, WorkWait }

/** The definition behind a run: `hf.job`, `hf.saga`, or the function of `hf.cron`. */
export type WorkType = 'job' | 'saga' | 'schedule'

export type WorkAction =
  `work.${'run' | 'retry' | 'skip' | 'compensate' | 'cancel' | 'abandon' | 'purge'}` | 'sagas.signal'

export interface WorkSelection extends TextFilter {
  /** The ids of the items. Default: any. */
  readonly ids?: readonly string[]
  /** The name of the definition. Default: any. */
  readonly name?: string
  /** The types of the definition, of which one must match. Default: any. */
  readonly types?: readonly WorkType[]
  /**
   * The result of the definition's `key`, `uniqueKey` or `debounce.key`. Default: any.
   */
  readonly key?: string
  /** The id of a saga, whose direct children are selected. Default: any. */
  readonly parent?: string
  /** The current state. Default: any. */
  readonly state?: WorkState
  /** The event for which the item waits. Default: any. */
  readonly waitsFor?: WorkWait
  /** A value of `FailureGroup.cause`. Default: any. */
  readonly cause?: string
  /** Selects the items of all `FailureGroup`s: those that are stuck or have failed unexpectedly. Default: any. */
  readonly needsRepair?: true
  /** The minimum time since the start of the item. Default: any age. */
  readonly olderThanMs?: number
  /**
   * An id or a key, or a text to find in the id, key, reason or input. The other filters apply first. The
   * results of a partial match come in three groups:
   * exact matches of an id or key, then failed, stuck and retrying work, and then the rest. One page
   * searches at most 10,000 rows of each group, or 2,500 with `redact`, and its `next` cursor continues the
   * search. In the filter of an action, only the oldest rows are searched. Default: none.
   */
  readonly search?: string
}

/** The number of items that match a filter. */
export interface WorkCounts {
  /** The matches in each state, whatever the filter's `state`. */
  readonly states: Readonly<Record<WorkState, Count>>
  /** The matches that are stuck or have failed unexpectedly. */
  readonly needsRepair: Count
}

export interface WorkGroup {
  readonly name: string
  readonly state: WorkState
  readonly count: Count
  readonly oldestAgeMs: number
}

export interface WorkSummary {
  readonly id: string
  readonly name: string
  readonly type: WorkType
  /** The result of `key`. Without that option, the unique key or the debounce key. */
  readonly key: string | null
  readonly state: WorkState
  readonly waitsFor: WorkWait | null
  /**
   * How many times in a row a worker has crashed while running this item. After two crashes, the item is
   * suspected of causing them, and a worker limits how many suspects it runs together.
   */
  readonly crashes: number
  /** One sentence that explains the state of the item. */
  readonly why: string
  /** The error, or the reason why the item cannot run, in one line. Otherwise null. */
  readonly problem: string | null
  /**
   * The number of attempts that have begun. For a saga, this counts the attempts of the latest call that has
   * failed at least once.
   */
  readonly attempts: number
  /**
   * For a running job, the duration of its current attempt so far. For a finished job, the duration of its
   * last attempt. For a finished saga, the time from its start to its end. Otherwise null.
   */
  readonly durationMs: number | null
  readonly startedAtMs: number
  readonly endedAtMs: number | null
  readonly dueAtMs: number | null
  readonly parentId: string | null
  /** If an ordered job waits for others, the id of the first unfinished job of its key. Otherwise null. */
  readonly behindId: string | null
  readonly cancelRequested: boolean
  /** The `FailureGroup.cause` of the item if it is stuck or has failed unexpectedly, otherwise null. */
  readonly cause: string | null
}

export interface ListedWork extends WorkSummary {
  /** The first 120 characters of the input, after redaction. */
  readonly inputStart: Content | null
}

export interface AttemptView {
  /** Counts from 1, and keeps counting after an operator's retry. */
  readonly number: number
  /** `interrupted`: its worker has stopped or died, and `endedAtMs` is when that was noticed. */
  readonly outcome: 'running' | 'done' | 'failed' | 'interrupted'
  readonly beganAtMs: number
  readonly endedAtMs: number | null
  readonly worker: string
  /** The innermost cause in one line. */
  readonly error: string | null
}

export interface WorkDetailsView extends WorkSummary {
  /**
   * The last 10 failed attempts of a job or a schedule's run, followed by the running or successful attempt.
   * Oldest first. Empty for a saga.
   */
  readonly latestAttempts: readonly AttemptView[]
  /** The actions that an operator can take in the item's current state, most useful first. */
  readonly actions: readonly WorkAction[]
  /** The number of the saga's direct children, by name and state. */
  readonly children: readonly WorkGroup[]
  /** The names of the signals for which the item waits. */
  readonly awaitedSignals: readonly string[]
  /** Dead letters that keep a step waiting: the step's command or its reply. Covers only this store. */
  readonly deadLetters: readonly SagaDeadLetter[]
  /** The error with which the item has failed or is stuck, or for which a call is retried. */
  readonly error: ErrorView | null
  readonly input: Content | null
  readonly output: Content | null
  /** The latest value that the item has passed to `report`. */
  readonly progress: Content | null
  /** The saga's last 500 calls (steps, sleeps and so on) and their compensations, oldest first. */
  readonly timeline: readonly TimelineEntry[]
  readonly hasEarlierCalls: boolean
  /** The last 100 signals sent to the item. */
  readonly signals: readonly {
    readonly name: string
    readonly sentAtMs: number
    readonly received: boolean
    /** Set if the signal was set aside, because it does not fit the schema of `s.receive`. */
    readonly refusal?: string
    readonly payload: Content | null
  }[]
  readonly nowMs: number
}

export interface SagaDeadLetter extends DeadLetterSummary {
  readonly step: string
  readonly role: 'command' | 'reply'
}

export interface TimelineEntry {
  /**
   * The step's name, prefixed by the names of its enclosing branches, as in `book/flight/reserve`. Empty for
   * the saga's decision to compensate or to confirm.
   */
  readonly step: string
  /**
   * For example `step`, `transaction`, `sleep`, `receive`, `child` or `pivot`. The kinds `compensate` and
   * `confirm` describe the compensation or confirmation of the call named in `step`. Such an entry appears
   * once its first attempt has finished.
   */
  readonly kind: string
  /**
   * - `failing`: the call is being retried, or is stuck.
   * - `refused`: the call failed without an effect.
   * - `failed`: the call failed, but may have taken effect.
   * - `skipped`: an operator has let the item continue without the call. If the saga's code had returned
   *   while the call was unfinished, `kind` is `given-up`.
   * - `not-run`: the code made the call after the saga was aborted, for example in a `finally` block after a
   *   cancellation. `kind` is `not-run` too.
   * - `decided`: the entry records the saga's decision to compensate or to confirm. `error` has the reason.
   */
  readonly status: 'begun' | 'failing' | 'done' | 'refused' | 'failed' | 'skipped' | 'not-run' | 'decided'
  /** The number of failed attempts. */
  readonly attempts: number
  /** The last 10 failed attempts, oldest first. */
  readonly failedAttempts: readonly AttemptView[]
  readonly error: string | null
  /**
   * When the call began. If a compensation or confirmation succeeds at its first attempt, only its end time
   * is recorded, and is reported here too.
   */
  readonly beganAtMs: number
  readonly settledAtMs: number | null
  readonly dueAtMs: number | null
  readonly childId: string | null
  readonly result: Content | null
}
