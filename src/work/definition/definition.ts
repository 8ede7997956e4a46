/**
 * The types and guarantees of a saga definition, and of `s`, the first argument of its code. They share a
 * file because each refers to the other. It has no code, and most of its length is the documentation that
 * editors show. api/work-definition.ts builds the definition, and saga/ implements `s`.
 */

import type { Stored } from '../../core/validation/codec.ts'
import type { INTERNALS, WORK } from '../../core/validation/private-keys.ts'
import type { SchemaInput, SchemaOutput, StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import type { SubjectOption } from '../../core/validation/subject.ts'
import type { OutboundMessage } from '../../messaging/outbox/message.ts'
import type { Outbox } from '../../messaging/outbox/outbox.ts'
import type { Credentials } from '../../primitives/http/credentials.ts'
import type { ThriftClientTls } from '../../primitives/thrift/client-connection.ts'
import type { BegunTransaction, OwnTransaction, Store } from '../../store/store.ts'
import type { TwoPhaseOptions } from '../../two-phase/options.ts'
import type { TwoPhase } from '../../two-phase/two-phase.ts'
import type { RetryPolicy } from '../attempts/retry-policy.ts'
import type { AttemptContext } from '../attempts/single-attempt.ts'
import type { Guard } from '../journal/claim-guard.ts'
import type { KeyLimit } from '../rows/key-limits.ts'
import type { SagaHooks } from './hooks.ts'
import type { JobWork } from './job-context.ts'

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

/** The schemas of a saga's signals, by name. */
export type SignalSchemas = Readonly<Record<string, StandardSchemaV1>>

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

export interface CompensationContext<Input, Result> extends AttemptContext {
  /**
   * The `idempotencyKey` that the step itself received. Use it to find the step's effect if `result` is
   * undefined.
   */
  readonly stepIdempotencyKey: string
  /** The step's declared input, or undefined if it has none. */
  readonly input: Input
  /** The step's stored result. Undefined if no attempt is known to have returned. */
  readonly result: Stored<Result> | undefined
}

export interface StepOptions<Input, Result> {
  /**
   * Undoes the step if the saga fails or is cancelled. It also runs if the step itself fails permanently and may have
   * had an effect. `result` is then undefined, unless an attempt has returned after its abort. So the function must
   * also work if the step has done nothing. It does not run if every attempt has thrown your own STEP_REFUSED.
   *
   * It can run more than once, always with the same `idempotencyKey`. Default: the step keeps its effect.
   */
  readonly compensate?: (context: CompensationContext<Input, Result>) => unknown
  /**
   * If a step fails permanently and may have had an effect, it is normally compensated before the call
   * throws. That keeps the compensation from undoing your next step, which may use the same seat or account.
   * With true, the call throws at once, and the compensation runs in the background. Default false.
   */
  readonly compensateLater?: boolean
  /**
   * How a failed attempt is retried. Default: delays from 200 ms to 30 s. A plain step or a pivot has 12 attempts,
   * which span more than a minute. A transaction has 5.
   */
  readonly retry?: RetryPolicy
  /** How a failed compensation is retried. Default: 1,000 attempts, with delays from 200 ms to 30 s. */
  readonly compensateRetry?: RetryPolicy
  /**
   * The timeout of each attempt. After it, the attempt's `signal` aborts, and the step is retried. Pass
   * `signal` to your calls, or the retry can overlap them. Default: 900,000 (15 minutes) for `s.step` and
   * `s.pivot`, and 60,000 for a transaction.
   */
  readonly timeoutMs?: number
}

/** Options of a step after the pivot. Such steps are never compensated. */
export type ForwardOptions<Options = StepOptions<unknown, unknown>> = Omit<
  Options,
  'compensate' | 'compensateLater' | 'compensateRetry'
>

/** The part of a `holdfast(db)` object that a step needs. */
export interface StepDatabase<Tx> {
  readonly [INTERNALS]: { readonly store: Store }
  transaction(work: (tx: Tx) => never): unknown
}

export interface TransactionStepOptions<Tx, Result>
  extends Omit<StepOptions<undefined, Result>, 'compensate'> {
  /**
   * Runs the step on another database, which needs Holdfast's tables. Default: the saga's own database.
   *
   * A step with `on`, and `s.twoPhase`, wait for a database whose tables are missing or have another version,
   * without using up their attempts.
   *
   * The records of `s.transaction` and `s.twoPhase` in other databases need no retention setting. The saga's
   * workers delete them only when they are 30 days older than the oldest unfinished saga.
   */
  readonly on?: StepDatabase<Tx>
  /** The isolation level of the step and its compensation. Default: the database's level. */
  readonly isolation?: TwoPhaseOptions['isolation']
  /**
   * Runs exactly once if the saga compensates, and only if the step's transaction has committed. Default: the
   * step keeps its effect.
   */
  readonly compensate?: (tx: NoInfer<Tx>, context: CompensationContext<undefined, Result>) => unknown
}

/** The part of a `createTwoPhase` object that a step needs. */
export interface StepCoordinator<Txs> {
  readonly [INTERNALS]: {
    readonly engine: TwoPhase
    select(names: readonly string[] | undefined): {
      readonly stores: readonly Store[]
      named(open: readonly BegunTransaction[]): never
    }
  }
  transaction(work: (transactions: Txs) => never): unknown
}

export interface TwoPhaseStepOptions<Txs, Result, Name extends string = string>
  extends Omit<StepOptions<undefined, Result>, 'compensate'>,
    Pick<TwoPhaseOptions, 'isolation'> {
  /** The names of the databases that take part. Default: all. */
  readonly only?: readonly Name[]
  /**
   * Compensates the step in a transaction over the same databases. Takes effect exactly once. Default: the
   * step keeps its effect.
   */
  readonly compensate?: (transactions: Txs, context: CompensationContext<undefined, Result>) => unknown
}

/** The part of an `hf.saga` object that a parent saga needs to run it as a child. */
export interface ChildSaga<Input, Output> {
  readonly [WORK]?: { readonly owner: { readonly store: Store }; readonly definition?: ResolvedDefinition }
  start(tx: never, input: Input): unknown
  // `Output` is not inferred from `start`, because TypeScript 7.1 sometimes gives up on a promise inside a promise.
  get(...given: never[]): { result(): Promise<Output> }
}

export interface ChildOptions<Input, Output>
  extends Pick<StepOptions<Input, Output>, 'compensateRetry' | 'compensateLater'> {
  /**
   * What happens to a completed child if the parent compensates. By default, the child runs its own
   * compensations. If you pass a function, it runs instead of them. With `false`, the child keeps its
   * effects. A job has no compensations, so the function also runs for a job that has failed, without a
   * `result`.
   */
  readonly compensate?: boolean | ((context: CompensationContext<Input, Output>) => unknown)
}

export interface TccStepOptions<Tried> {
  /** Makes a reservation. */
  readonly try: (context: AttemptContext) => Tried | Promise<Tried>
  /**
   * Makes the reservation final. Runs after the pivot. In a saga without a pivot, runs when the saga's
   * function returns. The option `compensateRetry` controls the retries.
   */
  readonly confirm: (context: CompensationContext<undefined, Tried>) => unknown
  /** Releases the reservation. */
  readonly cancel: (context: CompensationContext<undefined, Tried>) => unknown
  /** Works like the `compensateLater` option of `s.step`. Default false. */
  readonly compensateLater?: boolean
  /** How a failed `try` is retried. Default: 12 attempts. */
  readonly retry?: RetryPolicy
  /** How a failed `confirm` or `cancel` is retried. Default: 1,000 attempts. */
  readonly compensateRetry?: RetryPolicy
  /** The timeout per attempt. Default 900,000. */
  readonly timeoutMs?: number
}

export interface HttpStepOptions<Result> {
  /** The URL of the participant's step. */
  readonly url: string | URL
  /**
   * Sent as plain JSON, so a Date arrives as a string. A replay checks that the input has not changed.
   * Default: none.
   */
  readonly input?: unknown
  /**
   * Additional request headers, for example for authorization. For a token that expires, pass a function. It
   * is called for each attempt of the step and of its compensation, within `timeoutMs`. If the function
   * throws, the call is retried later, and the failure does not count towards `maxAttempts`. Headers are
   * never stored or logged. Default: none.
   */
  readonly headers?: Credentials<Readonly<Record<string, string>>>
  /** Validates the result. An invalid result fails the step. Default: none. */
  readonly schema?: StandardSchemaV1<unknown, Result>
  /**
   * Whether the step is undone if the saga fails. If true, the saga calls the same URL with the phase
   * `compensate`, which the participant must define. If false, the effect stays. Required before the pivot.
   */
  readonly compensate: boolean
  /** Works like the `compensateLater` option of `s.step`. Default false. */
  readonly compensateLater?: boolean
  /** How a failed attempt is retried. Default: 5 attempts. */
  readonly retry?: RetryPolicy
  /** How a failed compensation is retried. Default: 1,000 attempts. */
  readonly compensateRetry?: RetryPolicy
  /** The timeout per attempt. Default 60,000. */
  readonly timeoutMs?: number
  /** Sends the request. Default: the global `fetch`. */
  readonly fetch?: typeof fetch
}

/**
 * The options of `s.thrift`. `url` has the form `thrift://HOST:PORT/ACTION`, or `thrifts://…` for TLS. Append
 * `?transport=framed` for a server with the framed transport.
 */
export interface ThriftStepOptions<Result> extends Omit<HttpStepOptions<Result>, 'headers' | 'fetch'> {
  /**
   * The secret token that the participant requires, or a function that returns it for each attempt, like the
   * `headers` of `s.http`. The token is never stored or logged. Default: none.
   */
  readonly token?: Credentials<string> | undefined
  /** The certificates of a TLS connection. Default: see `ThriftClientTls`. */
  readonly tls?: ThriftClientTls | undefined
}

export type Schemas = Readonly<Record<string, StandardSchemaV1>>

/** The part of an `hf.topic` object that a step needs. */
export interface CommandTopic<Events extends Schemas> {
  readonly name: string
  readonly [INTERNALS]: {
    readonly outbox: Outbox
    readonly events: Events
    /** Validates an event and returns its message. */
    toMessage(type: string, data: unknown): OutboundMessage | Promise<OutboundMessage>
  }
}

/** A result of `defineSagaReplies`. */
export interface ReplyTopic {
  readonly [INTERNALS]: {
    readonly replyTopic: string
    /**
     * Delivers the replies to the saga `caller` that are still in the outbox or the queue. See
     * replies-in-transit.ts.
     */
    collect?(caller: string, guard: Guard, lateMs: number): Promise<void>
  }
}

type EventOf<Events extends Schemas> = {
  [Type in keyof Events & string]: { readonly type: Type; readonly data: SchemaInput<Events[Type]> }
}[keyof Events & string]

export interface MessageOptions<Reply, Events extends Schemas> {
  /**
   * If set, the call waits for a reply. After `timeoutMs`, it is compensated and fails with WAIT_TIMEOUT. If
   * the consumer declines the command, it fails with SAGA_STEP_FAILED. By default, the call does not wait.
   *
   * After a refusal, `holdfast sagas retry ID --from STEP` sends the step again. Other consumers may have
   * applied a declined command, so if it has no `compensate`, you must accept the repeat.
   */
  readonly reply?: ReceiveOptions<Reply> & { readonly on: ReplyTopic }
  /**
   * The event that compensates the step, by default on the same topic. The saga does not wait for a reply.
   */
  readonly compensate?: { readonly topic?: CommandTopic<Events> } & NoInfer<EventOf<Events>>
}

export interface ReceiveOptions<Payload> {
  /**
   * The wait fails with WAIT_TIMEOUT after this time, or at this date. A date in the past counts as now. Default: no
   * limit.
   */
  readonly timeoutMs?: number | Date
  /**
   * Validates the payload, and determines its type. Default: the schema in the saga's option `signals`, or
   * none.
   */
  readonly schema?: StandardSchemaV1<unknown, Payload>
}

/** Lets `s.patched` recognize the sagas that have taken the new path under a deploy that lacked the patch. */
export interface PatchOptions {
  /** The name of the first call on the new path, if the old path makes another call there. Default: none. */
  readonly adds?: string | undefined
  /** The name of the first call on the old path, if the new path makes another call there. Default: none. */
  readonly removes?: string | undefined
}

type BranchResults<B> = { [K in keyof B]: B[K] extends (s: never) => Promise<infer R> ? R : never }

/** The methods that are available both before and after the pivot. */
interface Common<Self, Signals extends SignalSchemas, Progress> {
  readonly sagaId: string
  /**
   * If a schedule has started the saga, the time of its tick, however late the run is. For a run that an operator has
   * requested, the time of that request. Otherwise undefined.
   */
  readonly tick: Date | undefined
  /**
   * Returns the end time of the latest call, in milliseconds since 1970. Replays see the same time.
   * @example
   * ```ts
   * const deadline = new Date(s.now() + 60_000)
   * ```
   */
  now(): number
  /**
   * Returns a random number in [0, 1). Replays see the same number. If an operator retries the saga, a new
   * number is generated, unless the retry reuses the stored result of a later call.
   * @example
   * ```ts
   * const isSampled = s.random() < 0.01
   * ```
   */
  random(): number
  /**
   * Returns a UUID. Replays see the same UUID. If an operator retries the saga, a new UUID is generated,
   * unless the retry reuses the stored result of a call that may have used the old one. So generate an id
   * directly before the call that needs it.
   * @example
   * ```ts
   * const invoiceId = s.id()
   * ```
   */
  id(): string
  /**
   * Sleeps for this many milliseconds or until this date, up to 100 years. A date in the past counts as now. A long
   * sleep parks the saga.
   *
   * A sleep counts from when the code reaches it. If an outage has delayed the saga, its later sleeps end
   * later too. Pass a `Date` to wait for a fixed time.
   *
   * @example
   * ```ts
   * await s.sleep('cool off', 15 * 60_000)
   * ```
   */
  sleep(name: string, delay: number | Date): Promise<void>
  /**
   * Waits for `handle.signal(name, payload)`; each signal is received once, in order. A signal that does not
   * fit its schema is set aside for an operator to see, and the wait continues. Without a schema, the payload
   * is `unknown`.
   *
   * After an outage, a saga can find both a signal and an expired timer. The one with the earlier stored time
   * wins, so an approval that was committed before the deadline counts, although no worker was running. If
   * the sender's transaction was still open at the deadline, the signal can lose. Replies that travel through
   * a broker get 5 s to catch up.
   *
   * A losing `s.receive` stays open, and takes the next signal. A second receive of that name would wait
   * forever, so it makes the saga stuck. Use `s.race` to race a receive, and `s.all` for branches that each
   * receive. A loop can also keep the promise of one receive, and race it until it resolves. Keep the promise
   * that `s.receive` or its `then` returns, because Holdfast cannot follow the signal through an `async`
   * helper.
   *
   * @throws WAIT_TIMEOUT after `timeoutMs`
   * @throws CONFIG_INVALID if the saga declares its `signals`, and `name` is not among them
   * @example
   * ```ts
   * const approval = await s.receive('approved', { timeoutMs: 86_400_000 })
   * ```
   */
  receive<Name extends keyof Signals & string, Payload = SchemaOutput<Signals[Name]>>(
    name: Name,
    options?: ReceiveOptions<Payload>,
  ): Promise<NoInfer<Payload>>
  /**
   * Stores a value, such as a stage or a payment URL, which the saga's handle reads with `progress`. It becomes visible
   * only once the calls before it are recorded, and a replay never brings back an earlier value. It is no call in the
   * journal, so a deploy can add or remove it. Inside a transaction, it takes effect only if that commits.
   * @throws PAYLOAD_INVALID if the value cannot be stored, or does not fit the saga's option `progress`
   * @example
   * ```ts
   * s.report({ stage: 'awaiting approval' })
   * ```
   */
  report(progress: Progress): void
  /**
   * Lets you change the code of running sagas: `if (s.patched('v2')) newCode(); else oldCode()`. Returns
   * false only if the saga has already passed this point with the old code. Keep the old code until
   * `check-upgrade` shows that no saga needs it. If the change has already run without a patch, pass `options`.
   *
   * A replay must make all recorded calls, including those in flight, such as a wait for a signal. On each
   * branch, they need the same order, names, kinds and declared inputs, and the same number of `s.id()` and
   * `s.random()` calls before them.
   *
   * @example
   * ```ts
   * if (s.patched('send receipt')) await s.step('receipt', () => mail(order))
   * ```
   */
  patched(id: string, options?: PatchOptions): boolean
  /**
   * Runs the branches concurrently. If a branch fails, aborts and awaits the others, then throws its error.
   * @example
   * ```ts
   * const { card, receipt } = await s.all('finish', {
   *   card: (branch) => branch.step('charge', ({ idempotencyKey }) => charge(order, idempotencyKey)),
   *   receipt: (branch) => branch.step('mail', () => mail(order)),
   * })
   * ```
   */
  all<const B extends Readonly<Record<string, (s: Self) => Promise<unknown>>>>(
    name: string,
    branches: B,
  ): Promise<BranchResults<B>>
  /**
   * Runs the branches concurrently. When the first branch finishes, aborts and compensates the other
   * branches. Then returns the result of that first branch, or throws its error.
   *
   * Signals that the losers have received can be received again. Inside a branch, the outer `s` throws
   * `CONFIG_INVALID`.
   *
   * @example
   * ```ts
   * await s.race('approval', {
   *   approved: (branch) => branch.receive('approved'),
   *   expired: (branch) => branch.sleep('deadline', 86_400_000),
   * })
   * ```
   */
  race<const B extends Readonly<Record<string, (s: Self) => Promise<unknown>>>>(
    name: string,
    branches: B,
  ): Promise<BranchResults<B>[keyof B]>
}

/**
 * The context before the pivot, while the saga can still compensate.
 *
 * A call is *open* until its promise has settled. If the function returns while a step, a message or a child
 * is open, Holdfast cannot know whether your code has forgotten that call or abandoned it on purpose. So the
 * saga becomes `stuck`, and its error names the calls.
 *
 * The loser of a race counts as open even if it has succeeded since, unless your code awaits it later.
 * Holdfast cannot follow a race through an `async` helper, so use `s.race` there. The calls of a
 * `Promise.all` whose failure you catch keep their effects if they succeed before the saga returns.
 *
 * | at the return | what happens |
 * | --- | --- |
 * | an attempt is running | it ends, and its outcome is recorded. The saga is stuck even if the attempt succeeds |
 * | a step has not begun, or waits for a retry | no attempt begins |
 * | a child is running | it keeps running |
 * | a sleep or a receive is open | it is aborted, and the code after it never runs. A warning is logged, unless that code handles the abort. That alone does not make the saga stuck |
 * | the saga has a `totalTimeoutMs` | the timeout no longer applies |
 * | a call has already failed, and its promise has no handler | the saga compensates and fails, once no call is open |
 */
export interface SagaContext<
  Tx = OwnTransaction,
  Signals extends SignalSchemas = SignalSchemas,
  Progress = unknown,
> extends Common<SagaContext<Tx, Signals, Progress>, Signals, Progress> {
  /**
   * Runs a function that has a side effect, at least once. Every attempt receives the same `idempotencyKey`,
   * so that the called service can detect duplicates. Returns the stored result, on the first run as on a
   * replay.
   *
   * Each call has a name of up to 100 characters. If the code uses a name again, as in a loop, the calls are
   * numbered: `charge`, `charge#2`, and so on. Each of them runs. A name must not contain `/`, or end in such
   * a number, `:compensate`, `:confirm` or `:cancel`. Inside the function of a step, a call such as `s.step`
   * throws `CONFIG_INVALID`.
   *
   * To refuse a plain step, throw `new HoldfastError('STEP_REFUSED', { reason })` before it has any outside
   * effect. Holdfast takes this as proof that nothing happened, even if you throw it inside `hf.transaction`
   * or `hf.once`. It does not draw that conclusion from an error that Holdfast itself has thrown inside the
   * step, or a refusal that `callStep` has received, because the step may have charged a card before that
   * call. If nothing has happened before, catch that error and throw your own refusal.
   *
   * A result can have up to 16 MiB, or 1 MB if it comes from another database. If it is larger or cannot be
   * stored, a transaction rolls back and fails. Any other step has already had its effect, so the saga
   * becomes stuck.
   *
   * If an aborted step returns within the worker's `abandonTimeoutMs`, it is compensated with its `result`,
   * although its outcome still counts as unknown if it has read `signal`. A plain step that takes longer is
   * compensated without a result, and then a second time with its result when it ends, if its process is
   * still alive. Pass `signal` to your calls so that they stop in time.
   *
   * @throws SAGA_STEP_FAILED if the step fails permanently
   * @example
   * ```ts
   * await s.step('charge', ({ idempotencyKey }) => charge(order, idempotencyKey), {
   *   compensate: () => refund(order),
   * })
   * ```
   */
  step<Result>(
    name: string,
    work: (context: AttemptContext) => Result | PromiseLike<Result>,
    options?: StepOptions<undefined, Result>,
  ): Promise<Stored<Result>>
  /** Runs a step with a declared input. A replay checks that the input has not changed. */
  step<const Input, Result>(
    name: string,
    input: Input,
    work: (context: AttemptContext & { readonly input: Input }) => Result | PromiseLike<Result>,
    options?: StepOptions<Input, Result>,
  ): Promise<Stored<Result>>
  /**
   * Runs a transaction that takes effect exactly once. It commits together with its journal entry, so a
   * step that rolls back is never compensated. On another database (`on`), a barrier detects duplicates.
   * @throws SAGA_STEP_FAILED if the step fails permanently
   * @example
   * ```ts
   * await s.transaction('reserve', (tx) => reserve(tx, order), { compensate: (tx) => release(tx, order) })
   * ```
   */
  transaction<Result, On = Tx>(
    name: string,
    work: (tx: NoInfer<On>, context: AttemptContext) => Result | PromiseLike<Result>,
    options?: TransactionStepOptions<On, Result>,
  ): Promise<Stored<Result>>
  /**
   * Runs a transaction over several databases with two-phase commit. It takes effect exactly once, because
   * the step is marked as done together with the commit decision.
   *
   * After a crash, the next attempt resolves the transactions that were left prepared. You must still run
   * the coordinator's `recovery`, because there may be no further attempt, or a participant may be down. An
   * attempt must reach its decision within `timeoutMs`.
   * @throws SAGA_STEP_FAILED if the step fails permanently
   * @example
   * ```ts
   * await s.twoPhase('pay', both, async (tx) => {
   *   await reserve(tx.shop, order)
   *   await debit(tx.bank, order)
   * })
   * ```
   */
  twoPhase<Txs, Result, Name extends keyof Txs & string = keyof Txs & string>(
    name: string,
    coordinator: StepCoordinator<Txs>,
    work: (transactions: NoInfer<Pick<Txs, Name>>, context: AttemptContext) => Result | PromiseLike<Result>,
    options?: TwoPhaseStepOptions<NoInfer<Pick<Txs, Name>>, Result, Name>,
  ): Promise<Stored<Result>>
  /**
   * Try-confirm-cancel: makes a reservation now, and later either confirms or cancels it.
   *
   * `s.tcc` (try, confirm, cancel) runs `try` like a plain step. If the saga compensates, `cancel` runs.
   * Otherwise `confirm` runs right after the pivot, or when the function returns if there is no pivot. The
   * first confirmation is a point of no return too. `confirm` is retried like a compensation, and makes the
   * saga stuck if it fails permanently.
   *
   * @throws SAGA_STEP_FAILED if `try` fails permanently
   * @see Pardon and Pautasso, "Towards distributed atomic transactions over RESTful services" (2011)
   * @example
   * ```ts
   * await s.tcc('card', {
   *   try: ({ idempotencyKey }) => card.hold(order, idempotencyKey),
   *   confirm: () => card.capture(order),
   *   cancel: () => card.release(order),
   * })
   * ```
   */
  tcc<Tried>(name: string, phases: TccStepOptions<Tried>): Promise<Stored<Tried>>
  /**
   * Calls a participant over HTTP. The participant's barrier makes the step take effect once.
   * @throws SAGA_STEP_FAILED if the step is refused or fails permanently
   * @throws CONFIG_INVALID if `compensate` is missing. Nothing is sent.
   * @example
   * ```ts
   * await s.http('charge', { url: 'https://payments.internal/charge', input: order, compensate: true })
   * ```
   */
  http<Result = unknown>(name: string, call: HttpStepOptions<Result>): Promise<Result>
  /**
   * Calls a participant over Thrift. The participant's barrier makes the step take effect once.
   * @throws SAGA_STEP_FAILED if the step is refused or fails permanently
   * @throws CONFIG_INVALID if `compensate` is missing. Nothing is sent.
   * @example
   * ```ts
   * await s.thrift('reserve', { url: 'thrift://stock:9091/reserve', input: order, compensate: true })
   * ```
   */
  thrift<Result = unknown>(name: string, call: ThriftStepOptions<Result>): Promise<Result>
  /**
   * Publishes an event together with the journal entry, and can wait for a reply. See `sagaHandler`.
   * @example
   * ```ts
   * await s.message('announce', orders, 'paid', order, { compensate: { type: 'cancelled', data: order } })
   * ```
   */
  message<
    Events extends Schemas,
    Type extends keyof Events & string,
    Reply = unknown,
    Reversals extends Schemas = Events,
  >(
    name: string,
    topic: CommandTopic<Events>,
    type: Type,
    data: SchemaInput<Events[Type]>,
    options?: MessageOptions<Reply, Reversals>,
  ): Promise<Reply>
  /**
   * Runs a child saga and waits for its result. If the parent compensates, it cancels the child. A child that
   * has already completed is compensated too. If that child has passed its pivot, the parent becomes stuck.
   *
   * Pass ids to children rather than whole records. Checking and encoding their inputs blocks the process, so
   * with a hundred megabytes in total, the worker can lose its lease before any child has started.
   *
   * If the child fails or is cancelled, the call throws `SAGA_STEP_FAILED`. If the child is stuck, the parent
   * keeps waiting. If the parent compensates, it cancels an unfinished child, and waits for its end. The
   * `compensate` option determines what happens to the effects that remain:
   *
   * | the child | by default | with a function as `compensate` | with `compensate: false` |
   * | --- | --- | --- | --- |
   * | is a saga that has completed | it runs its own compensations, and becomes `cancelled` | the function runs instead | its effects stay |
   * | is a saga that has failed or was cancelled | it has already compensated itself | the function does not run | it has already compensated itself |
   * | is a job that has completed | its effects stay, and it stays `completed` | the function runs | its effects stay |
   * | is a job that has failed, or was cancelled after it began | its effects stay | the function runs without a `result`, because the job may have had an effect | its effects stay |
   *
   * A completed child that has passed its pivot or confirmed a reservation cannot compensate itself, so by
   * default its parent becomes stuck. Pass a function or `false` for such a child.
   *
   * @example
   * ```ts
   * await s.child('checkout', checkout, order)
   * ```
   */
  child<Input, Output>(
    name: string,
    item: ChildSaga<Input, Output>,
    input: NoInfer<Input>,
    options?: ChildOptions<Input, Output>,
  ): Promise<Output>
  /**
   * Runs the pivot step. Once it succeeds, the saga no longer compensates. Use the returned context for all
   * later calls. If the pivot's outcome is still unknown after the last retry, the saga becomes stuck.
   *
   * | situation | what happens |
   * | --- | --- |
   * | the pivot succeeds | the saga never compensates. Cancellations and its `totalTimeoutMs` no longer apply |
   * | the pivot is refused in every attempt | the call throws `SAGA_STEP_FAILED`. Unless you catch it, the earlier steps are compensated |
   * | the pivot fails permanently with any other error | the saga is stuck, because nobody knows whether the pivot took effect |
   * | a later step fails permanently, even with a refusal | the saga is stuck. Your code cannot catch that failure |
   * | the function throws after the pivot | the saga is stuck |
   *
   * @example
   * ```ts
   * const after = await s.pivot('charge', ({ idempotencyKey }) => charge(order, idempotencyKey))
   * await after.step('receipt', () => mail(order))
   * ```
   */
  pivot<Result>(
    name: string,
    work: (context: AttemptContext) => Result | PromiseLike<Result>,
    options?: ForwardOptions,
  ): Promise<ForwardContext<Tx, Signals, Progress> & { readonly result: Stored<Result> }>
}

/** The context after the pivot. If a step fails permanently here, the saga becomes stuck. */
export interface ForwardContext<
  Tx = OwnTransaction,
  Signals extends SignalSchemas = SignalSchemas,
  Progress = unknown,
> extends Common<ForwardContext<Tx, Signals, Progress>, Signals, Progress> {
  /**
   * Like `s.step`, without a compensation. Runs `work` at least once, always with the same `idempotencyKey`,
   * and returns its stored result.
   * @see Garcia-Molina and Salem, "Sagas" (1987), on forward recovery
   * @example
   * ```ts
   * const after = await s.pivot('charge', ({ idempotencyKey }) => charge(order, idempotencyKey))
   * await after.step('receipt', () => mail(order))
   * ```
   */
  step<Result>(
    name: string,
    work: (context: AttemptContext) => Result | PromiseLike<Result>,
    options?: ForwardOptions,
  ): Promise<Stored<Result>>
  /**
   * Like the other form, and passes `input` to `work`. The journal stores a hash of it, so that a replay
   * detects a different input.
   */
  step<const Input, Result>(
    name: string,
    input: Input,
    work: (context: AttemptContext & { readonly input: Input }) => Result | PromiseLike<Result>,
    options?: ForwardOptions,
  ): Promise<Stored<Result>>
  /**
   * Like `s.transaction`, without a compensation. The writes of `work` commit exactly once.
   * @example
   * ```ts
   * const after = await s.pivot('charge', ({ idempotencyKey }) => charge(order, idempotencyKey))
   * await after.transaction('mark paid', (tx) =>
   *   tx.execute(sql`update orders set paid = true where id = ${order.id}`),
   * )
   * ```
   */
  transaction<Result, On = Tx>(
    name: string,
    work: (tx: NoInfer<On>, context: AttemptContext) => Result | PromiseLike<Result>,
    options?: ForwardOptions<TransactionStepOptions<On, Result>>,
  ): Promise<Stored<Result>>
  /**
   * Like `s.twoPhase`, without a compensation. The writes of `work` commit exactly once, in all databases of
   * `coordinator` together.
   */
  twoPhase<Txs, Result, Name extends keyof Txs & string = keyof Txs & string>(
    name: string,
    coordinator: StepCoordinator<Txs>,
    work: (transactions: NoInfer<Pick<Txs, Name>>, context: AttemptContext) => Result | PromiseLike<Result>,
    options?: ForwardOptions<TwoPhaseStepOptions<NoInfer<Pick<Txs, Name>>, Result, Name>>,
  ): Promise<Stored<Result>>
  /**
   * Like `s.http`, without a compensation. Calls the service at least once, always with the same idempotency
   * key, and returns its result.
   */
  http<Result = unknown>(name: string, call: ForwardOptions<HttpStepOptions<Result>>): Promise<Result>
  /**
   * Like `s.thrift`, without a compensation. Calls the service at least once, always with the same
   * idempotency key, and returns its result.
   */
  thrift<Result = unknown>(name: string, call: ForwardOptions<ThriftStepOptions<Result>>): Promise<Result>
  /**
   * Like `s.message`, without a compensation. Publishes the command through the outbox. With the option
   * `reply`, waits for the reply and returns it.
   */
  message<
    Events extends Schemas,
    Type extends keyof Events & string,
    Reply = unknown,
    Reversals extends Schemas = Events,
  >(
    name: string,
    topic: CommandTopic<Events>,
    type: Type,
    data: SchemaInput<Events[Type]>,
    options?: ForwardOptions<MessageOptions<Reply, Reversals>>,
  ): Promise<Reply>
  /**
   * Like `s.child`, without a compensation. Starts another saga once, waits for it, and returns its output.
   */
  child<Input, Output>(name: string, item: ChildSaga<Input, Output>, input: NoInfer<Input>): Promise<Output>
}
