import * as v from 'valibot'
import { checkArguments, isFunction, isName, show } from '../core/validation/arguments.ts'
import type { Stored } from '../core/validation/codec.ts'
import {
  ageMs,
  count,
  delay,
  durationMs,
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
import { refuseNesting } from '../store/orm/application-tx.ts'
import { stepsIn } from '../store/orm/call-in.ts'
import type { AnyTransaction } from '../store/store.ts'
import { runSteps, wait } from '../store/transaction/steps.ts'
import { CallSchema } from '../workflows/saga/calls/perform.ts'
import type { AnySaga, SagaContext, StartOptions, StepOptions } from '../workflows/saga/definition.ts'
import { type SagaHandle, type StartedHandle, sagaHandle } from '../workflows/saga/handle.ts'
import type { Started } from '../workflows/saga/insert-starts.ts'
import { SAGA_ID_LENGTH_MAX, WAIT_MAX_MS } from '../workflows/saga/journal/rows.ts'
import { standardSchema } from '../workflows/saga/journal/value.ts'
import { canParse } from '../workflows/saga/runner/ticks.ts'
import {
  prepareMany,
  prepareStart,
  type ResolvedStart,
  startAlone,
  startManySteps,
  startSteps,
  startTogether,
} from '../workflows/saga/start.ts'
import type { AnyHoldfast, Internals, WorkDefinition } from './internals.ts'
import { INTERNALS, WORK } from './internals.ts'

export interface SagaOptions<Input> {
  /**
   * A saga fails with SAGA_TIMEOUT, and compensates, if it has neither ended nor reached its pivot this long after it
   * was due. Time spent waiting for a worker or a limit counts. Default: no limit.
   */
  readonly timeoutMs?: number
  /**
   * An ended saga is deleted after this time, and its id is free again. Each start stores the value. Pass `false`
   * to keep the sagas forever. Default: 30 days.
   */
  readonly retentionMs?: number | false
  /** Validates the input when the saga is started. Default: no validation. */
  readonly schema?: StandardSchemaV1<unknown, Input>
  /**
   * The maximum number of sagas of this definition that run concurrently, across all processes. Default: no
   * limit.
   */
  readonly concurrency?: number
  /** The maximum number that run concurrently in one worker, for example to protect its memory. Default: no limit. */
  readonly concurrencyPerWorker?: number
  /**
   * Groups sagas for `concurrencyPerKey`, `rate`, lists and erasure, for example by customer. Returns up to 400
   * characters. Default: a single group.
   */
  readonly key?: (input: Input) => string
  /** The maximum number of sagas with the same `key` that run concurrently. Default: no limit. */
  readonly concurrencyPerKey?: number
  /**
   * At most `limit` sagas per key begin in each window of `perMs`. The windows are fixed, so twice as many can begin
   * around the end of one. Default: no limit.
   */
  readonly rate?: { readonly limit: number; readonly perMs: number }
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
  timeoutMs: v.optional(ageMs),
  schema: v.optional(standardSchema),
  concurrency: v.optional(limitSize),
  concurrencyPerWorker: v.optional(limitSize),
  uniqueKey: v.optional(functionOf<(input: never) => string>()),
  key: v.optional(functionOf<(input: never) => string>()),
  concurrencyPerKey: v.optional(limitSize),
  rate: v.optional(v.object({ limit: limitSize, perMs }, 'must be { limit, perMs }')),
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

/** The result of `hf.saga`. Add it to the list of a worker. Any process can start it. */
export interface SagaDefinition<Tx, Input, Output, Options = StartOptions> extends WorkDefinition {
  readonly name: string
  /**
   * Starts the saga if and only if `tx` commits. If you have no other writes, pass `hf` instead of `tx`: the
   * start has then committed when the promise resolves, and many starts can share one commit. Inside a callback
   * that has a transaction, only `tx` is accepted.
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
  start(tx: Tx | AnyHoldfast, input: Input, options?: Options): Promise<StartedHandle<Output, Tx>>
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
  ): Promise<StartedHandle<Output, Tx>[]>
  /**
   * Starts the saga and waits for its output. A worker in any process can run it.
   * @throws the errors of `start` and of the handle's `result`
   * @example
   * ```ts
   * const receipt = await checkout.run(order, { id: `checkout-${order.id}` })
   * ```
   */
  run(input: Input, options?: Options): Promise<Output>
  /**
   * Returns the handle of a saga that any process may have started. Does no I/O. If the id belongs to
   * another definition, the handle's methods throw SAGA_NOT_FOUND.
   * @example
   * ```ts
   * const state = await checkout.get(`checkout-${order.id}`).state()
   * ```
   */
  get(id: string): SagaHandle<Output, Tx>
}

export function defineSaga<Tx, Input, Output>(
  owner: Internals,
  name: string,
  code: (s: SagaContext<Tx>, input: Input) => Promise<Output>,
  options?: SagaOptions<Input>,
): SagaDefinition<Tx, Input, Stored<Output>> {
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
export function createDefinition<Tx, Input, Output, Options>(
  owner: Internals,
  given: Omit<AnySaga, 'isLimited'>,
  resolveStart: (subject: string, options: unknown) => ResolvedStart,
): SagaDefinition<Tx, Input, Output, Options> {
  const { name, kind, options } = given
  const { periodMs = 0, timeoutMs = periodMs } = options.debounce ?? {}
  checkArguments(
    `hf.${kind}`,
    timeoutMs >= periodMs || 'debounce.timeoutMs must be at least debounce.periodMs',
    !(options.debounce && options.uniqueKey) || 'debounce and uniqueKey exclude each other',
  )
  const isLimited = (options.concurrency ?? options.concurrencyPerKey ?? options.rate) !== undefined
  const saga: AnySaga = { ...given, isLimited }
  const { store } = owner
  const subject = `start of ${kind} "${name}"`
  const handleOf = (id: string, isStarted: boolean) =>
    sagaHandle(store, id, { name, isJob: kind === 'job', isStarted }) as SagaHandle<Output, Tx>
  const startedHandle = ({ id, isNew }: Started) => ({ ...handleOf(id, true), isNew })
  const targetOf = (tx: unknown) => (tx as Partial<AnyHoldfast> | undefined)?.[INTERNALS]
  function checkTarget(call: string, target: Internals): void {
    checkArguments(call, target === owner || `the ${kind} was defined with another result of holdfast(db)`)
    refuseNesting(call, store)
  }
  async function startOn(target: Internals, input: Input, start: unknown, call = subject) {
    checkTarget(call, target)
    return startedHandle(await startAlone(store, saga, input, resolveStart(call, start)))
  }
  const prepareItems = (items: unknown) => prepareMany(store, saga, items, resolveStart)
  return {
    [WORK]: { owner, saga },
    name,
    start(tx, input, start) {
      const target = targetOf(tx)
      if (target) return startOn(target, input, start)
      return stepsIn(tx as AnyTransaction, { subject, store }, function* (open) {
        const row = yield* wait(prepareStart(store, saga, input, resolveStart(subject, start)))
        return startedHandle(yield* startSteps(open, row))
      })
    },
    startMany(tx, items) {
      const target = targetOf(tx)
      async function startAll(on: Internals) {
        checkTarget(subject, on)
        return (await startTogether(store, await runSteps(prepareItems(items)))).map(startedHandle)
      }
      if (target) return startAll(target)
      return stepsIn(tx as AnyTransaction, { subject, store }, function* (open) {
        return (yield* startManySteps(open, yield* prepareItems(items))).map(startedHandle)
      })
    },
    run: async (input, start) => (await startOn(owner, input, start, `run of ${kind} "${name}"`)).result(),
    get(id) {
      checkArguments(`${kind}.get`, isName('id', id, 500))
      return handleOf(id, false)
    },
  }
}

export interface CronOptions
  extends Pick<StepOptions<undefined, void>, 'retry' | 'timeoutMs'>,
    Pick<SagaOptions<Date>, 'retentionMs'> {
  /** An IANA time zone, such as `Europe/Berlin`. Default: UTC. */
  readonly timezone?: string
}

const CronSchema = v.object({
  retentionMs: sagaRetentionMs,
  timezone: v.optional(storedName(100)),
  retry: CallSchema.entries.retry,
  timeoutMs: v.optional(durationMs()),
} satisfies EntriesOf<CronOptions>)

/** A schedule runs a transaction, or starts a job or a saga whose input is the tick. */
export type CronWork<Tx> = ((tx: Tx, tick: Date) => unknown) | SagaDefinition<Tx, Date, unknown, never>

export function defineCron<Tx>(
  owner: Internals,
  name: string,
  cron: string,
  work: CronWork<Tx>,
  options: CronOptions = {},
): WorkDefinition {
  const subject = 'hf.cron'
  const given = typeof work === 'function' ? undefined : work?.[WORK]
  checkArguments(
    subject,
    isName('the name', name, 100),
    typeof work === 'function' ||
      (given?.owner === owner && given.saga !== undefined) ||
      'the work must be a function or a saga of the same hf',
  )
  const { retentionMs } = resolveOptions(subject, CronSchema, options)
  const { timezone, retentionMs: _, ...step } = options
  checkArguments(
    subject,
    given === undefined ||
      (step.retry ?? step.timeoutMs) === undefined ||
      'set retry and timeoutMs on the steps of the saga',
    given === undefined || retentionMs === undefined || 'set retentionMs on the saga',
    (given?.saga?.options.debounce ?? given?.saga?.options.uniqueKey) === undefined ||
      'a schedule cannot start a saga that has debounce or uniqueKey',
    canParse(cron, timezone) || `cannot read the cron expression ${show(cron)} or the timezone`,
  )
  const run = work as (tx: unknown, tick: Date) => unknown
  const saga: AnySaga = given?.saga ?? {
    name,
    kind: 'saga',
    options: { retentionMs },
    isLimited: false,
    code: (s, tick: Date) => s.transaction('run', async (tx) => void (await run(tx, tick)), step),
  }
  return {
    [WORK]: { owner, saga, recurring: { name, cron, timezone, saga, isFunction: given === undefined } },
  }
}
