import * as v from 'valibot'
import { type Check, checkArguments, isFunction, isName } from '../core/validation/arguments.ts'
import type { Stored } from '../core/validation/codec.ts'
import {
  ageMs,
  count,
  delay,
  type EntriesOf,
  FOREVER_MS,
  functionOf,
  lifetimeMs,
  resolveOptions,
  storedName,
  TEN_YEARS_MS,
  valueThat,
} from '../core/validation/option-schemas.ts'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import { checkAlone, type HasStore, isHoldfast, stepsIn } from '../store/orm/call-in.ts'
import type { AnyTransaction, Transaction } from '../store/store.ts'
import { runSteps, type Steps, wait } from '../store/transaction/steps.ts'
import { reportToAttempt } from '../work/attempts/application-function.ts'
import type { AnySaga, SagaContext, SignalSchemas, StartOptions } from '../work/definition/definition.ts'
import { SAGA_ID_LENGTH_MAX, WAIT_MAX_MS } from '../work/rows/rows.ts'
import { standardSchema } from '../work/rows/value.ts'
import { removeSchedule, SCHEDULE_ID_LENGTH_MAX, setSchedule } from '../work/schedules/set-schedule.ts'
import { isCron } from '../work/schedules/ticks.ts'
import { type SagaHandle, type StartedHandle, sagaHandle } from '../work/start/handle.ts'
import type { Started } from '../work/start/insert-starts.ts'
import {
  prepareMany,
  prepareStart,
  type ResolvedStart,
  startAlone,
  startManySteps,
  startSteps,
  startTogether,
} from '../work/start/start.ts'
import { stepsInOrAlone } from './in-transaction.ts'
import type { AnyHoldfast, Internals, WorkDefinition } from './internals.ts'
import { INTERNALS, WORK } from './internals.ts'

export interface SagaOptions<Input, Given = Input, Signals extends SignalSchemas = SignalSchemas> {
  /**
   * A saga fails with SAGA_TIMEOUT, and compensates, if it has neither ended nor reached its pivot this long after it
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
   * The maximum number that run concurrently in one worker. Default: 10 jobs or 100 sagas, unless `concurrency`,
   * `concurrencyPerKey` or the worker's `sagas.concurrency` is larger.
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
   * At most `limit` attempts of this job begin in each window of `perMs`, across all processes and keys. Retries count too, and
   * `onFailure` does not. For a saga, only its start counts. The windows are fixed, so twice as many can begin around the end of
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

const limitSize = count(1, 1_000_000)
const perMs = valueThat<number>(
  'a number of milliseconds, 1 or more',
  (ms) => Number.isFinite(ms) && (ms as number) >= 1,
)

const rate = v.optional(v.object({ limit: limitSize, perMs }, 'must be { limit, perMs }'))

const sagaRetentionMs = v.optional(
  v.pipe(
    valueThat<number | false>(
      'false, or a number of milliseconds above 0',
      (ms) => ms === false || (Number.isFinite(ms) && Number(ms) > 0),
    ),
    v.transform((ms) => ms || FOREVER_MS),
    lifetimeMs,
  ),
)

export const SagaSchema = v.object({
  retentionMs: sagaRetentionMs,
  failureRetentionMs: sagaRetentionMs,
  timeoutMs: v.optional(ageMs),
  schema: v.optional(standardSchema),
  signals: v.optional(v.record(v.string(), standardSchema, 'must be an object of schemas')),
  concurrency: v.optional(limitSize),
  concurrencyPerWorker: v.optional(limitSize),
  uniqueKey: v.optional(functionOf<(input: never) => string>()),
  key: v.optional(functionOf<(input: never) => string>()),
  concurrencyPerKey: v.optional(limitSize),
  rate,
  ratePerKey: rate,
  debounce: v.optional(
    v.object(
      {
        key: v.optional(functionOf<(input: never) => string>()),
        periodMs: count(1, TEN_YEARS_MS),
        timeoutMs: v.optional(count(1, TEN_YEARS_MS)),
      },
      'must be { key, periodMs, timeoutMs }',
    ),
  ),
} satisfies EntriesOf<SagaOptions<unknown>>)

export const StartSchema = v.object({
  id: v.optional(storedName(SAGA_ID_LENGTH_MAX)),
  priority: v.optional(count(0, 1_000)),
  delayMs: v.optional(delay(WAIT_MAX_MS)),
  timeoutMs: v.optional(ageMs),
} satisfies EntriesOf<StartOptions>)

export interface ScheduleOptions {
  /** Identifies the schedule among those of its definition, such as the id of a customer. At most 200 characters. */
  readonly id: string
  /** A cron expression with five or six fields, or a shortcut such as `@daily`. */
  readonly cron: string
  /** An IANA time zone, such as `Europe/Berlin`. Default: UTC. */
  readonly timezone?: string | undefined
}

const ScheduleSchema = v.object({
  id: storedName(SCHEDULE_ID_LENGTH_MAX),
  cron: storedName(200),
  timezone: v.optional(storedName(100), 'UTC'),
} satisfies EntriesOf<ScheduleOptions>)

/** TypeScript lets a caller omit a last argument whose type includes `void`. */
// biome-ignore lint/suspicious/noConfusingVoidType: see above
type Argument<Input> = Input | (undefined extends Input ? void : never)

/** The result of `hf.saga`. Add it to the list of a worker. Any process can start it. */
export interface SagaDefinition<
  Tx,
  Input,
  Output,
  Options = StartOptions,
  Signals extends SignalSchemas = SignalSchemas,
> extends WorkDefinition {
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
   * @throws SAGA_ID_TAKEN if a saga with this id has another definition or input
   * @example
   * ```ts
   * await hf.transaction((tx) => checkout.start(tx, order, { id: `checkout-${order.id}` }))
   * ```
   */
  start(
    tx: Tx | AnyHoldfast,
    input: Argument<Input>,
    options?: Options,
  ): Promise<StartedHandle<Output, Tx, Signals>>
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
    items: readonly ({ readonly input: Input } & Options)[],
  ): Promise<StartedHandle<Output, Tx, Signals>[]>
  /**
   * Starts the saga and waits for its output. A worker in any process can run it.
   * @throws the errors of `start` and of the handle's `result`
   * @example
   * ```ts
   * const receipt = await checkout.run(order, { id: `checkout-${order.id}` })
   * ```
   */
  run(input: Argument<Input>, options?: Options): Promise<Output>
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
   * another definition, the handle's methods throw SAGA_NOT_FOUND.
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
): SagaDefinition<Tx, Given, Stored<Output>, StartOptions, Signals> {
  checkArguments('hf.saga', isName('the name', name, 150), isFunction('the code', code))
  const saga = {
    name,
    kind: 'saga',
    options: resolveOptions('hf.saga', SagaSchema, options),
    code: code as never,
  } as const
  return createDefinition(owner, saga, (subject, given) => resolveOptions(subject, StartSchema, given))
}

/** Builds the result of `hf.saga` or `hf.job`. `resolveStart` checks the options of a start. */
export function createDefinition<Tx, Input, Output, Options, Signals extends SignalSchemas = SignalSchemas>(
  owner: Internals,
  given: Omit<AnySaga, 'isLimited'>,
  resolveStart: (subject: string, options: unknown) => ResolvedStart,
): SagaDefinition<Tx, Input, Output, Options, Signals> {
  const { name, kind, options } = given
  const { periodMs = 0, timeoutMs = periodMs } = options.debounce ?? {}
  checkArguments(
    `hf.${kind}`,
    timeoutMs >= periodMs || 'debounce.timeoutMs must be at least debounce.periodMs',
    !(options.debounce && options.uniqueKey) || 'debounce and uniqueKey exclude each other',
  )
  const isLimited =
    (options.concurrency ?? options.concurrencyPerKey ?? options.rate ?? options.ratePerKey) !== undefined
  const saga: AnySaga = { ...given, isLimited }
  const { store } = owner
  const subject = `start of ${kind} "${name}"`
  const handleOf = (id: string, isStarted: boolean) =>
    sagaHandle(store, id, { name, isJob: kind === 'job', isStarted, signals: options.signals }) as SagaHandle<
      Output,
      Tx,
      Signals
    >
  const startedHandle = ({ id, isNew }: Started) => ({ ...handleOf(id, true), isNew })
  async function startOn(hf: HasStore, input: unknown, start: unknown, call = subject) {
    checkAlone(call, store, hf)
    return startedHandle(
      await reportToAttempt(store, startAlone(store, saga, input, resolveStart(call, start))),
    )
  }
  const inTransaction = <T>(call: string, tx: unknown, steps: (open: Transaction) => Steps<T>) =>
    stepsInOrAlone(tx, { subject: call, store, mayRunAlone: true }, steps)
  const prepareItems = (items: unknown) => prepareMany(store, saga, items, resolveStart)
  return {
    [WORK]: { owner, saga },
    name,
    start(tx, input, start) {
      if (isHoldfast(tx)) return startOn(tx, input, start)
      return stepsIn(tx as AnyTransaction, { subject, store }, function* (open) {
        const row = yield* wait(prepareStart(store, saga, input, resolveStart(subject, start)))
        return startedHandle(yield* startSteps(open, row))
      })
    },
    startMany(tx, items) {
      async function startAll(hf: HasStore) {
        checkAlone(subject, store, hf)
        const rows = await runSteps(prepareItems(items))
        return (await reportToAttempt(store, startTogether(store, saga, rows))).map(startedHandle)
      }
      if (isHoldfast(tx)) return startAll(tx)
      return stepsIn(tx as AnyTransaction, { subject, store }, function* (open) {
        return (yield* startManySteps(open, yield* prepareItems(items))).map(startedHandle)
      })
    },
    run: async (input, start) =>
      (await startOn({ [INTERNALS]: owner }, input, start, `run of ${kind} "${name}"`)).result(),
    schedule(tx, input, given) {
      const call = `schedule of ${kind} "${name}"`
      return inTransaction(call, tx, function* (open) {
        const schedule = resolveOptions(call, ScheduleSchema, given)
        checkArguments(call, mayBeScheduled(saga), isCron(schedule.cron, schedule.timezone))
        yield* setSchedule(open, yield* wait(prepareStart(store, saga, input, {})), schedule)
      })
    },
    unschedule(tx, id) {
      const call = `schedule of ${kind} "${name}"`
      return inTransaction(call, tx, (open) => {
        checkArguments(call, isName('the id', id, SCHEDULE_ID_LENGTH_MAX))
        return removeSchedule(open, name, id)
      })
    },
    get(id) {
      checkArguments(`${kind}.get`, isName('id', id, 500))
      return handleOf(id, false)
    },
  }
}

export function mayBeScheduled({ kind, options }: AnySaga): Check {
  return (
    (options.debounce ?? options.uniqueKey) === undefined ||
    `a schedule cannot start a ${kind} that has debounce or uniqueKey`
  )
}
