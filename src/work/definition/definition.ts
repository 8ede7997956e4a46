import type { StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import type { SubjectOption } from '../../core/validation/subject.ts'
import type { KeyLimit } from '../rows/key-limits.ts'
import type { SagaHooks } from './hooks.ts'
import type { JobWork } from './job-context.ts'
import type { SignalSchemas } from './message-options.ts'
import type { SagaContext } from './saga-context.ts'

/** A job, a saga or the function of `hf.cron`, as the engine needs it: named code and its checked options. */
export interface ResolvedDefinition {
  readonly name: string
  /**
   * The type of work, as shown to users and operators. The function of `hf.cron` is a `schedule`, and runs as
   * a saga with one transaction.
   */
  readonly kind: 'job' | 'saga' | 'schedule'
  readonly options: ResolvedWorkOptions
  /** True if the definition has a concurrency or rate limit. */
  readonly isLimited: boolean
  readonly hooks?: SagaHooks
  /** The code of a saga, which makes calls such as `s.step`, or the single function of a job. */
  readonly code: SagaCode | JobWork
}

// biome-ignore lint/suspicious/noExplicitAny: sagas of any input
export type SagaCode = (s: SagaContext, input: any) => Promise<unknown>

export interface ResolvedWorkOptions {
  readonly retentionMs?: number | undefined
  readonly failureRetentionMs?: number | undefined
  readonly totalTimeoutMs?: number | undefined
  readonly schema?: StandardSchemaV1<unknown, unknown> | undefined
  readonly signals?: SignalSchemas | undefined
  readonly progress?: StandardSchemaV1<unknown, unknown> | undefined
  readonly compensate?: ((tx: never, input: never) => unknown) | false | undefined
  readonly concurrency?: number | undefined
  readonly concurrencyPerWorker?: number | undefined
  readonly key?: ((input: never) => string) | undefined
  readonly ordered?: boolean | undefined
  readonly subject?: SubjectOption | undefined
  readonly uniqueKey?: ((input: never) => string) | undefined
  readonly concurrencyPerKey?: KeyLimit | undefined
  readonly rate?: Rate | undefined
  readonly ratePerKey?: Rate<KeyLimit> | undefined
  readonly debounce?:
    | {
        readonly key?: ((input: never) => string) | undefined
        readonly periodMs: number
        readonly maxDelayMs?: number | undefined
      }
    | undefined
}

interface Rate<Limit = number> {
  readonly limit: Limit
  readonly perMs: number
}

export interface StartOptions {
  /**
   * The saga's id. Starting a saga again with the same id does not create a second one. The id stays in use
   * until the saga is deleted, or is cancelled before it has begun. All jobs and sagas share one set of ids.
   * At most 380 characters. Default: a random id.
   */
  readonly id?: string
  /** Sagas with a higher priority begin first if several wait. From 0 (the default) to 1,000. */
  readonly priority?: number
  /**
   * Delays the start by this time or until this date, on the database's clock. A date in the past starts it at once.
   * Signals do not shorten the delay. Default 0.
   */
  readonly delayMs?: number | Date
  /** Overrides the `totalTimeoutMs` of the saga's definition. Default: the definition's value. */
  readonly totalTimeoutMs?: number
}
