/** A job is a saga with one step, and with the defaults of a job queue. It has no separate engine. */
import * as v from 'valibot'
import { isHoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isFunction, isName } from '../core/validation/arguments.ts'
import { decodeResult, type Stored } from '../core/validation/codec.ts'
import {
  ageMs,
  durationMs,
  type EntriesOf,
  functionOf,
  resolveOptions,
} from '../core/validation/option-schemas.ts'
import { CONSUMER_RETRY } from '../messaging/inbox/retry-policy.ts'
import { type RetryPolicy, retryPolicy } from '../workflows/saga/attempts/retry-policy.ts'
import type { AttemptContext } from '../workflows/saga/attempts/single-attempt.ts'
import type { SagaContext, StartOptions } from '../workflows/saga/definition.ts'
import { encodeSagaResult } from '../workflows/saga/journal/value.ts'
import type { Internals } from './internals.ts'
import { createDefinition, type SagaDefinition, type SagaOptions, SagaSchema, StartSchema } from './saga.ts'

/** The second argument of a job's function. */
export interface JobContext {
  /** The id of the job. */
  readonly id: string
  /** The idempotency key, a UUID. All attempts of a job share it, also after an operator's retry. */
  readonly key: string
  /** The number of this attempt, starting at 1. */
  readonly attempt: number
  /** Aborts when the attempt times out, the job is cancelled, or the worker stops or loses its lease. */
  readonly signal: AbortSignal
}

export interface JobOptions<Input> extends Omit<SagaOptions<Input>, 'timeoutMs'> {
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
   * with the same `key`. `error` has the name, message, code and causes of the thrown error, but not its class.
   * `attempt` counts the attempts of `onFailure` itself. Default: none.
   */
  readonly onFailure?: (error: Error, context: JobContext & { readonly input: Input }) => unknown
}

export interface JobStartOptions extends Omit<StartOptions, 'timeoutMs'> {
  /** Overrides the `totalTimeoutMs` of the job's definition. Default: that of the definition. */
  readonly totalTimeoutMs?: number
}

/** The result of `hf.job`. It has the methods of a saga's definition, and can be a schedule's work or a saga's child. */
export type JobDefinition<Tx, Input, Output> = SagaDefinition<Tx, Input, Output, JobStartOptions>

const ATTEMPT_TIMEOUT_MS = 4 * 3_600_000

const JobSchema = v.object({
  ...SagaSchema.entries,
  timeoutMs: v.optional(durationMs(), ATTEMPT_TIMEOUT_MS),
  totalTimeoutMs: v.optional(ageMs),
  retry: retryPolicy(CONSUMER_RETRY),
  onFailure: v.optional(functionOf<NonNullable<JobOptions<unknown>['onFailure']>>()),
} satisfies EntriesOf<JobOptions<unknown>>)

const JobStartSchema = v.object({
  ...v.omit(StartSchema, ['timeoutMs']).entries,
  totalTimeoutMs: v.optional(ageMs),
} satisfies EntriesOf<JobStartOptions>)

export function defineJob<Tx, Input, Output>(
  owner: Internals,
  name: string,
  work: (input: Input, context: JobContext) => Output | PromiseLike<Output>,
  options?: JobOptions<Input>,
): JobDefinition<Tx, Input, Stored<Output>> {
  checkArguments('hf.job', isName('the name', name, 150), isFunction('the work', work))
  const { timeoutMs, totalTimeoutMs, retry, onFailure, ...limits } = resolveOptions(
    'hf.job',
    JobSchema,
    options,
  )
  const step = { timeoutMs, retry: retry as RetryPolicy }
  async function code(s: SagaContext, input: Input): Promise<unknown> {
    // Each attempt gets a copy. Otherwise a retry would miss the items that a failed attempt took out of its input.
    const text = encodeSagaResult(`input of job "${name}"`, input)
    try {
      return await s.step('run', (context) => work(decodeResult(text) as Input, jobContext(context)), step)
    } catch (error) {
      throw isHoldfastError(error, 'SAGA_STEP_FAILED') ? error.cause : error
    }
  }
  return createDefinition(
    owner,
    {
      name,
      kind: 'job',
      code,
      options: { ...limits, timeoutMs: totalTimeoutMs },
      onFailure:
        onFailure && ((error, input, context) => onFailure(error, { ...jobContext(context), input })),
    },
    (subject, given) => {
      const { totalTimeoutMs: limit, ...start } = resolveOptions(subject, JobStartSchema, given)
      return { ...start, timeoutMs: limit }
    },
  )
}

function jobContext({ saga: id, key, attempt, signal }: AttemptContext): JobContext {
  return { id, key, attempt, signal }
}
