/**
 * Runs the first attempt of a job without the machinery of a replay, which costs more than everything else
 * that a short job needs.
 *
 * This shortcut handles one outcome: the attempt succeeds, and no cancellation has arrived. After any other
 * outcome, the job's code is executed as usual, and its retry loop adopts the finished attempt as attempt 1.
 * Until then, the run counts as active and tracks the attempt, so a stop, a cancellation and a lost lease
 * treat it like any other attempt. The model first-attempt.ts in the tests shows why each rule is needed.
 */

import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { decodeResult } from '../../core/validation/codec.ts'
import { idempotencyKey } from '../../participant/step.ts'
import {
  type AttemptDependencies,
  attemptKey,
  hasLateAttempts,
  lateAttempts,
} from '../attempts/late-attempts.ts'
import {
  type AttemptContext,
  type AttemptSubject,
  type BegunAttempt,
  SingleAttempt,
} from '../attempts/single-attempt.ts'
import type { JobWork } from '../definition/job-context.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { encodeJobResult } from '../rows/job-result.ts'
import { begunJobRow, type CallRow, JOB_CALL, STAGE } from '../rows/rows.ts'
import { runJobAttempt } from './job-attempt.ts'

/**
 * True if a job can take the shortcut: it has nothing to replay, and no timeout besides that of its attempt.
 * The shortcut is never used on Citus, because an attempt may first have to wait until earlier commits are
 * visible on all nodes.
 */
export function isFreshJob(run: WorkRun): boolean {
  const { row, env } = run
  return (
    run.isJob &&
    run.calls.size === 0 &&
    row.deadlineAtMs === null &&
    !env.alwaysReplay &&
    !env.store.schemaCheck.hasCitus
  )
}

/**
 * Runs the first attempt, and completes the job if it succeeds. Otherwise calls `execute`, which runs the job
 * in the usual way. Never rejects.
 */
export async function runFirstAttempt(run: WorkRun, job: JobWork, execute: () => void): Promise<void> {
  run.activity.enter()
  if (!run.writer.isDurable) await run.durable()
  const first = new FirstAttempt(run)
  // If a failover has lost an earlier claim of this job, the attempt of that claim may still exist in this
  // process. Only the retry loop handles that.
  const hasEarlier = hasLateAttempts() && lateAttempts(first.key).length > 0
  if (!run.activity.isYielding && !run.activity.idle && !run.isCancelRequested && !hasEarlier) {
    try {
      const result = await first.begin(job)
      await failpoint('work.step.recorded')
      if (!run.over && !run.isCancelRequested) return void first.complete(result)
    } catch {
      // The retry loop reads the error from `first.ended`.
    }
  }
  if (run.over) return
  // If an attempt was made, the run stays active until the retry loop calls `takeFirstAttempt`. Otherwise a
  // stop could park the job before the attempt's outcome is recorded.
  if (run.job.firstAttempt === undefined) run.activity.leave()
  execute()
}

/**
 * The first attempt of a job. Its idempotency key and its abort signal are costly, so each is created only if
 * the job or the retry loop reads it.
 */
class FirstAttempt implements AttemptSubject, AttemptContext, BegunAttempt {
  readonly step = JOB_CALL.step
  readonly phase = 'do'
  readonly attempt = 1
  readonly saga: string
  readonly workName: string
  readonly caller: string
  readonly epoch: bigint
  readonly call: CallRow
  limitAtMs = 0
  /**
   * Resolves with the encoded result of the job's function. Unlike `ended`, it stays pending if the runner
   * stops waiting for the attempt.
   */
  running!: Promise<string | null>
  readonly #run: WorkRun
  #single!: SingleAttempt<string | null>
  #idempotencyKey: string | undefined

  constructor(run: WorkRun) {
    this.#run = run
    this.saga = run.id
    this.workName = run.row.name
    this.caller = run.identity
    this.epoch = run.env.guard.epoch
    this.call = begunJobRow(run.env.nowMs(), null)
  }

  get idempotencyKey(): string {
    this.#idempotencyKey ??= idempotencyKey(this.caller, this.step, this.phase)
    return this.#idempotencyKey
  }

  get key(): string {
    return attemptKey(this.idempotencyKey, this.call)
  }

  get calls(): Iterable<CallRow> {
    return this.#run.calls
  }

  get dependencies(): AttemptDependencies {
    return { input: this.#run.row.input, transactions: this.#run.job.transactions }
  }

  get signal(): AbortSignal {
    return this.#single.signal
  }

  get ended(): Promise<string | null> {
    return this.#single.ended
  }

  begin({ work, timeoutMs }: JobWork): Promise<string | null> {
    const run = this.#run
    const { abandonTimeoutMs, store } = run.env
    run.job.keepUnwritten(this.call)
    run.job.firstAttempt = this
    this.#single = new SingleAttempt(this, { timeoutMs, abandonTimeoutMs, run }, () => {
      this.limitAtMs = store.clock.monotonic() + timeoutMs
      this.running = runJobAttempt(run, this.call, this, (context) =>
        work(decodeResult(run.row.input), context),
      ).then((value) => encodeJobResult(run.env, value))
      run.attempts.open.track(this)
      return this.running
    })
    return this.ended
  }

  abort(reason: unknown): void {
    this.#single.abort(reason)
  }

  complete(result: string | null): Promise<void> {
    const run = this.#run
    run.calls.set({
      ...this.call,
      stage: STAGE.settled,
      outcome: 'done',
      result,
      settledAtMs: run.env.nowMs(),
    })
    return run.end({ state: 'completed', output: result, reason: null })
  }
}
