/** A job is a saga with one step, and with the defaults of a job queue. It has no separate engine. */

import * as v from 'valibot'
import { checkArguments, isFunction, isName } from '../core/validation/arguments.ts'
import type { Stored } from '../core/validation/codec.ts'
import {
  ageMs,
  durationMs,
  type EntriesOf,
  functionOf,
  resolveOptions,
} from '../core/validation/option-schemas.ts'
import { CONSUMER_RETRY } from '../messaging/inbox/retry-policy.ts'
import type { OwnTransaction } from '../store/store.ts'
import { type RetryPolicy, retryPolicy } from '../work/attempts/retry-policy.ts'
import type { StartOptions } from '../work/definition/definition.ts'
import type { JobContext, JobWork } from '../work/definition/job-context.ts'
import type { Internals } from './internals.ts'
import {
  createDefinition,
  type SagaDefinition,
  type SagaOptions,
  SagaSchema,
  StartSchema,
} from './work-definition.ts'

export interface JobOptions<Input, Tx = OwnTransaction, Given = Input>
  extends Omit<SagaOptions<Input, Given>, 'timeoutMs' | 'signals'> {
  /**
   * An ended job is deleted after this time, and its id is free again. Pass `false` to keep the jobs forever.
   * Default: one day for a completed job whose start has not named an `id`, and otherwise 30 days.
   */
  readonly retentionMs?: number | false
  /** The time limit of each attempt. Default 14,400,000, which is four hours. */
  readonly timeoutMs?: number
  /**
   * The job fails with SAGA_TIMEOUT if it has not ended this long after it was due. That includes all attempts, and
   * the time spent waiting for a worker or a limit. Default: no limit.
   */
  readonly totalTimeoutMs?: number
  /** Default: 100 attempts, with delays from 100 ms to 5 minutes, as for handlers. That lasts about five hours. */
  readonly retry?: RetryPolicy
  /**
   * Runs after the last attempt has failed or `totalTimeoutMs` has passed, and before the job ends as `failed`. It does
   * not run after a cancellation. It survives a crash and is retried if it throws, so it runs at least once, always
   * with the same `idempotencyKey`, also if a retried job fails again. `error` has the name, message, code and causes of the thrown error, but not its class.
   * `attempt` counts the attempts of `onFailure` itself. Default: none.
   */
  readonly onFailure?: (error: Error, context: JobContext<Tx> & { readonly input: Input }) => unknown
}

export interface JobStartOptions extends Omit<StartOptions, 'timeoutMs'> {
  /** Overrides the `totalTimeoutMs` of the job's definition. Default: that of the definition. */
  readonly totalTimeoutMs?: number
}

/** The result of `hf.job`. It has the methods of a saga's definition, and can be a schedule's work or a saga's child. */
export type JobDefinition<Tx, Input, Output> = SagaDefinition<Tx, Input, Output, JobStartOptions>

const ATTEMPT_TIMEOUT_MS = 4 * 3_600_000

const JobSchema = v.object({
  ...v.omit(SagaSchema, ['signals']).entries,
  timeoutMs: v.optional(durationMs(), ATTEMPT_TIMEOUT_MS),
  totalTimeoutMs: v.optional(ageMs),
  retry: retryPolicy(CONSUMER_RETRY),
  onFailure: v.optional(functionOf<NonNullable<JobWork['onFailure']>>()),
} satisfies EntriesOf<JobOptions<unknown>>)

const JobStartSchema = v.object({
  ...v.omit(StartSchema, ['timeoutMs']).entries,
  totalTimeoutMs: v.optional(ageMs),
} satisfies EntriesOf<JobStartOptions>)

export function defineJob<Tx, Input, Output, Given>(
  owner: Internals,
  name: string,
  work: (input: Input, context: JobContext<Tx>) => Output | PromiseLike<Output>,
  options?: JobOptions<Input, Tx, Given>,
): JobDefinition<Tx, Given, Stored<Output>> {
  checkArguments('hf.job', isName('the name', name, 150), isFunction('the work', work))
  const { timeoutMs, totalTimeoutMs, retry, onFailure, ...limits } = resolveOptions(
    'hf.job',
    JobSchema,
    options,
  )
  const code = { work: work as JobWork['work'], timeoutMs, retry, onFailure }
  return createDefinition(
    owner,
    { name, kind: 'job', code, options: { ...limits, timeoutMs: totalTimeoutMs } },
    (subject, given) => {
      const { totalTimeoutMs: limit, ...start } = resolveOptions(subject, JobStartSchema, given)
      return { ...start, timeoutMs: limit }
    },
  )
}
