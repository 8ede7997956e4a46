/** The public types of jobs. work-definition.ts builds the definition, as it does for a saga. */

import * as v from 'valibot'
import { checkArguments, isFunction, isName } from '../core/validation/arguments.ts'
import type { Stored } from '../core/validation/codec.ts'
import { durationMs, type EntriesOf, functionOf, resolveOptions } from '../core/validation/option-schemas.ts'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import { CONSUMER_RETRY } from '../messaging/inbox/retry-policy.ts'
import type { OwnTransaction } from '../store/store.ts'
import { type RetryPolicy, retryPolicy } from '../work/attempts/retry-policy.ts'
import type { JobHandle, StartedHandle } from '../work/definition/handles.ts'
import type { JobContext, JobWork } from '../work/definition/job-context.ts'
import type { AnyHoldfast, Internals, WorkDefinition } from './internals.ts'
import { type Argument, createDefinition, type ScheduleOptions, WorkSchema } from './work-definition.ts'

export interface JobOptions<Input, Tx = OwnTransaction, Given = Input, Progress = unknown> {
  /**
   * Validates the input when the job is started. If the schema transforms the input, the job receives the
   * transformed value. Default: no validation.
   *
   * The worker applies its schema again before each attempt, so that a waiting job gets the defaults that a
   * deploy has added. If that schema rejects the input, the job waits until you deploy code that accepts it.
   * A schema must therefore not depend on the time or on stored data. The worker skips this check if the
   * schema that was used at the start would change or reject its own output.
   */
  readonly schema?: StandardSchemaV1<Given, Input>
  /**
   * The schema of the values that the job passes to `report`. It gives them and the handle's `progress` their type, and
   * must not be async. Default: any value.
   */
  readonly progress?: StandardSchemaV1<unknown, Progress>
  /**
   * How a failed attempt is retried. Default: 100 attempts, with delays from 100 ms to 5 minutes. That lasts
   * about five hours.
   */
  readonly retry?: RetryPolicy
  /**
   * The timeout of each attempt. After it, the attempt's `signal` aborts and the job is retried. Default
   * 14,400,000, which is four hours.
   */
  readonly timeoutMs?: number
  /**
   * The job fails with WORK_TIMEOUT if it does not finish within this time of becoming due. That includes all
   * attempts, and the time spent waiting for a worker or a limit. Default: no limit.
   */
  readonly totalTimeoutMs?: number
  /**
   * Runs after the last attempt has failed or `totalTimeoutMs` has passed, and before the job ends as `failed`. It does
   * not run after a cancellation.
   *
   * It survives a crash and is retried if it throws, so it runs at least once. It always gets the same
   * `idempotencyKey`, even if a retried job fails again. `error` has the name, message, code and causes of the thrown
   * error, but not its class. `attempt` counts the attempts of `onFailure` itself. Default: none.
   */
  readonly onFailure?: (
    error: Error,
    context: JobContext<Tx, Progress> & { readonly input: Input },
  ) => unknown
  /** How many jobs of this kind run at the same time, across all processes. Default: no limit. */
  readonly concurrency?: number
  /**
   * How many jobs of this kind run at the same time in one worker. Default: 10, unless `concurrency`, `concurrencyPerKey` or the
   * worker's `concurrency` is larger.
   */
  readonly concurrencyPerWorker?: number
  /**
   * Groups jobs for `concurrencyPerKey`, `ratePerKey`, lists and erasure, for example by customer. Returns up to 400
   * characters. Default: a single group.
   */
  readonly key?: (input: Input) => string
  /**
   * Returns the person whose data the job has, such as `customer/42`, in up to 400 characters. `holdfast erase
   * --subject` finds the job and its schedules by this value, which it keeps. Default: nobody.
   */
  readonly subject?: (input: Input) => string | null | undefined
  /**
   * How many jobs with the same `key` run at the same time, across all processes. If a job's retry delay
   * exceeds the worker's `parkDelayMs`, the job releases its slot, so the next job with the same key can
   * overtake it. Default: no limit.
   *
   * With a function, the limit differs by key. The key's latest start sets it for all jobs of that key.
   */
  readonly concurrencyPerKey?: number | ((input: Input) => number)
  /**
   * At most `limit` attempts of this kind of job begin in each window of `perMs`, across all processes and
   * keys. Retries count too, and `onFailure` does not. The windows are fixed, so up to twice the limit can
   * begin around the boundary between two windows. Default: no limit.
   */
  readonly rate?: { readonly limit: number; readonly perMs: number }
  /** Like `rate`, for each `key` separately. `limit` can be a function, as for `concurrencyPerKey`. Default: no limit. */
  readonly ratePerKey?: { readonly limit: number | ((input: Input) => number); readonly perMs: number }
  /**
   * Allows only one unfinished job per key. The function returns the key, of 1 to 400 characters. While a job
   * with this key is unfinished, a start with the same key does nothing, and returns that job's handle.
   * Unlike an `id`, the key is free again as soon as the job has ended. The running job may miss what your
   * transaction has changed; use `debounce` if that matters. Default: no such key.
   */
  readonly uniqueKey?: (input: Input) => string
  /**
   * Runs one job for a burst of starts. A start replaces the input of the waiting job with the same key, returns that
   * job's handle, and restarts its delay. If the job has begun, a new job waits until it has ended. Default: each start
   * creates a job.
   * @see https://www.inngest.com/docs/guides/debounce
   */
  readonly debounce?: {
    /** Returns 1 to 400 characters, such as the tenant and the id of a document. Default: one key for all starts. */
    readonly key?: (input: Input) => string
    /** The job becomes due once this much time has passed without another start for the same key. */
    readonly periodMs: number
    /**
     * The longest that repeated starts can postpone the job, measured from the first start. Default: no
     * limit.
     */
    readonly maxDelayMs?: number
  }
  /**
   * A finished job is deleted after this time, and its id is free again. Pass `false` to keep the jobs
   * forever. Default: one day for a completed job that was started without an `id`, and otherwise 30 days.
   */
  readonly retentionMs?: number | false
  /**
   * Replaces `retentionMs` for a failed job, so that an operator can still see and retry it. Default: `retentionMs`,
   * and at least 30 days.
   */
  readonly failureRetentionMs?: number | false
}

export interface JobStartOptions {
  /**
   * Identifies the job, so that starting it again does not create a duplicate. The id becomes free when the
   * job is deleted, or if it is cancelled before it has begun. At most 380 characters. Default: a random id.
   */
  readonly id?: string
  /** If several jobs are due, those with a higher priority begin first. From 0 (the default) to 1,000. */
  readonly priority?: number
  /**
   * Delays the job by this time or until this date, on the database's clock. A date in the past starts it at once.
   * Default 0.
   */
  readonly delayMs?: number | Date
  /** Overrides the `totalTimeoutMs` of the job's definition. Default: the definition's value. */
  readonly totalTimeoutMs?: number
}

/** The result of `hf.job`: one kind of job. Add it to the list of a worker. Any process can start it. */
export interface JobDefinition<Tx, Input, Output, Progress = unknown> extends WorkDefinition {
  /** The name that was passed to `hf.job`. */
  readonly name: string
  /**
   * Starts the job if and only if `tx` commits. If you have no other writes, pass `hf` instead of `tx`: the
   * start has then committed when the promise resolves.
   *
   * Inside a callback that has a transaction, only `tx` is accepted. If you pass `hf` inside another job,
   * a retry of that job does not repeat a start that has the same input.
   *
   * A repeated start with the same `id` and input changes nothing, and its handle has `isNew: false`. The
   * input can hold JSON values, dates, bigints, bytes, Map and Set, up to 1 MiB. With `debounce`, you cannot
   * pass `id` or `delayMs`, and the call locks the debounce key until `tx` ends.
   *
   * @throws PAYLOAD_INVALID or CONFIG_INVALID before anything is written
   * @throws WORK_ID_TAKEN if this id is in use with another name or input
   * @throws STORE_UNAVAILABLE or COMMIT_UNKNOWN if you pass `hf`, and the connection breaks
   * @example
   * ```ts
   * await hf.transaction((tx) => sendReceipt.start(tx, order, { id: `receipt-${order.id}` }))
   * ```
   */
  start(
    tx: Tx | AnyHoldfast,
    input: Argument<Input>,
    options?: JobStartOptions,
  ): Promise<StartedHandle<JobHandle<Output, Tx, Progress>>>
  /**
   * Like `start` for each item, with one statement for every 2,000 jobs. Returns their handles in the same order.
   * @throws the errors of `start`, which name the index of the item. No job is started then.
   * @example
   * ```ts
   * await sendReceipt.startMany(hf, [{ input: order, id: `receipt-${order.id}` }])
   * ```
   */
  startMany(
    tx: Tx | AnyHoldfast,
    items: readonly ({ readonly input: Input } & JobStartOptions)[],
  ): Promise<StartedHandle<JobHandle<Output, Tx, Progress>>[]>
  /**
   * Starts the job and waits for its result. A worker in any process can run it.
   * @throws the errors of `start` and of the handle's `result`
   * @example
   * ```ts
   * await sendReceipt.run(order, { id: `receipt-${order.id}` })
   * ```
   */
  run(input: Argument<Input>, options?: JobStartOptions): Promise<Output>
  /**
   * Creates a schedule that starts the job with `input` at each tick, or replaces the schedule with this `id`. That takes
   * effect if and only if `tx` commits. If you have no other writes, pass `hf`.
   *
   * Each tick starts one job, which any worker with this definition can run. Runs do not overlap: after a
   * long run, a pause or an outage, only the latest missed tick runs. If you change the expression, its ticks
   * from before this call do not run. The runs obey the job's limits, and get the `context` of this call.
   *
   * @throws PAYLOAD_INVALID or CONFIG_INVALID before anything is written
   * @example
   * ```ts
   * await hf.transaction((tx) => sendReceipt.schedule(tx, order, { id: order.id, cron: '0 9 1 * *', timezone: 'Europe/Berlin' }))
   * ```
   */
  schedule(tx: Tx | AnyHoldfast, input: Input, options: ScheduleOptions): Promise<void>
  /**
   * Removes the schedule with this `id`, if and only if `tx` commits. Returns false if it did not exist. A run that has
   * already started continues. If you set the schedule again, its next run waits for that one.
   * @example
   * ```ts
   * await sendReceipt.unschedule(hf, order.id)
   * ```
   */
  unschedule(tx: Tx | AnyHoldfast, id: string): Promise<boolean>
  /**
   * Returns the handle of a job that any process may have started. Does no I/O. If the id belongs to
   * another definition, the handle's methods throw WORK_NOT_FOUND.
   * @example
   * ```ts
   * const state = await sendReceipt.get(`receipt-${order.id}`).state()
   * ```
   */
  get(id: string): JobHandle<Output, Tx, Progress>
}

const ATTEMPT_TIMEOUT_MS = 4 * 3_600_000

const JobSchema = v.object({
  ...v.omit(WorkSchema, ['signals', 'compensate']).entries,
  timeoutMs: v.optional(durationMs(), ATTEMPT_TIMEOUT_MS),
  retry: retryPolicy(CONSUMER_RETRY),
  onFailure: v.optional(functionOf<NonNullable<JobWork['onFailure']>>()),
} satisfies EntriesOf<JobOptions<unknown>>)

export function defineJob<Tx, Input, Output, Given, Progress>(
  owner: Internals,
  name: string,
  work: (input: Input, context: JobContext<Tx, Progress>) => Output | PromiseLike<Output>,
  options?: JobOptions<Input, Tx, Given, Progress>,
): JobDefinition<Tx, Given, Stored<Output>, Stored<Progress>> {
  checkArguments('hf.job', isName('the name', name, 150), isFunction('the work', work))
  const { timeoutMs, retry, onFailure, ...limits } = resolveOptions('hf.job', JobSchema, options)
  const code = { work: work as JobWork['work'], timeoutMs, retry, onFailure }
  return createDefinition(owner, { name, kind: 'job', code, options: limits })
}
