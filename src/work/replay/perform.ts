/**
 * Runs one step of the kind `step`, `transaction`, `twoPhase`, `http`, `thrift`, `tcc` or `pivot`.
 *
 * 1. If the journal already has the outcome, skip to 4. This is a replay.
 * 2. Write the call's row in stage `begun` and wait for the commit. If the effect came first, a crash could
 *    leave an effect that the journal does not mention and that is never compensated.
 * 3. Run attempts, then record the outcome in stage `settled`.
 * 4. Return the result or throw the error. If the outcome is unknown, compensate the call before throwing.
 *
 * A transaction step on the journal's store skips point 2, because its row and its effect commit together.
 * So does a job, because its claim already records that it may have an effect. See `recordJobAttempts`.
 */

import * as v from 'valibot'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { errorJson } from '../../core/error-record.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isObject, show } from '../../core/validation/arguments.ts'
import { decodeResult } from '../../core/validation/codec.ts'
import { defaultsOf, durationMs, flag, resolveOptions } from '../../core/validation/option-schemas.ts'
import type { Supervisor } from '../../primitives/callback/run-application-code.ts'
import { callFunction } from '../attempts/application-function.ts'
import {
  COMPENSATION_RETRY,
  needsNewCode,
  type ResolvedPolicy,
  type RetryPolicy,
  retryPolicy,
  STEP_DELAYS,
} from '../attempts/retry-policy.ts'
import {
  type AttemptContext,
  type AttemptPhase,
  laterContext,
  runningStep,
} from '../attempts/single-attempt.ts'
import type { CompensationContext } from '../definition/step-options.ts'
import { encodeJobResult } from '../rows/job-result.ts'
import { type CallKind, type CallRow, PLAIN_KINDS, STAGE } from '../rows/rows.ts'
import { encodeStepResult, hashValue, UnstorableResult } from '../rows/value.ts'
import { never } from './active-calls.ts'
import { type BranchPosition, isDelivered, type PositionedCall } from './branch-position.ts'
import { owesCompensation } from './compensate.ts'
import { CAUGHT_UP, REPLAYED } from './event-queue.ts'
import { attemptWithRetries } from './retry-loop.ts'
import type { Reversal } from './reversal.ts'
import type { WorkRun } from './work-run.ts'

/** Describes how to run and compensate a step of any kind. */
interface StepSpec extends Omit<Reversal, 'phase'> {
  readonly hash: string | null
  readonly doPolicy: ResolvedPolicy
  /** Runs one attempt. Returns the result, or `RecordedByAttempt` if the attempt wrote the row itself. */
  attempt(context: AttemptContext, row: CallRow, supervisor: Supervisor): Promise<unknown>
  /**
   * Prevents all further attempts from committing, and returns the final row. If an attempt has already
   * committed, the row contains its result. Set only for transactions on the journal's store.
   */
  readonly close?: (refused: CallRow) => Promise<CallRow>
}

/** An attempt returns this object if its own transaction has already written the call's journal row. */
export class RecordedByAttempt {
  readonly row: CallRow
  constructor(row: CallRow) {
    this.row = row
  }
}

function stepSchema(maxAttempts: number, timeoutMs: number) {
  return v.object({
    retry: retryPolicy({ maxAttempts, ...STEP_DELAYS }),
    compensateRetry: retryPolicy(COMPENSATION_RETRY),
    compensateLater: v.optional(flag, false),
    timeoutMs: v.optional(durationMs(), timeoutMs),
  })
}

/**
 * The options schema for transaction steps and calls to participants. Its defaults allow fewer attempts and
 * less time than for plain steps, because these calls are short, and because failures during an outage do not
 * count towards `maxAttempts`.
 */
export const CallSchema = stepSchema(5, 60_000)
/**
 * The options of steps that run the application's own function. The 11 delays between their 12 attempts last
 * at least 70 s, whatever the jitter.
 */
export const PlainSchema = stepSchema(12, 900_000)

export const CALL_DEFAULTS = defaultsOf(CallSchema)
export const PLAIN_DEFAULTS = defaultsOf(PlainSchema)

interface CommonOptions {
  readonly retry?: RetryPolicy
  readonly compensateRetry?: RetryPolicy
  readonly compensateLater?: boolean
  readonly timeoutMs?: number
  readonly compensate?: unknown
}

const COMMON_NAMES = Object.keys(CallSchema.entries)

/**
 * Rejects unknown options, because a misspelled `compensate` would silently leave the call without a
 * compensation.
 */
export function checkNames(subject: string, options: object, known: readonly string[]): void {
  checkArguments(subject, isObject('options', options))
  for (const name of Object.keys(options))
    checkArguments(subject, known.includes(name) || `unknown option "${name}" (known: ${known.join(', ')})`)
}

/**
 * Validates the common step options and converts them to fields of `StepSpec`. `others` lists the additional
 * option names that this kind of step accepts.
 */
export function commonSpec(
  kind: CallKind,
  name: string,
  options: CommonOptions,
  input: string | null,
  others: readonly string[],
  typeOfCompensate: 'function' | 'boolean' = 'function',
): Pick<StepSpec, 'hash' | 'doPolicy' | 'policy' | 'compensateLater' | 'timeoutMs' | 'lacksBarrier'> {
  checkNames(`step "${name}"`, options, [...others, ...COMMON_NAMES])
  const { compensate, retry, compensateRetry, compensateLater, timeoutMs } = options
  if (compensate !== undefined && typeof compensate !== typeOfCompensate)
    checkArguments(`step "${name}"`, `compensate must be a ${typeOfCompensate}, got ${show(compensate)}`)
  const isPlain = PLAIN_KINDS.has(kind)
  const given = { retry, compensateRetry, compensateLater, timeoutMs }
  const resolved = Object.values(given).some((value) => value !== undefined)
    ? resolveOptions(`step "${name}"`, isPlain ? PlainSchema : CallSchema, given)
    : isPlain
      ? PLAIN_DEFAULTS
      : CALL_DEFAULTS
  return {
    hash: hashValue(input),
    doPolicy: resolved.retry,
    policy: resolved.compensateRetry,
    compensateLater: resolved.compensateLater,
    timeoutMs: resolved.timeoutMs,
    lacksBarrier: false,
  }
}

/**
 * Runs or replays a step, and returns its result.
 * @throws SAGA_STEP_FAILED if the step failed permanently
 * @throws the reason of `branch.signal` if the branch was aborted
 */
export async function perform(
  branch: BranchPosition,
  call: PositionedCall,
  spec: StepSpec,
): Promise<unknown> {
  const { run } = branch
  if (!branch.isSameInput(call, spec.hash) || run.replay.changed !== undefined) return never()
  run.replay.reversals.set(call.position, { ...spec, phase: call.kind === 'tcc' ? 'cancel' : 'compensate' })
  const check = run.sagaCalls.beforeEffect?.(call)
  if (check !== undefined) await check
  const { row = await recordBegin(branch, call, spec) } = call
  const settled = row.stage === STAGE.begun ? await attemptUntilSettled(branch, call, row, spec) : row
  if (settled.outcome === 'done') return decodeResult(settled.result)
  await compensateFirst(branch, call, [settled])
  throw branch.failure(settled)
}

/**
 * Compensates these calls before the code continues, because the code might use the same resource again. Does
 * nothing if the branch was aborted, because all its calls are then compensated together later.
 */
export async function compensateFirst(
  { run, signal }: BranchPosition,
  call: PositionedCall,
  rows: readonly CallRow[],
  options = { includeSucceeded: false },
): Promise<void> {
  // In a replay, first wait until the saga's stored events have been processed. One of them may be a
  // cancellation that aborts the branch.
  if (call.row !== undefined && !isDelivered(call) && owesCompensation(run, rows, options))
    await run.replay.turn({ atMs: CAUGHT_UP, signal })
  if (!signal.aborted && !(await run.effects.compensate(run, rows, options))) await never()
}

/** Records the call before it can have an effect. */
async function recordBegin(
  branch: BranchPosition,
  call: PositionedCall,
  { hash, close }: StepSpec,
): Promise<CallRow> {
  await mayBegin(branch)
  const row = branch.newRow(call, { inputHash: hash })
  if (close !== undefined) return row
  const { run } = branch
  if (run.isJob) run.job.keepUnwritten(row)
  else if (row.kind !== 'pivot') {
    run.put(row)
    await run.durable()
  } else if (!(await run.decide(row))) {
    await run.replay.loadCancellation()
    run.cancellation.request('cancellation')
    // `request` does nothing if the code has ended without awaiting the pivot. So abort the calls directly
    // too.
    run.cancellation.abortCalls(
      new HoldfastError('WORK_CANCELLED', { ...run.subject, reason: 'it was cancelled' }),
    )
  }
  if (!branch.signal.aborted) return row
  // The branch was aborted before the first attempt.
  return run.put(settledAs(branch, row, 'refused', branch.signal.reason))
}

/**
 * Resolves when a new call is allowed to begin. By default, that is after all stored events of the saga have
 * been processed. A call without an effect, such as a sleep, passes `REPLAYED`, and waits only for the end of
 * the replay. Throws the abort reason if the branch was aborted.
 */
export async function mayBegin({ run, signal }: BranchPosition, after = CAUGHT_UP): Promise<void> {
  await run.replay.mayBegin(after, signal)
  signal.throwIfAborted()
}

/**
 * Resolves when the call's attempts may begin. A job whose first attempt has already run does not wait here,
 * because a stop could park it before that attempt's outcome is recorded.
 */
function mayAttempt({ run, signal }: BranchPosition, { row }: PositionedCall): Promise<void> | undefined {
  return run.job.firstAttempt
    ? undefined
    : run.replay.mayBegin(row === undefined ? REPLAYED : CAUGHT_UP, signal)
}

async function attemptUntilSettled(
  branch: BranchPosition,
  call: PositionedCall,
  row: CallRow,
  spec: StepSpec,
): Promise<CallRow> {
  const { run } = branch
  const { position } = row
  await mayAttempt(branch, call)
  // A pivot is the step after which a saga cannot compensate, so a cancellation must not abort its attempts.
  // If the signal is already aborted here, an operator has forced the saga to compensate, and the pivot is
  // treated as an ordinary step.
  const isPivot = row.kind === 'pivot' && !branch.signal.aborted
  if (isPivot) run.cancellation.beginPivot()
  const phase: AttemptPhase = row.kind === 'tcc' ? 'try' : 'do'
  const bounds = {
    policy: spec.doPolicy,
    stores: spec.stores,
    timeoutMs: spec.timeoutMs,
    signal: isPivot ? run.attempts.unloadSignal : branch.signal,
  }
  const attempted = await run.effects.obtain(
    attemptWithRetries,
    run,
    row,
    phase,
    bounds,
    (context, supervisor) => attemptAndEncode(branch, spec, context, row, supervisor),
  )
  const current = run.calls.get(position) ?? row
  if (attempted.kind === 'done') {
    const { value } = attempted
    if (value instanceof RecordedByAttempt) run.adopt(value.row)
    else run.put({ ...settledAs(branch, current, 'done'), result: value as string | null })
  } else if (
    isHoldfastError(attempted.error, 'TRANSACTION_ENDED') ||
    (!branch.signal.aborted &&
      (branch.forward || (isPivot && attempted.unknown) || isFaultOfCode(attempted.error)))
  ) {
    // Leave the call unfinished, because an operator decides whether to retry it. This includes a step whose
    // result cannot be stored: the step has succeeded, but without the result its compensation would not know
    // what to undo.
    const error = errorJson(attempted.error)
    const outcome = attempted.unknown ? 'failed' : null
    run.put({ ...current, attempts: current.attempts + 1, outcome, error, dueAtMs: null })
    run.stuck(attempted.error, { position, phase })
    return never()
  } else if (attempted.unknown && spec.close !== undefined) {
    run.adopt(await spec.close(settledAs(branch, current, 'refused', attempted.error)))
  } else {
    const result = run.replay.reversals.get(position)?.lateResult ?? null
    run.put({
      ...settledAs(branch, current, attempted.unknown ? 'failed' : 'refused', attempted.error),
      result,
    })
  }
  const settled = run.calls.get(position) as CallRow
  if (isPivot) run.cancellation.endPivot(settled.outcome === 'done')
  await failpoint('work.step.recorded')
  return settled
}

function isFaultOfCode(error: unknown): boolean {
  return error instanceof UnstorableResult || needsNewCode.has(error as object)
}

async function attemptAndEncode(
  { run }: BranchPosition,
  spec: StepSpec,
  context: AttemptContext,
  row: CallRow,
  supervisor: Supervisor,
): Promise<unknown> {
  let value: unknown
  try {
    value = await spec.attempt(context, row, supervisor)
  } catch (error) {
    keepLateResult(run, row)
    throw error
  }
  if (context.signal.aborted) keepLateResult(run, row)
  if (value instanceof RecordedByAttempt) return value
  return run.isJob ? encodeJobResult(run.env, value) : encodeStepResult(context.step, value)
}

/**
 * Keeps the value that a plain step has returned after its abort, for its compensation. The step may have
 * booked a room, for example, and the compensation needs the number of that booking.
 */
function keepLateResult(run: WorkRun, { position, step }: CallRow): void {
  const reversal = run.replay.reversals.get(position)
  const returned = runningStep.get()?.returned
  if (returned === undefined || reversal?.compensate === undefined || !reversal.lacksBarrier) return
  try {
    reversal.lateResult = encodeStepResult(step, returned.value)
  } catch {
    // The value cannot be stored. The compensation then gets no result, which it must handle anyway.
  }
}

export function settledAs(
  { run }: BranchPosition,
  row: CallRow,
  outcome: NonNullable<CallRow['outcome']>,
  error?: unknown,
): CallRow {
  return {
    ...row,
    stage: STAGE.settled,
    outcome,
    error: outcome === 'done' ? null : errorJson(error),
    attempts: 0,
    failures: 0,
    dueAtMs: null,
    settledAtMs: run.env.nowMs(),
  }
}

export function wrapCompensation(
  compensate: ((context: CompensationContext<never, unknown>) => unknown) | undefined,
  input: unknown,
): StepSpec['compensate'] {
  if (compensate === undefined) return undefined
  return async (context, result) => {
    await callFunction(laterContext(context, input as never, result), compensate)
    return undefined
  }
}
