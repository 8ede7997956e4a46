/** What all calls with an effect have in common: return the recorded outcome, or record the call, attempt it, and settle it. */
import * as v from 'valibot'
import { failpoint } from '../../core/failpoint.ts'
import { durationMs, flag, resolveOptions } from '../../core/option-schemas.ts'
import { never } from '../activity.ts'
import type { AttemptContext, AttemptPhase } from '../attempt.ts'
import { attempts, type Tried } from '../attempts.ts'
import { CALM, compensate, type Reversal } from '../compensate.ts'
import type { UndoContext } from '../context.ts'
import { describeThrown } from '../errors.ts'
import { takeAttempt } from '../late-attempts.ts'
import { type ResolvedPolicy, type RetryPolicy, resolvePolicy, retryPolicy } from '../policy.ts'
import { type CallRow, STAGE } from '../rows.ts'
import { decodeSagaValue, encodeSagaValue, hashValue } from '../value.ts'
import type { BranchPosition, PositionedCall } from './place.ts'

/** A call with an effect, whatever its kind. */
export interface StepSpec extends Omit<Reversal, 'phase'> {
  readonly hash: string | null
  readonly doPolicy: ResolvedPolicy
  /** One attempt. Returns the result, or the row if a transaction of its own has recorded the result. */
  attempt(context: AttemptContext, row: CallRow): Promise<unknown>
  /**
   * For a transaction on the journal's store, which needs no row before it: ensures that no attempt can commit any more. Returns the
   * row, with the result of an attempt that did commit.
   */
  readonly close?: (refused: CallRow) => Promise<CallRow>
}

/** Marks a row that an attempt has written itself. */
export class RecordedByAttempt {
  readonly row: CallRow
  constructor(row: CallRow) {
    this.row = row
  }
}

export const STEP_TIMEOUT_MS = 60_000
const ATTEMPTS = 5
/** At the longest pause, these take about eight hours. */
export const UNDO_ATTEMPTS = 1_000

const STEP_POLICY = resolvePolicy(undefined, ATTEMPTS)
export const UNDO_POLICY = resolvePolicy(undefined, UNDO_ATTEMPTS)

interface CommonOptions {
  readonly retry?: RetryPolicy
  readonly undoRetry?: RetryPolicy
  readonly undoLater?: boolean
  readonly timeoutMs?: number
}

const Options = v.object({
  retry: v.optional(retryPolicy),
  undoRetry: v.optional(retryPolicy),
  undoLater: flag,
  timeoutMs: durationMs(),
})

/** The part of a spec that follows from the options that all kinds of step have. */
export function commonSpec(
  name: string,
  { retry, undoRetry, undoLater = false, timeoutMs = STEP_TIMEOUT_MS }: CommonOptions,
  input: string | null,
): Pick<StepSpec, 'hash' | 'doPolicy' | 'policy' | 'undoLater' | 'timeoutMs' | 'isPlain'> {
  if (retry !== undefined || undoRetry !== undefined || undoLater !== false || timeoutMs !== STEP_TIMEOUT_MS)
    resolveOptions(`step "${name}"`, Options, { retry, undoRetry, undoLater, timeoutMs })
  return {
    hash: hashValue(input),
    doPolicy: retry === undefined ? STEP_POLICY : resolvePolicy(retry, ATTEMPTS),
    policy: undoRetry === undefined ? UNDO_POLICY : resolvePolicy(undoRetry, UNDO_ATTEMPTS),
    undoLater,
    timeoutMs,
    isPlain: false,
  }
}

/** @throws SAGA_STEP_FAILED if the call failed permanently; the signal's reason if its branch was closed */
export async function perform(place: BranchPosition, call: PositionedCall, spec: StepSpec): Promise<unknown> {
  const { run } = place
  if (!place.isSameInput(call, spec.hash) || run.changed !== undefined) return never()
  run.reversals.set(call.position, { ...spec, phase: call.kind === 'tcc' ? 'cancel' : 'undo' })
  const { row = await open(place, call, spec) } = call
  const settled = row.stage === STAGE.begun ? await settle(place, row, spec) : row
  place.reach(settled)
  if (settled.outcome === 'done') return decodeSagaValue(settled.result)
  // A branch that was closed is compensated as a whole. Otherwise the code could now use the same seat, account or row.
  if (!place.signal.aborted && !(await compensate(run, [settled], { isReversed: false }))) return never()
  throw place.failure(settled)
}

/** Records the call before it can have an effect. */
async function open(
  place: BranchPosition,
  call: PositionedCall,
  { hash, close }: StepSpec,
): Promise<CallRow> {
  await mayBegin(place)
  const row = place.newRow(call, { inputHash: hash })
  if (close !== undefined) return row
  place.run.put(row)
  await place.run.durable()
  if (!place.signal.aborted) return row
  // The branch was closed before the first attempt.
  return place.run.put(settledAs(place, row, 'refused', place.signal.reason))
}

/** @throws the reason if the branch is closed */
export async function mayBegin({ run, signal }: BranchPosition): Promise<void> {
  await run.mayBegin()
  signal.throwIfAborted()
}

async function settle(place: BranchPosition, row: CallRow, spec: StepSpec): Promise<CallRow> {
  const { run } = place
  const { position } = row
  await run.mayBegin()
  // An operator may have decided to compensate although the pivot had begun.
  const isPivot = row.kind === 'pivot' && !place.signal.aborted
  if (isPivot) run.beginPivot()
  const phase: AttemptPhase = row.kind === 'tcc' ? 'try' : 'do'
  const bounds = { policy: spec.doPolicy, timeoutMs: spec.timeoutMs, signal: isPivot ? CALM : place.signal }
  const tried =
    (await late(place, row)) ??
    (await attempts(run, row, phase, bounds, (context) => attemptAndEncode(spec, context, row)))
  const present = run.call(position) ?? row
  if (tried.kind === 'done') {
    const { value } = tried
    if (value instanceof RecordedByAttempt) run.adopt(value.row)
    else run.put({ ...settledAs(place, present, 'done'), result: value as string | null })
  } else if (!place.signal.aborted && (place.forward || (isPivot && tried.unknown))) {
    // The call stays open, because an operator decides whether to retry it.
    const error = JSON.stringify(describeThrown(tried.error))
    const outcome = tried.unknown ? 'failed' : null
    run.put({ ...present, attempts: present.attempts + 1, outcome, error, dueAtMs: null })
    run.stuck(tried.error, { position, phase })
    return never()
  } else if (tried.unknown && spec.close !== undefined) {
    run.adopt(await spec.close(settledAs(place, present, 'refused', tried.error)))
  } else run.put(settledAs(place, present, tried.unknown ? 'failed' : 'refused', tried.error))
  const settled = run.call(position) as CallRow
  if (isPivot) run.endPivot(settled.outcome === 'done')
  await failpoint('saga.step.recorded')
  return settled
}

/** An earlier run of this process lost its lease during the call. Its attempt is awaited, and its result is used. */
async function late({ run }: BranchPosition, row: CallRow): Promise<Tried<unknown> | undefined> {
  const running = takeAttempt(run.row.incarnation, row.position)
  if (running === undefined) return undefined
  const timeout = new AbortController()
  try {
    const waiting = run.env.store.clock.sleep(run.env.abandonMs, timeout.signal).catch(() => {})
    const tried = await Promise.race([running.then((value) => ({ kind: 'done', value }) as const), waiting])
    if (tried !== undefined) return tried
    run.abandon(row.position, running)
    return undefined
  } catch {
    return undefined
  } finally {
    timeout.abort()
  }
}

async function attemptAndEncode(spec: StepSpec, context: AttemptContext, row: CallRow): Promise<unknown> {
  const value = await spec.attempt(context, row)
  return value instanceof RecordedByAttempt ? value : encodeStepResult(context.step, value)
}

/** The step has run, so a result that cannot be stored is an error after the effect. */
export function encodeStepResult(step: string, value: unknown): string | null {
  try {
    return encodeSagaValue(`result of step "${step}"`, value)
  } catch (cause) {
    throw Object.assign(new Error((cause as Error).message, { cause }), { final: true, outcome: 'unknown' })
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
    error: outcome === 'done' ? null : JSON.stringify(describeThrown(error)),
    attempts: 0,
    failures: 0,
    dueAtMs: null,
    settledAtMs: run.env.nowMs(),
  }
}

export function wrapUndo(
  undo: ((context: UndoContext<never, unknown>) => unknown) | undefined,
  input: unknown,
): StepSpec['undo'] {
  if (undo === undefined) return undefined
  return async (context, result) => {
    await undo({ ...context, input: input as never, result })
    return undefined
  }
}
