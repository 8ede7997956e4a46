import { errorJson, parseError, recordError } from '../../core/error-record.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { retryHintOf } from '../../core/errors/retry-hint.ts'
import { CLOCK_TOLERANCE_MS } from '../../core/time/clock-tolerance.ts'
import { hasCalledParticipant } from '../../participant/repeated-calls.ts'
import { idempotencyKey } from '../../participant/step.ts'
import type { Evidence } from '../../primitives/callback/blame.ts'
import { runApplicationCode, type Supervisor } from '../../primitives/callback/run-application-code.ts'
import { runningAttempt } from '../../primitives/callback/running-attempt.ts'
import { isPlausibleEpoch } from '../../primitives/lease/raise-epoch.ts'
import type { Store } from '../../store/store.ts'
import { untilVisible } from '../../store/transaction/citus-visibility.ts'
import { type Attempt, type AttemptDependencies, attemptKey } from '../attempts/late-attempts.ts'
import {
  isFinal,
  isNotApplied,
  isOwnRefusal,
  isUnavailable,
  type ResolvedPolicy,
  retryDelayMs,
} from '../attempts/retry-policy.ts'
import type { BegunAttempt } from '../attempts/single-attempt.ts'
import {
  AbortedError,
  type AttemptContext,
  type AttemptPhase,
  type AttemptSubject,
  attemptOnce,
} from '../attempts/single-attempt.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import { withFailedAttempt } from '../rows/failed-attempts.ts'
import { type CallRow, PLAIN_KINDS, STAGE } from '../rows/rows.ts'
import { never } from './active-calls.ts'
import { EarlierAttempts } from './earlier-attempts.ts'
import { CAUGHT_UP, REPLAYED } from './event-queue.ts'
import { logLastAttempt, logRetry } from './log-failure.ts'
import { givenUpError, isGivenUp } from './open-calls.ts'
import { retryStatement } from './retry-statement.ts'
import { SimulatedCrash } from './simulated-crashes.ts'
import type { WorkRun } from './work-run.ts'

export type RetryLoopResult<T> =
  | { readonly kind: 'done'; readonly value: T }
  | {
      readonly kind: 'failed'
      readonly error: unknown
      /** True if any of the attempts may have taken effect. */
      readonly unknown: boolean
    }

type AttemptFunction<T> = (context: AttemptContext, supervisor: Supervisor) => T | Promise<T>

interface RetryLimits {
  readonly policy: ResolvedPolicy
  readonly timeoutMs: number
  readonly signal: AbortSignal
  readonly stores?: readonly Store[] | undefined
}

/**
 * Retries one phase of a call until it succeeds or fails permanently. Before each retry, the failure is
 * recorded in the call's row, so that the attempt count and the retry time survive a crash.
 */
export async function attemptWithRetries<T>(
  run: WorkRun,
  given: CallRow,
  phase: AttemptPhase,
  limits: RetryLimits,
  work: AttemptFunction<T>,
): Promise<RetryLoopResult<T>> {
  const { env } = run
  const { policy, signal } = limits
  const { step } = given
  const caller = given.caller ?? run.identity
  const about = {
    saga: run.id,
    workName: run.row.name,
    caller,
    step,
    phase,
    idempotencyKey: idempotencyKey(caller, step, phase),
  }
  let row = given
  const rules = row.stage === STAGE.begun ? stepRules(row) : compensationRules(run)
  const earlier = new EarlierAttempts(run, attemptKey(about.idempotencyKey, row), row)
  let unknown = rules.startsUnknown
  for (let first = run.job.takeFirstAttempt(); ; first = undefined) {
    const decided = first ? undefined : await beforeAttempt<T>(run, row, limits, { rules, earlier, unknown })
    if (decided !== undefined) return decided
    const attempt = row.attempts + 1
    const beganAtMs = first?.call.beganAtMs ?? env.nowMs()
    const ended = await (outcomeOfFirst<T>(run, first) ??
      attemptInTurn(run, row, { ...about, epoch: env.guard.epoch, attempt }, limits, rules, work))
    if (run.over) return never()
    if (ended === undefined) continue
    if ('value' in ended) return succeeded(run, row, ended.value)
    const { error, counts } = ended
    unknown ||= ended.unknown
    env.onFailedAttempt()
    if (await isSuperseded(run, error)) return never()
    if (earlier.hasSucceeded) continue
    const failures = row.failures + Number(counts)
    if (signal.aborted || failures >= policy.maxAttempts || isFinal(error, policy)) {
      if (!signal.aborted) logLastAttempt(run, { row, phase, error })
      noteLastAttempt(run, row, { phase, beganAtMs }, error)
      return { kind: 'failed', error, unknown }
    }
    run.job.hasUnusedClaim = false
    env.onRetry()
    logRetry(run, { row, phase, error }, counts)
    const dueAtMs = Math.ceil(env.nowMs() + retryDelayMs(error, attempt, policy, env.store.clock))
    row = run.put({
      ...row,
      attempts: attempt,
      failures,
      dueAtMs,
      failedAttempts: addAttempt(run, row, { phase, beganAtMs, retryAtMs: dueAtMs }, error),
      failure: describeFailure(run, row, phase, error),
      ...rules.failureColumns(row, error, unknown),
    })
  }
}

/** Makes the write that records a participant's success fail, if a failover may have lost the participant's commit. */
function succeeded<T>(run: WorkRun, { position }: CallRow, value: T): RetryLoopResult<T> {
  const serverRun = run.attempts.open.get(position)?.dependencies.serverRun
  if (serverRun !== undefined) run.writer.dependOn([{ serverRun }])
  return { kind: 'done', value }
}

/**
 * True if the call commits behind a barrier, apart from its journal row. Its database may be the journal's, so that a
 * failover loses the commit of a step that has succeeded. The barrier makes it safe to repeat the call in that case.
 */
function hasBarrier({ env }: WorkRun, { kind }: CallRow, { stores }: RetryLimits): boolean {
  return kind === 'transaction' ? stores?.[0] !== env.store : ['http', 'thrift', 'two-phase'].includes(kind)
}

/** A saga's own code can call a participant too, with `callStep`. The phases of `s.tcc` usually do. */
function mayCallParticipant(run: WorkRun, call: CallRow, limits: RetryLimits): boolean {
  return hasBarrier(run, call, limits) || (PLAIN_KINDS.has(call.kind) && !run.isJob)
}

/** Call it inside the attempt, before the attempt's code. */
class DependenciesOfAttempt implements AttemptDependencies {
  readonly input: string | null
  readonly transactions: AttemptDependencies['transactions']
  readonly #serverRun: number | undefined
  readonly #isRemote: boolean
  readonly #attempt = runningAttempt.get()

  constructor(run: WorkRun, call: CallRow, limits: RetryLimits) {
    this.input = run.row.input
    this.transactions = run.job.transactions
    this.#serverRun = mayCallParticipant(run, call, limits) ? run.writer.serverRun : undefined
    this.#isRemote = hasBarrier(run, call, limits)
  }

  get serverRun(): number | undefined {
    return this.#isRemote || hasCalledParticipant(this.#attempt) ? this.#serverRun : undefined
  }
}

/**
 * Waits until an attempt may begin. Returns a result if a late success or an abort has made it unnecessary.
 */
async function beforeAttempt<T>(
  run: WorkRun,
  row: CallRow,
  limits: RetryLimits,
  { rules, earlier, unknown }: { rules: RetryRules; earlier: EarlierAttempts; unknown: boolean },
): Promise<RetryLoopResult<T> | undefined> {
  const { signal } = limits
  await untilDue(run, row, limits, earlier)
  if (rules.parkIfYielding()) return never()
  await earlier.ended(signal)
  const late = earlier.hasSucceeded ? await earlier.takeSuccess() : undefined
  if (late !== undefined) return succeeded(run, row, late.value as T)
  if (mayCallParticipant(run, row, limits)) await run.serverRun()
  if (isLeftOpen(run, row)) await run.replay.turn({ atMs: CAUGHT_UP, signal }) // only an abort ends this wait
  if (signal.aborted) return { kind: 'failed', error: signal.reason, unknown }
  if (row.stage === STAGE.begun && isGivenUp(run, row.step))
    return { kind: 'failed', error: givenUpError(), unknown }
  if (!needsClaim(run, row)) return undefined
  void run.park(run.env.nowMs())
  return never()
}

/** True if the saga has returned without the outcome of this call. See open-calls.ts. */
function isLeftOpen({ replay }: WorkRun, { stage }: CallRow): boolean {
  return stage === STAGE.begun && replay.timeline.isClosed
}

/**
 * True if the job must be claimed again before this attempt. Each attempt counts towards the job's rate, and
 * only a claim checks and counts that rate. See claim/rates.ts.
 */
function needsClaim({ isJob, job, env }: WorkRun, { stage }: CallRow): boolean {
  const { rate, ratePerKey } = env.definition.options
  return isJob && stage === STAGE.begun && !job.hasUnusedClaim && (rate ?? ratePerKey) !== undefined
}

/**
 * Waits until the retry delay has passed, or an earlier attempt has succeeded late. Then waits until the run
 * has a slot.
 */
async function untilDue(
  run: WorkRun,
  row: CallRow,
  { policy, signal }: RetryLimits,
  earlier: EarlierAttempts,
): Promise<void> {
  while (!signal.aborted && !earlier.hasSucceeded && isPending(row, run.env.nowMs(), policy))
    await run.activity.wait(row.dueAtMs as number, { for: 'retry', name: row.step }, signal).catch(() => {})
  await run.durable()
  if (run.activity.idle) await run.activity.regainSlot(signal)
}

/**
 * Returns the JSON for the column `failure`: an `ErrorRecord` with the phase, and with the time since which
 * the call has been failing.
 */
function describeFailure(run: WorkRun, row: CallRow, phase: AttemptPhase, error: unknown): string {
  const sinceMs =
    row.attempts > 0 && row.failure ? JSON.parse(row.failure).sinceMs : Math.floor(run.env.nowMs())
  return JSON.stringify({ ...recordError(error, run.describe(phase, row.step)), phase, sinceMs })
}

interface AttemptTimes {
  readonly phase: AttemptPhase
  readonly beganAtMs: number
  readonly retryAtMs?: number
}

function addAttempt(run: WorkRun, row: CallRow, times: AttemptTimes, error: unknown): string {
  const attempt = { ...times, endedAtMs: run.env.nowMs(), worker: run.env.guard.owner }
  return withFailedAttempt(row.failedAttempts, attempt, recordError(error))
}

/**
 * Adds the last attempt to the call's `failedAttempts`. For a step, this changes only the memory, because the caller
 * then writes the row with its outcome. For a compensation or confirmation that fails permanently, no other write
 * follows, so the row is written here.
 */
function noteLastAttempt(run: WorkRun, row: CallRow, times: AttemptTimes, error: unknown): void {
  const noted = {
    ...(run.calls.get(row.position) ?? row),
    failedAttempts: addAttempt(run, row, times, error),
  }
  if (row.stage === STAGE.begun) run.calls.set(noted)
  else
    run.put({
      ...noted,
      attempts: row.attempts + 1,
      dueAtMs: null,
      failure: describeFailure(run, row, times.phase, error),
    })
}

type AttemptOutcome<T> = { value: T } | { error: unknown; unknown: boolean; counts: boolean }

/**
 * Returns the outcome of a job's first attempt, which job/first-attempt.ts has made before this loop began.
 * Returns undefined if there is no such attempt.
 */
function outcomeOfFirst<T>(
  run: WorkRun,
  first: BegunAttempt | undefined,
): Promise<AttemptOutcome<T>> | undefined {
  return first?.ended.then(
    (value) => ({ value: value as T }),
    (thrown) => {
      const { error, unknown, isRunning } = failureOf(run, first.call, checkEpoch(thrown, first))
      if (isRunning && !run.over) run.attempts.abandon(first)
      return { error, unknown, counts: countsAsAttempt(run, error) }
    },
  )
}

/**
 * Makes one attempt. Returns undefined if the run or the call was stopped while it waited for a connection,
 * and after a simulated crash.
 */
async function attemptInTurn<T>(
  run: WorkRun,
  call: CallRow,
  context: AttemptSubject,
  limits: RetryLimits,
  rules: RetryRules,
  work: AttemptFunction<T>,
): Promise<AttemptOutcome<T> | undefined> {
  const { stores, timeoutMs, signal } = limits
  const { transactions, abandonTimeoutMs, store } = run.env
  const turns = stores === undefined ? [] : transactions.turnsOf(run.row.name, stores)
  const evidence: Evidence = { hasBegun: false }
  let hasTurn = false
  let current!: Attempt
  try {
    const visible = untilVisible(run.env.store, signal, run.env.log)
    if (visible !== undefined) await visible
    const ended = await runApplicationCode({ turns, signal, timeoutMs, evidence }, async (supervisor) => {
      const hasWaited = supervisor.hasWaited || visible !== undefined
      if (hasWaited && (run.over || run.activity.isYielding || signal.aborted || isLeftOpen(run, call)))
        return undefined
      hasTurn = true
      const value = await attemptOnce(context, { timeoutMs, abandonTimeoutMs, signal, run }, (attempt) => {
        const limitAtMs = store.clock.monotonic() + timeoutMs
        const dependencies = new DependenciesOfAttempt(run, call, limits)
        const running = (async () => work(attempt, supervisor))()
        current = {
          key: attemptKey(context.idempotencyKey, call),
          call,
          calls: run.calls,
          limitAtMs,
          running,
          dependencies,
        }
        run.attempts.open.track(current)
        return running
      })
      return { value }
    })
    if (ended === undefined && !rules.parkIfYielding()) await run.replay.mayBegin(REPLAYED, signal)
    return ended
  } catch (thrown) {
    if (!hasTurn || thrown instanceof SimulatedCrash) return undefined
    const { error, unknown, isRunning } = failureOf(run, call, checkEpoch(thrown, context))
    if (isRunning && !run.over) run.attempts.abandon(current)
    return {
      error,
      unknown,
      counts: stores
        ? transactions.counts(context.idempotencyKey, error, evidence)
        : countsAsAttempt(run, error),
    }
  }
}

/**
 * Returns whether a failed attempt counts towards `maxAttempts`. For a step, an outage of a participant or of
 * the store does not count. For a job, every failure counts unless the error has `isUnavailable: true`,
 * because the job may have had its effect before a connection broke. Even so, an outage of the store uses up
 * at most one attempt, because the next attempt cannot start until the failure has been committed to the
 * journal.
 */
function countsAsAttempt({ isJob }: WorkRun, error: unknown): boolean {
  return isJob ? retryHintOf(error) !== 'unavailable' : !isUnavailable(error)
}

/**
 * Checks the epoch that a participant reports in STALE_EPOCH. `isSuperseded` would raise the saga's epoch to
 * that value, and a huge value could overflow the column. So an implausible epoch becomes an error that fails
 * the call.
 */
function checkEpoch(error: unknown, { step, epoch }: Pick<AttemptContext, 'step' | 'epoch'>): unknown {
  if (!isHoldfastError(error, 'STALE_EPOCH') || error.details.presented !== epoch) return error
  const { current } = error.details
  if (current === undefined || isPlausibleEpoch(epoch, current)) return error
  const reason = `the participant reported epoch ${current}, which cannot follow epoch ${epoch}`
  return new HoldfastError(
    'STEP_RESPONSE_INVALID',
    { subject: `step "${step}"`, reason },
    { outcome: 'unknown' },
  )
}

/** The differences between retrying a step and retrying its compensation or confirmation. */
interface RetryRules {
  /** True if an attempt of an earlier run may have taken effect. */
  readonly startsUnknown: boolean
  /** Returns true if the item has parked, so that no attempt may start. */
  parkIfYielding(): boolean
  failureColumns(row: CallRow, error: unknown, unknown: boolean): Pick<CallRow, 'error' | 'outcome'>
}

function stepRules(row: CallRow): RetryRules {
  return {
    startsUnknown: row.outcome === 'failed',
    parkIfYielding: () => false,
    failureColumns: (_row, error, unknown) => ({
      error: errorJson(error),
      outcome: unknown ? 'failed' : null,
    }),
  }
}

/** The rules for retrying a compensation or a confirmation. */
function compensationRules(run: WorkRun): RetryRules {
  return {
    startsUnknown: false,
    parkIfYielding: () => run.activity.parkIfYielding(),
    // Keep the call's original error if its compensation fails. Every replay must throw the same error.
    failureColumns: ({ error, outcome }) => ({ error, outcome }),
  }
}

function failureOf(
  run: WorkRun,
  call: CallRow,
  thrown: unknown,
): { error: unknown; unknown: boolean; isRunning?: boolean } {
  if (thrown instanceof AbortedError)
    return { error: thrown.cause, unknown: true, isRunning: thrown.isRunning }
  return { error: thrown, unknown: !provesNoEffect(run.env.definition, call, thrown) }
}

/** True if the error proves that the whole attempt had no effect, and not only one call inside it. */
function provesNoEffect({ kind, hooks }: ResolvedDefinition, call: CallRow, error: unknown): boolean {
  // A job may have committed some of its transactions before it throws a refusal.
  if (kind === 'job') return false
  // In the sagas of `holdfast serve`, which have `hooks`, a plain step is a single call that Holdfast makes.
  // Its error therefore describes the whole attempt.
  const isApplicationCode = PLAIN_KINDS.has(call.kind) && hooks === undefined
  return isApplicationCode ? isOwnRefusal(error) : isNotApplied(error)
}

/**
 * Ends the run and returns true if a participant has seen a newer epoch. Usually another runner has taken
 * over the item. But the store might also have lost commits and returned to an older epoch. To recover
 * from that loss, this function raises the item's epoch.
 */
async function isSuperseded(run: WorkRun, error: unknown): Promise<boolean> {
  if (!isHoldfastError(error, 'STALE_EPOCH') || error.details.current === undefined) return false
  // Ignore errors about other leases. The step's own code might use a lease too.
  if (error.details.presented !== run.env.guard.epoch) return false
  await retryStatement(run, `raise the epoch of a ${run.env.definition.kind}`, () =>
    run.env.raiseEpoch(error.details.current as bigint),
  )
  run.lose(error)
  return true
}

/**
 * True if the retry must still wait. Ignores a delay far above the longest possible one, which indicates a
 * clock jump.
 */
function isPending({ dueAtMs, failure }: CallRow, nowMs: number, { maxDelayMs }: ResolvedPolicy): boolean {
  if (dueAtMs === null || dueAtMs <= nowMs) return false
  const { retryAfterMs = 0 } = parseError(failure ?? '')
  return dueAtMs - nowMs <= Math.max(maxDelayMs, retryAfterMs) + CLOCK_TOLERANCE_MS
}
