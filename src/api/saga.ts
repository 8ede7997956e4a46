/** The public types of sagas. work-definition.ts builds the definition, as it does for a job. */

import { checkArguments, isFunction, isName } from '../core/validation/arguments.ts'
import type { Stored } from '../core/validation/codec.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import type { StartOptions } from '../work/definition/definition.ts'
import type { SagaHandle, StartedHandle } from '../work/definition/handles.ts'
import type { SignalSchemas } from '../work/definition/message-options.ts'
import type { SagaContext } from '../work/definition/saga-context.ts'
import type { AnyHoldfast, Internals, WorkDefinition } from './internals.ts'
import { type Argument, createDefinition, type ScheduleOptions, WorkSchema } from './work-definition.ts'

export interface SagaOptions<
  Input,
  Given = Input,
  Signals extends SignalSchemas = SignalSchemas,
  Tx = unknown,
  Progress = unknown,
> {
  /**
   * Undoes what the transaction that started the saga has written, such as a reserved seat. If the saga ends as
   * `failed` or `cancelled`, even before its first step, this transaction commits once, after all other compensations.
   * It is retried like them, and does not run if an operator abandons the saga. It cannot be combined with
   * `debounce`. If a start's handle has `isNew: false`, no saga undoes that transaction.
   *
   * It runs only for sagas that were started with it, because an earlier start may have written nothing to undo.
   * Such a saga waits for a worker that has it, so replace it with `false` to remove it.
   * Default: none.
   */
  readonly compensate?: ((tx: Tx, input: Input) => unknown) | false
  /**
   * The timeout of the whole saga, from when it is due until its end or its pivot. Sleeps, retries and the
   * wait for a worker or a limit all count. When the time is over, the saga compensates and fails with
   * WORK_TIMEOUT. With `debounce`, the time counts from when a worker begins the saga. Default: no limit.
   */
  readonly totalTimeoutMs?: number
  /**
   * Workers delete a saga this long after it has ended. A start with its id then creates a new saga. Pass
   * `false` to keep the sagas forever. Each start stores the value, so a change affects only new sagas.
   * A child is kept at least as long as its parent. Default: 30 days.
   */
  readonly retentionMs?: number | false
  /**
   * How long a failed saga is kept, so that an operator can still see and retry it. If a saga was cancelled
   * or has failed with STEP_REFUSED, `retentionMs` applies instead. Default: 30 days, or `retentionMs` if
   * that is longer.
   */
  readonly failureRetentionMs?: number | false
  /**
   * Validates the input of each start. If the input does not fit, the start throws PAYLOAD_INVALID and writes
   * nothing. If the schema transforms the input, the saga's code gets the transformed value. Default: no
   * validation.
   *
   * The worker applies its schema again before the saga's first call, as for a job. A saga that has made a call
   * keeps its input.
   */
  readonly schema?: StandardSchemaV1<Given, Input>
  /**
   * The schemas of the saga's signals, by name. They give `signal` and `receive` their types, and both calls
   * throw for any other name. Default: any name and any payload, so a misspelled signal is accepted and never
   * received.
   */
  readonly signals?: Signals
  /**
   * The schema of the values that the saga passes to `s.report`. It gives them and the handle's `progress` their type, and
   * must not be async. Default: any value.
   */
  readonly progress?: StandardSchemaV1<unknown, Progress>
  /**
   * How many sagas of this kind run at the same time, across all processes. A saga that sleeps or waits for
   * longer than the worker's `parkDelayMs` releases its slot, so the number of unfinished sagas can exceed
   * this limit. Default: no limit.
   */
  readonly concurrency?: number
  /**
   * How many sagas of this kind run at the same time in one worker. Default: 100, unless `concurrency`,
   * `concurrencyPerKey` or the worker's `concurrency` is larger.
   */
  readonly concurrencyPerWorker?: number
  /**
   * Returns the group of an input, such as its customer, in up to 400 characters. `concurrencyPerKey` and
   * `ratePerKey` apply to each group, and operators can list and erase sagas by it. Default: all sagas of
   * this kind are in one group.
   */
  readonly key?: (input: Input) => string
  /**
   * Returns the person whose data the saga has, such as `customer/42`, in up to 400 characters. `holdfast erase
   * --subject` finds the saga and its schedules by this value, which it keeps. Default: nobody.
   */
  readonly subject?: (input: Input) => string | null | undefined
  /**
   * How many sagas with the same `key` run at the same time, across all processes. If a saga waits, for
   * example for a signal, the next saga of its key can begin and overtake it. Default: no limit.
   *
   * With a function, the limit differs by key. The key's latest start sets it for all sagas of that key.
   */
  readonly concurrencyPerKey?: number | ((input: Input) => number)
  /**
   * At most `limit` sagas of this kind begin in each fixed window of `perMs`, across all processes and keys.
   * Steps and their retries do not count. Default: no limit.
   */
  readonly rate?: { readonly limit: number; readonly perMs: number }
  /** Like `rate`, for each `key` separately. `limit` can be a function, as for `concurrencyPerKey`. Default: no limit. */
  readonly ratePerKey?: { readonly limit: number | ((input: Input) => number); readonly perMs: number }
  /**
   * Allows only one unfinished saga per key. The function returns the key, in 1 to 400 characters.
   *
   * While a saga with that key is unfinished, another start returns its handle, and the new input is dropped. Use
   * `debounce` if the latest change must be processed. Unlike an `id`, the key is free as soon as the saga has ended or
   * was cancelled. Default: each start creates a saga.
   */
  readonly uniqueKey?: (input: Input) => string
  /**
   * Runs one saga for a burst of starts. A start replaces the input of the waiting saga with the same key, returns that
   * saga's handle, and restarts its delay. If the saga has begun, a new saga waits until it has ended. Default: each
   * start runs its own saga.
   * @see https://www.inngest.com/docs/guides/debounce
   */
  readonly debounce?: {
    /** Returns 1 to 400 characters, such as the tenant and the id of a document. Default: one key for all starts. */
    readonly key?: (input: Input) => string
    /** The saga becomes due once this much time has passed without another start for the same key. */
    readonly periodMs: number
    /**
     * The longest that repeated starts can postpone the saga, measured from the first start. Default: no
     * limit.
     */
    readonly maxDelayMs?: number
  }
}

/**
 * The result of `hf.saga`. Add it to the list of a worker. Any process can start it.
 *
 * A saga with n steps needs n + 1 commits, which concurrent sagas share. Each of these adds one commit: a
 * sleep, an `await` of something other than a call, a transaction that follows a step, and starting the saga
 * in your own transaction.
 */
export interface SagaDefinition<
  Tx,
  Input,
  Output,
  Signals extends SignalSchemas = SignalSchemas,
  Progress = unknown,
> extends WorkDefinition {
  readonly name: string
  /**
   * Starts the saga if and only if `tx` commits, and returns its handle. The input can hold JSON values,
   * dates, bigints, bytes, Map and Set, up to 1 MiB.
   *
   * If you have no other writes, pass `hf` instead of `tx`. The start has then committed when the promise
   * resolves. Inside the callback of a transaction, `hf` is rejected, because the start would survive a
   * rollback. If you pass `hf` inside a job or a step, pass an `id` too, so that a retry does not repeat the
   * start. Without one, the call throws CONFIG_INVALID, and the calling work becomes stuck.
   *
   * If a saga with the same `id` and input exists, the call starts nothing, and returns its handle with
   * `isNew: false`. This is true even if the saga has failed. With `debounce`, you cannot pass an `id` or a
   * `delayMs`, and other starts of the key wait until `tx` ends.
   *
   * @throws PAYLOAD_INVALID or CONFIG_INVALID before anything is written
   * @throws WORK_ID_TAKEN if a saga with this id has another definition or input
   * @throws STORE_UNAVAILABLE or COMMIT_UNKNOWN if you pass `hf`, and the connection breaks
   * @example
   * ```ts
   * await hf.transaction((tx) => checkout.start(tx, order, { id: `checkout-${order.id}` }))
   * ```
   */
  start(
    tx: Tx | AnyHoldfast,
    input: Argument<Input>,
    options?: StartOptions,
  ): Promise<StartedHandle<SagaHandle<Output, Tx, Signals, Progress>>>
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
  ): Promise<StartedHandle<SagaHandle<Output, Tx, Signals, Progress>>[]>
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
   * Creates a schedule that starts the saga with `input` at each tick, or replaces the schedule with this
   * `id`. That takes effect if and only if `tx` commits. If you have no other writes, pass `hf`.
   *
   * Each tick starts one saga, which obeys the limits of its kind and gets the `context` of this call. If
   * ticks pass while the previous saga is running, or during a pause or an outage, only the latest of them
   * runs afterwards. If the expression is new or has changed, its ticks from before this call do not run.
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
   * already started continues. If you set the schedule again, its next run waits for that one.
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
  get(id: string): SagaHandle<Output, Tx, Signals, Progress>
}

export function defineSaga<Tx, Input, Output, Given, Signals extends SignalSchemas, Progress>(
  owner: Internals,
  name: string,
  code: (s: SagaContext<Tx, Signals, Progress>, input: Input) => Promise<Output>,
  options?: SagaOptions<Input, Given, Signals, Tx, Progress>,
): SagaDefinition<Tx, Given, Stored<Output>, Signals, Stored<Progress>> {
  checkArguments('hf.saga', isName('the name', name, 150), isFunction('the code', code))
  const definition = {
    name,
    kind: 'saga',
    options: resolveOptions('hf.saga', WorkSchema, options),
    code: code as never,
  } as const
  return createDefinition<Tx, Stored<Output>, Signals, Stored<Progress>>(owner, definition)
}
