import type { SagaState, SagaWait } from '../../../workflows/saga/journal/states.ts'
import type { Content, ErrorView } from './content.ts'
import type { DeadLetterSummary } from './dead-letters.ts'
import type { Count } from './lists.ts'

export type { SagaState, SagaWait }

export type SagaAction =
  `sagas.${'retry' | 'skip' | 'compensate' | 'cancel' | 'signal' | 'abandon' | 'purge'}`

export interface SagaSelection {
  /** The ids of the sagas. Default: any. */
  readonly ids?: readonly string[]
  /** The name of the definition. Default: any. */
  readonly name?: string
  /**
   * The result of the definition's `key`, `uniqueKey` or `debounce.key`. Default: any.
   */
  readonly key?: string
  /** The current state. Default: any. */
  readonly state?: SagaState
  /** The event for which the saga waits. Default: any. */
  readonly waitsFor?: SagaWait
  /** A value of `FailureGroup.cause`. Default: any. */
  readonly cause?: string
  /** The minimum time since the start of the saga. Default: any age. */
  readonly olderThanMs?: number
  /**
   * Text to find in the id, reason or input. The other filters apply first, and only the newest 10,000
   * remaining rows are searched. Default: none.
   */
  readonly search?: string
}

export interface SagaGroup {
  readonly name: string
  readonly state: SagaState
  readonly count: Count
  readonly oldestAgeMs: number
}

export interface SagaSummary {
  readonly id: string
  readonly name: string
  /** True if it was defined with `hf.job`. */
  readonly isJob: boolean
  /** The result of `key`. Without that option, the unique key or the debounce key. */
  readonly key: string | null
  readonly state: SagaState
  readonly waitsFor: SagaWait | null
  /** How many times in a row its worker has crashed while running it. From 2, it is a suspect, and runs with fewer others. */
  readonly crashes: number
  /** One sentence that explains the state of the saga. */
  readonly why: string
  readonly startedAtMs: number
  readonly endedAtMs: number | null
  readonly dueAtMs: number | null
  readonly parentId: string | null
  readonly cancelRequested: boolean
  /** The group of the error if the saga gave up, otherwise null. */
  readonly cause: string | null
}

export interface SagaDetailsView extends SagaSummary {
  /** The actions that an operator can take in the saga's current state, most useful first. */
  readonly actions: readonly SagaAction[]
  /** The names of the signals for which the saga waits. */
  readonly awaitedSignals: readonly string[]
  /** Dead letters that keep a step waiting: the step's command or its reply. Covers only this store. */
  readonly deadLetters: readonly SagaDeadLetter[]
  /** The error with which the saga has failed or is stuck, or for which a call is retried. */
  readonly error: ErrorView | null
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
   * The step's name, prefixed by the names of its enclosing branches, as in `book/flight/reserve`. Empty if
   * `kind` is `compensate` or `confirm`.
   */
  readonly step: string
  /** For example `step`, `transaction`, `sleep`, `receive`, `child`, `pivot` or `compensate`. */
  readonly kind: string
  /**
   * `failing`: the call or its compensation is being retried, or is stuck.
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
