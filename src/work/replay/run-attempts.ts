import type { LogFields } from '../../core/diagnostics/log.ts'
import { type Attempt, OpenAttempts, rememberAttempt } from '../attempts/late-attempts.ts'
import { type CallRow, STAGE } from '../rows/rows.ts'
import type { Cancellation } from './cancellation.ts'
import type { RecordedCalls } from './recorded-calls.ts'
import type { Reversal } from './reversal.ts'
import type { RunActivity } from './run-activity.ts'
import type { RunEnvironment } from './run-environment.ts'

/** The members of `WorkRun` that this file needs. */
interface Run {
  readonly env: RunEnvironment
  readonly logFields: LogFields
  readonly calls: RecordedCalls
  readonly activity: RunActivity
  readonly cancellation: Cancellation
  readonly replay: { readonly reversals: ReadonlyMap<string, Reversal> }
  put(row: CallRow): CallRow
}

/**
 * The attempts of one run. `open` has those that the run still waits for. An attempt is *late* if it has
 * ignored its abort signal and keeps running, although nothing waits for it any more. See late-attempts.ts.
 */
export class RunAttempts {
  readonly open = new OpenAttempts()
  readonly #run: Run
  readonly #late = new Set<Attempt>()
  readonly #dropped = new AbortController()
  #runningAtEnd: readonly Attempt[] = []

  constructor(run: Run) {
    this.#run = run
  }

  /**
   * The abort signal for work that must survive a cancellation, such as a compensation. It aborts only if the
   * run is dropped, for example after a lost lease.
   */
  get unloadSignal(): AbortSignal {
    return this.#dropped.signal
  }

  /**
   * The attempts that were still running, within their timeouts, when the item ended. The item keeps its slot
   * until they end.
   */
  get runningAtEnd(): readonly Attempt[] {
    return this.#runningAtEnd
  }

  /**
   * True if a late attempt could still complete its call, or need a compensation. Only this process learns
   * its outcome, so the item must not be parked.
   */
  get awaitsLateOutcome(): boolean {
    const run = this.#run
    return [...this.#late].some(({ call: { position } }) => {
      const { stage = STAGE.compensated } = run.calls.get(position) ?? {}
      return (
        stage === STAGE.begun || (stage === STAGE.settled && run.replay.reversals.get(position)?.compensate)
      )
    })
  }

  /** Stops waiting for an attempt that ignores its abort signal. */
  abandon(attempt: Attempt): void {
    this.#run.env.log.warn('an attempt ignores its abort signal and is still running', {
      ...this.#run.logFields,
      step: attempt.call.step,
    })
    this.open.delete(attempt.call.position)
    rememberAttempt(attempt)
    this.watch(attempt)
  }

  /** Keeps the item in memory while a late attempt runs, and wakes it afterwards. */
  watch(attempt: Attempt): void {
    this.#late.add(attempt)
    const onEnded = (): void => {
      this.#late.delete(attempt)
      this.#run.activity.wake()
    }
    attempt.running.then(onEnded, onEnded)
  }

  /**
   * Sets `runningAtEnd` when the item ends. Pass `includesOpen` if an operator has ended the item, because the
   * run may then still be waiting for attempts.
   */
  recordRunningAtEnd({ includesOpen }: { readonly includesOpen: boolean }): void {
    const nowMs = this.#run.env.store.clock.monotonic()
    const running = includesOpen ? [...this.open.values(), ...this.#late] : [...this.#late]
    this.#runningAtEnd = running.filter(({ limitAtMs }) => limitAtMs > nowMs)
  }

  /** Aborts every attempt in flight, because this run will not record its outcome. */
  abortAll(reason: unknown): void {
    this.#run.cancellation.abortCalls(reason)
    this.#dropped.abort(reason)
  }

  /**
   * Records that the calls in flight may have taken effect, and leaves their attempts to the item's next run.
   */
  markUnknown(exceptPosition?: string): void {
    const run = this.#run
    for (const call of [...run.calls])
      if (call.stage === STAGE.begun && this.open.has(call.position) && call.position !== exceptPosition)
        run.put({ ...call, attempts: call.attempts + 1, outcome: 'failed' })
    this.open.handOver()
  }
}
