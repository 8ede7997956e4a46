import { decodeTrace, type TraceHeaders } from '../../core/context/trace.ts'
import type { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { channels } from '../../core/diagnostics/channels.ts'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { trackWorkerCode } from '../../core/diagnostics/worker-code.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { copyData } from '../../core/validation/copy-data.ts'
import { forwardOf, idempotencyKey } from '../../participant/step.ts'
import { runningAttempt } from '../../primitives/callback/running-attempt.ts'
import { underLease } from '../../primitives/callback/under-lease.ts'
import type { HeldLease } from '../../primitives/lease/held-lease.ts'
import type { Store, TransactionOptions } from '../../store/store.ts'
import type { Guard } from '../../store/transaction/guard.ts'
import { type GuardSource, runGuarded } from '../../store/transaction/guards/guard-context.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import type { Attempt } from './late-attempts.ts'
import { isNotApplied, needsNewCode } from './retry-policy.ts'
import { type ReceivingRun, receiptGuard } from './write-receipts.ts'

export interface AttemptContext {
  /** The saga's id. */
  readonly saga: string
  /**
   * Identifies the saga to participants, for example `order-7~k3f9`. A later saga that reuses the id has a
   * different suffix.
   */
  readonly caller: string
  readonly step: string
  /**
   * A UUID for services that detect duplicates. All attempts of a call share it. Its compensation has a
   * different one.
   */
  readonly idempotencyKey: string
  /** The epoch of the saga. It rises each time that a worker claims the saga, even after a crash. */
  readonly epoch: bigint
  /** The number of this attempt, starting at 1. */
  readonly attempt: number
  /**
   * Aborts when the attempt times out, its saga or branch is aborted, or the worker stops or loses its lease.
   * If your function has used `signal` and returns after the abort, the attempt has failed with an unknown
   * outcome.
   */
  readonly signal: AbortSignal
}

export type AttemptPhase = 'do' | 'compensate' | 'try' | 'confirm' | 'cancel'

/** Builds the context for a later phase of a step: its compensation, confirmation or cancellation. */
export function laterContext<Input>(context: AttemptContext, input: Input, result: unknown) {
  return {
    ...context,
    stepIdempotencyKey: idempotencyKey(context.caller, context.step, 'do'),
    input: copyData(input),
    result: copyData(result),
  }
}

/**
 * The state of one attempt, which all code inside the attempt finds through the async context. It lets Holdfast reject
 * calls that are not allowed there, and records what `judgeReturn` needs.
 */
export class RunningStep implements GuardSource {
  /** Sorts last, because only the last guard of a transaction gets the result of its statement. */
  readonly name = '\uffff'
  /** The run of the job or saga to which the attempt belongs. */
  readonly run: AttemptLimits['run']
  /** The number of ids and random numbers that the step has generated. */
  drawn = 0
  /**
   * Used to detect an attempt that passes the same key to two different calls of `hf.once`. For each store,
   * maps the scope and key of each call that has not failed to the source text of its callback.
   */
  onceCalls: Map<object, Map<string, string>> | undefined
  /**
   * The error of a call that Holdfast has rejected as a misuse inside this attempt. It fails the attempt even if the
   * code has caught it, because the work of that call was skipped.
   */
  misuse: Error | undefined
  /** Like `misuse`, but it makes the work stuck. */
  refusal: Error | undefined
  hasFailedTransaction = false
  /**
   * The errors of the transactions that have failed in an outage of the store. An entry is removed if the
   * attempt repeats its transaction and commits it.
   */
  outages: Map<unknown, unknown> | undefined
  /**
   * Set if the application's function has returned, even if `judgeReturn` then counts the attempt as failed.
   */
  returned: { readonly value: unknown } | undefined
  state: 'running' | 'succeeded' | 'failed' = 'running'
  /** True once the function has returned or thrown. A late attempt has `failed`, but has not ended. */
  hasEnded = false
  readonly #subject: AttemptSubject
  readonly #controller: AbortController

  constructor(run: AttemptLimits['run'], subject: AttemptSubject, controller: AbortController) {
    this.run = run
    this.#subject = subject
    this.#controller = controller
  }

  get signal(): AbortSignal {
    return this.#controller.signal
  }

  refuse(error: Error): void {
    needsNewCode.add(error)
    this.refusal ??= error
  }

  /** Records that a transaction of this attempt has failed. `transaction` is its key in `outages`. */
  transactionFailed(
    transaction: unknown,
    error: unknown,
    { isOutage }: { readonly isOutage: boolean },
  ): void {
    this.hasFailedTransaction = true
    if (isOutage) this.outages = (this.outages ?? new Map()).set(transaction, error)
    else this.outages?.delete(transaction)
  }

  guard(store: Store, mode: TransactionOptions): Guard<OwnScope> | undefined {
    return receiptGuard(this.run, store, mode)
  }

  isOwnStore(store: Store): boolean {
    return store === this.run.env.store
  }

  get workId(): string {
    return this.#subject.saga
  }

  get trace(): TraceHeaders | undefined {
    return decodeTrace(this.run.row.trace)
  }

  get key(): string {
    return this.#subject.idempotencyKey
  }

  /** During a compensation, confirmation or cancellation, the idempotency key of the original step. */
  get stepKey(): string | undefined {
    const { caller, step, phase } = this.#subject
    return forwardOf(phase) === phase ? undefined : idempotencyKey(caller, step, 'do')
  }

  /** How long after the item has ended an operator can still retry it. */
  get retryMs(): number {
    return this.run.retryMs
  }
}

export const runningStep = runningAttempt as AsyncVariable<RunningStep>

interface AttemptLimits {
  readonly timeoutMs: number
  /** How long to wait for the attempt to end after its signal has aborted. */
  readonly abandonTimeoutMs: number
  readonly run: ReceivingRun & {
    /** Provides the async context of the attempt. */
    inContext<T>(run: () => Promise<T>): Promise<T>
    describe(phase: AttemptPhase, step: string): string
    readonly row: { readonly trace: string | null; readonly incarnation: number }
    readonly retryMs: number
    readonly isJob: boolean
    readonly subject: { readonly type: 'job' | 'saga' | 'schedule' }
    readonly env: {
      readonly store: Store
      readonly lease?: HeldLease | undefined
      readonly definition: { readonly options: { readonly ordered?: boolean | undefined } }
    }
  }
}

/**
 * Describes an attempt. Read `idempotencyKey` only if you need it, because it may be a getter that computes a
 * hash.
 */
export type AttemptSubject = Omit<AttemptContext, 'signal'> & {
  readonly phase: AttemptPhase
  readonly workName: string
}

/**
 * Runs one attempt. If it times out or `signal` aborts, the attempt is aborted and has another
 * `abandonTimeoutMs` to finish. A result that arrives within that time is still returned, unless
 * `judgeReturn` rejects it.
 * @throws the error of `work`, or AbortedError
 */
export async function attemptOnce<T>(
  subject: AttemptSubject,
  limits: AttemptLimits & { readonly signal: AbortSignal },
  work: (context: AttemptContext) => T | Promise<T>,
): Promise<T> {
  const { signal } = limits
  signal.throwIfAborted()
  const { phase: _phase, workName: _workName, ...identity } = subject
  const attempt = new SingleAttempt<T>(subject, limits, async (own) =>
    work({ ...identity, signal: own.signal }),
  )
  const onAbort = (): void => attempt.abort(signal.reason)
  signal.addEventListener('abort', onAbort, { once: true })
  try {
    return await attempt.ended
  } finally {
    signal.removeEventListener('abort', onAbort)
  }
}

/** The first attempt of a job, which begins before the retry loop does. See job/first-attempt.ts. */
export interface BegunAttempt extends Attempt, Pick<AttemptContext, 'step' | 'epoch'> {
  /** Resolves or rejects like `attemptOnce`. */
  readonly ended: Promise<unknown>
  abort(reason: unknown): void
}

/** An attempt with its timeout. See `attemptOnce`. */
export class SingleAttempt<T> {
  readonly ended: Promise<T>
  readonly #subject: AttemptSubject
  readonly #limits: AttemptLimits
  /**
   * Node creates the controller's `signal` on first access, which is slow, so read `signal` only if it is
   * needed.
   */
  readonly #controller = new AbortController()
  #state: 'running' | 'aborted' | 'abandoned' | 'ended' = 'running'
  #timer: NodeJS.Timeout
  #stopWaiting: (() => void) | undefined

  /** `work` begins in a later microtask. */
  constructor(
    subject: AttemptSubject,
    limits: AttemptLimits,
    work: (attempt: SingleAttempt<T>) => Promise<T>,
  ) {
    const { run, timeoutMs } = limits
    this.#subject = subject
    this.#limits = limits
    this.#timer = setTimeout(
      () =>
        this.abort(
          new HoldfastError('STEP_TIMEOUT', {
            // For a saga, the step's name is left out here, because the error that wraps this one includes
            // it.
            subject: run.isJob ? run.describe(subject.phase, subject.step) : 'an attempt',
            timeoutMs,
          }),
        ),
      timeoutMs,
    )
    this.ended = this.#run(work)
  }

  get signal(): AbortSignal {
    return this.#controller.signal
  }

  abort(reason: unknown): void {
    if (this.#state !== 'running') return
    this.#state = 'aborted'
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => {
      this.#state = 'abandoned'
      this.#stopWaiting?.()
    }, this.#limits.abandonTimeoutMs)
    this.#controller.abort(reason)
  }

  async #run(work: (attempt: SingleAttempt<T>) => Promise<T>): Promise<T> {
    const { workName, saga, step, phase, attempt } = this.#subject
    try {
      await failpoint('work.step.before')
      const call = { type: this.#limits.run.subject.type, name: workName, id: saga, step, phase, attempt }
      const { store, lease } = this.#limits.run.env
      const key = () => `${this.#subject.idempotencyKey}/${attempt}`
      const value = await this.#limits.run.inContext(() =>
        channels.workAttempt.trace(call, () => underLease({ store, lease, key }, () => this.#begin(work))),
      )
      await failpoint('work.step.after')
      return value
    } catch (error) {
      if (
        this.#state === 'running' ||
        error instanceof AbortedError ||
        isHoldfastError(error, 'TRANSACTION_ENDED')
      )
        throw error
      const { reason } = this.signal
      // The attempt timed out while it was connecting to a participant. That is treated as an outage, which
      // does not count towards `maxAttempts`.
      if (
        isHoldfastError(reason, 'STEP_TIMEOUT') &&
        isHoldfastError(error, 'STEP_UNANSWERED') &&
        error.details.isUnavailable
      )
        throw error
      // Prefer an error with the outcome `not-applied`: it proves that the aborted attempt had no effect.
      throw error !== reason && isNotApplied(error) ? error : new AbortedError(reason, false)
    } finally {
      this.#state = 'ended'
      clearTimeout(this.#timer)
    }
  }

  #begin(work: (attempt: SingleAttempt<T>) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const running = new RunningStep(this.#limits.run, this.#subject, this.#controller)
      function fail(error: unknown): void {
        running.state = 'failed'
        reject(running.refusal ?? error)
      }
      trackWorkerCode(() => runGuarded(running, () => runningStep.run(running, work, this))).then(
        (value) => {
          running.state = 'succeeded'
          running.hasEnded = true
          resolve(value)
        },
        (error: unknown) => {
          running.hasEnded = true
          fail(error)
        },
      )
      this.#stopWaiting = () => fail(new AbortedError(this.signal.reason, true))
      if (this.#state === 'abandoned') this.#stopWaiting()
    })
  }
}

/** The attempt was aborted, so its outcome is unknown. */
export class AbortedError extends Error {
  override readonly cause: unknown
  /** True if the attempt ignores its abort signal and is still running. */
  readonly isRunning: boolean

  constructor(cause: unknown, isRunning: boolean) {
    super('the attempt was aborted')
    this.cause = cause
    this.isRunning = isRunning
  }
}
