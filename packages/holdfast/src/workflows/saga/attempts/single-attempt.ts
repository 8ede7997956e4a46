import { AsyncLocalStorage } from 'node:async_hooks'
import { channels } from '../../../core/diagnostics/channels.ts'
import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { HoldfastError, isHoldfastError } from '../../../core/errors/errors.ts'
import { forwardOf, idempotencyKey } from '../../participant/step.ts'
import { isNotApplied } from './retry-policy.ts'

export interface AttemptContext {
  /** The saga's id. */
  readonly saga: string
  /**
   * Identifies the saga to participants, for example `order-7~k3f9`. A later saga that reuses the id has a
   * different suffix.
   */
  readonly caller: string
  readonly step: string
  /** A UUID for services that detect duplicates. All attempts of a call share it. Its compensation has a different one. */
  readonly idempotencyKey: string
  /** The epoch of the saga. It rises each time that a worker claims the saga, also after a crash. */
  readonly epoch: bigint
  /** The number of this attempt, starting at 1. */
  readonly attempt: number
  readonly signal: AbortSignal
}

export type AttemptPhase = 'do' | 'compensate' | 'try' | 'confirm' | 'cancel'

/** Builds the context of a compensation, a confirmation or a cancellation. */
export function laterContext<Input>(context: AttemptContext, input: Input, result: unknown) {
  return { ...context, stepIdempotencyKey: idempotencyKey(context.caller, context.step, 'do'), input, result }
}

/** The async context of a running step. Used to reject saga calls that are nested inside a step. */
interface RunningStep {
  /** The run of its saga. */
  readonly run: object
  readonly key: string
  /** In a compensation, a confirmation or a cancellation, returns the key of its step. */
  readonly stepKey: (() => string) | undefined
  /** How long after its end an operator can still retry the saga. */
  readonly retryMs: number
  /** The number of ids and random numbers that the step has generated. */
  drawn: number
  /** The calls of `hf.once` that use this attempt's own key, and have not failed. */
  onceCalls?: Set<{ readonly store: object; readonly scope: string | undefined }>
}

export const runningStep = new AsyncLocalStorage<RunningStep>()

interface AttemptLimits {
  readonly timeoutMs: number
  /** How long to wait for the work after its signal has fired. */
  readonly abandonTimeoutMs: number
  readonly signal: AbortSignal
  readonly run: {
    /** Provides the async context of the attempt. */
    inContext<T>(run: () => Promise<T>): Promise<T>
    describe(phase: AttemptPhase, step: string): string
    readonly retryMs: number
  }
}

/**
 * Runs one attempt. If it times out or `signal` aborts, the attempt is aborted and has another
 * `abandonTimeoutMs` to finish. A result that arrives within that time is still returned.
 * @throws the error of `work`, or AbortedError
 */
export async function attemptOnce<T>(
  context: Omit<AttemptContext, 'signal'> & { readonly phase: AttemptPhase; readonly sagaName: string },
  { timeoutMs, abandonTimeoutMs, signal, run }: AttemptLimits,
  work: (context: AttemptContext) => T | Promise<T>,
): Promise<T> {
  signal.throwIfAborted()
  const { phase, sagaName, ...identity } = context
  const controller = new AbortController()
  let abandon: NodeJS.Timeout | undefined
  let reject!: (error: AbortedError) => void
  const abandoned = new Promise<never>((_, rejectAbandoned) => {
    reject = rejectAbandoned
  })
  abandoned.catch(() => {})
  const stop = (reason: unknown): void => {
    if (controller.signal.aborted) return
    controller.abort(reason)
    abandon = setTimeout(() => reject(new AbortedError(reason, true)), abandonTimeoutMs)
  }
  const onAbort = (): void => stop(signal.reason)
  signal.addEventListener('abort', onAbort, { once: true })
  const timer = setTimeout(
    () => stop(new HoldfastError('STEP_TIMEOUT', { subject: run.describe(phase, identity.step), timeoutMs })),
    timeoutMs,
  )
  try {
    await failpoint('saga.step.before')
    const call = { saga: sagaName, id: identity.saga, step: identity.step, phase, attempt: identity.attempt }
    const attempt = () => {
      const isFirst = forwardOf(phase) === phase
      const stepKey = isFirst ? undefined : () => idempotencyKey(identity.caller, identity.step, 'do')
      const running = runningStep.run(
        { run, key: identity.idempotencyKey, stepKey, retryMs: run.retryMs, drawn: 0 },
        async () => work({ ...identity, signal: controller.signal }),
      )
      return Promise.race([running, abandoned])
    }
    const value = await run.inContext(() => channels.sagaStep.trace(call, attempt))
    await failpoint('saga.step.after')
    return value
  } catch (error) {
    const { aborted, reason } = controller.signal
    if (!aborted || error instanceof AbortedError || isHoldfastError(error, 'TRANSACTION_ENDED')) throw error
    // Prefer an error with the outcome `not-applied`: it proves that the aborted attempt had no effect.
    throw error !== reason && isNotApplied(error) ? error : new AbortedError(reason, false)
  } finally {
    clearTimeout(timer)
    clearTimeout(abandon)
    signal.removeEventListener('abort', onAbort)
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
