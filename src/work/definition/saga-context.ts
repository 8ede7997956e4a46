/**
 * The types and guarantees of `s`, the first argument of a saga's code, which saga/ implements. Most of this file is
 * the documentation that editors show.
 */
import type { Stored } from '../../core/validation/codec.ts'
import type { SchemaInput, SchemaOutput } from '../../core/validation/standard-schema.ts'
import type { OwnTransaction } from '../../store/store.ts'
import type { AttemptContext } from '../attempts/single-attempt.ts'
import type {
  CommandTopic,
  MessageOptions,
  ReceiveOptions,
  Schemas,
  SignalSchemas,
} from './message-options.ts'
import type {
  ChildOptions,
  ChildSaga,
  ForwardOptions,
  HttpStepOptions,
  StepCoordinator,
  StepOptions,
  TccStepOptions,
  ThriftStepOptions,
  TransactionStepOptions,
  TwoPhaseStepOptions,
} from './step-options.ts'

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
   * A child whose definition rejects the input fails without running. An invalid name or definition, or an input
   * that is not data, makes the parent stuck, so that `Promise.allSettled` cannot hide it.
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
