/** The options of a saga's steps and children. */
import type { Stored } from '../../core/validation/codec.ts'
import type { INTERNALS, WORK } from '../../core/validation/private-keys.ts'
import type { StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import type { Credentials } from '../../primitives/http/credentials.ts'
import type { ThriftClientTls } from '../../primitives/thrift/client-connection.ts'
import type { BegunTransaction, Store } from '../../store/store.ts'
import type { TwoPhaseOptions } from '../../two-phase/options.ts'
import type { TwoPhase } from '../../two-phase/two-phase.ts'
import type { RetryPolicy } from '../attempts/retry-policy.ts'
import type { AttemptContext } from '../attempts/single-attempt.ts'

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
  // `definition` is a `ResolvedDefinition`, which this file cannot import without a cycle.
  readonly [WORK]?: { readonly owner: { readonly store: Store }; readonly definition?: object }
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
