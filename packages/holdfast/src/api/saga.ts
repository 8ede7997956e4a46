/** What a saga's user sees. work-definition.ts builds the definition, as it does for a job. */

import { checkArguments, isFunction, isName } from '../core/validation/arguments.ts'
import type { Stored } from '../core/validation/codec.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import type { SagaContext, SignalSchemas, StartOptions } from '../work/definition/definition.ts'
import type { SagaHandle, StartedHandle } from '../work/definition/handles.ts'
import type { AnyHoldfast, Internals, WorkDefinition } from './internals.ts'
import {
  type Argument,
  createDefinition,
  type ScheduleOptions,
  StartSchema,
  WorkSchema,
} from './work-definition.ts'

export interface SagaOptions<Input, Given = Input, Signals extends SignalSchemas = SignalSchemas> {
  /**
   * A saga fails with WORK_TIMEOUT, and compensates, if it has neither ended nor reached its pivot this long after it
   * was due. Time spent waiting for a worker or a limit counts. With `debounce`, the time counts from when a worker
   * begins the saga. Default: no limit.
   */
  readonly timeoutMs?: number
  /**
   * An ended saga is deleted after this time, and its id is free again. Each start stores the value. Pass `false`
   * to keep the sagas forever. Default: 30 days.
   */
  readonly retentionMs?: number | false
  /**
   * Replaces `retentionMs` for a saga that gave up, so that an operator can still see and retry it. A refusal or a
   * cancellation is no such failure. Default: `retentionMs`, and at least 30 days.
   */
  readonly failureRetentionMs?: number | false
  /** Validates the input when the saga is started. A start takes the schema's input, and the code gets its output. Default: no validation. */
  readonly schema?: StandardSchemaV1<Given, Input>
  /**
   * The schemas of the saga's signals, by name. They determine the types of `signal` and `receive`, and both refuse any other
   * name. Default: any name and any payload.
   */
  readonly signals?: Signals
  /**
   * The maximum number of sagas of this definition that run concurrently, across all processes. Default: no
   * limit.
   */
  readonly concurrency?: number
  /**
   * The maximum number that run concurrently in one worker. Default: 100, unless `concurrency`,
   * `concurrencyPerKey` or the worker's `concurrency` is larger.
   */
  readonly concurrencyPerWorker?: number
  /**
   * Groups sagas for `concurrencyPerKey`, `ratePerKey`, lists and erasure, for example by customer. Returns up to 400
   * characters. Default: a single group.
   */
  readonly key?: (input: Input) => string
  /** The maximum number of sagas with the same `key` that run concurrently. Default: no limit. */
  readonly concurrencyPerKey?: number
  /**
   * At most `limit` sagas of this definition begin in each window of `perMs`, across all processes and keys. Their steps and
   * retries do not count. The windows are fixed, so twice as many can begin around the end of
   * one. Default: no limit.
   */
  readonly rate?: { readonly limit: number; readonly perMs: number }
  /** Like `rate`, for each `key` separately. Default: no limit. */
  readonly ratePerKey?: { readonly limit: number; readonly perMs: number }
  /**
   * Returns 1 to 400 characters. While a saga with this key is unfinished, a start with the same key does nothing,
   * and returns that saga's handle. Unlike an `id`, the key is free again as soon as the saga has ended. The running
   * saga may miss what your transaction has changed; use `debounce` if that matters. Default: no such key.
   */
  readonly uniqueKey?: (input: Input) => string
  /**
   * Runs one saga for a burst of starts. A start replaces the input of the waiting saga with the same key,
   * returns that saga's handle, and begins its delay again. If the saga has begun, a new saga waits until it
   * has ended. Default: each start runs its own saga.
   * @see https://www.inngest.com/docs/guides/debounce
   */
  readonly debounce?: {
    /** Returns 1 to 400 characters, such as the tenant and the id of a document. Default: one key for all starts. */
    readonly key?: (input: Input) => string
    /** The saga is due when its key has had no start for this time. */
    readonly periodMs: number
    /** The saga is due at the latest this long after its first start. Default: no limit. */
    readonly timeoutMs?: number
  }
}

/** The result of `hf.saga`. Add it to the list of a worker. Any process can start it. */
export interface SagaDefinition<Tx, Input, Output, Signals extends SignalSchemas = SignalSchemas>
  extends WorkDefinition {
  readonly name: string
  /**
   * Starts the saga if and only if `tx` commits. If you have no other writes, pass `hf` instead of `tx`: the
   * start has then committed when the promise resolves, and many starts can share one commit. Inside a callback
   * that has a transaction, only `tx` is accepted. Inside a job or a step, `hf` needs an `id`, a `uniqueKey` or a `debounce`,
   * because each attempt would start another one.
   *
   * A repeated start with the same `id` and input changes nothing, and its handle has `isNew: false`. The input can hold JSON values, dates,
   * bigints, bytes, Map and Set, up to 1 MiB.
   *
   * With `debounce`, the start takes no `id` or `delayMs`, and locks its key until `tx` ends.
   *
   * @throws PAYLOAD_INVALID or CONFIG_INVALID before anything is written
   * @throws WORK_ID_TAKEN if a saga with this id has another definition or input
   * @example
   * ```ts
   * await hf.transaction((tx) => checkout.start(tx, order, { id: `checkout-${order.id}` }))
   * ```
   */
  start(
    tx: Tx | AnyHoldfast,
    input: Argument<Input>,
    options?: StartOptions,
  ): Promise<StartedHandle<SagaHandle<Output, Tx, Signals>>>
  /**
   * Like `start` for each item, with one statement for every 2,000 items. Returns their handles in the same order.
   * @throws the errors of `start`, which name the index of the item. No item is started then.
   * @example
   * ```ts
   * await checkout.startMany(hf, [{ input: order, id: `checkout-${order.id}` }])
   * ```
   */
  startMany(
    tx: Tx | AnyHoldfast,
    items: readonly ({ readonly input: Input } & StartOptions)[],
  ): Promise<StartedHandle<SagaHandle<Output, Tx, Signals>>[]>
  /**
   * Starts the saga and waits for its output. A worker in any process can run it.
   * @throws the errors of `start` and of the handle's `result`
   * @example
   * ```ts
   * const receipt = await checkout.run(order, { id: `checkout-${order.id}` })
   * ```
   */
  run(input: Argument<Input>, options?: StartOptions): Promise<Output>
  /**
   * Creates a schedule that starts the saga with `input` at each tick, or replaces the schedule with this `id`. That takes
   * effect if and only if `tx` commits. If you have no other writes, pass `hf`.
   *
   * Each tick runs once, in any worker that has this definition. Runs do not overlap: after a long run, a pause or an
   * outage, only the latest missed tick runs. A changed expression has no earlier ticks. The runs obey the definition's
   * limits, and get the `context` of this call.
   *
   * @throws PAYLOAD_INVALID or CONFIG_INVALID before anything is written
   * @example
   * ```ts
   * await hf.transaction((tx) => checkout.schedule(tx, order, { id: order.id, cron: '0 9 1 * *', timezone: 'Europe/Berlin' }))
   * ```
   */
  schedule(tx: Tx | AnyHoldfast, input: Input, options: ScheduleOptions): Promise<void>
  /**
   * Removes the schedule with this `id`, if and only if `tx` commits. Returns false if it did not exist. A run that has
   * already started goes on. If you set the schedule again, its next run waits for that one.
   * @example
   * ```ts
   * await checkout.unschedule(hf, order.id)
   * ```
   */
  unschedule(tx: Tx | AnyHoldfast, id: string): Promise<boolean>
  /**
   * Returns the handle of a saga that any process may have started. Does no I/O. If the id belongs to
   * another definition, the handle's methods throw WORK_NOT_FOUND.
   * @example
   * ```ts
   * const state = await checkout.get(`checkout-${order.id}`).state()
   * ```
   */
  get(id: string): SagaHandle<Output, Tx, Signals>
}

export function defineSaga<Tx, Input, Output, Given, Signals extends SignalSchemas>(
  owner: Internals,
  name: string,
  code: (s: SagaContext<Tx, Signals>, input: Input) => Promise<Output>,
  options?: SagaOptions<Input, Given, Signals>,
): SagaDefinition<Tx, Given, Stored<Output>, Signals> {
  checkArguments('hf.saga', isName('the name', name, 150), isFunction('the code', code))
  const definition = {
    name,
    kind: 'saga',
    options: resolveOptions('hf.saga', WorkSchema, options),
    code: code as never,
  } as const
  return createDefinition(owner, definition, (subject, given) => resolveOptions(subject, StartSchema, given))
}
