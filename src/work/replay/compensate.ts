/**
 * Compensation: runs the `compensate` functions of an item's calls, starting with the newest call.
 *
 * An item compensates in three situations:
 * - Its code throws, or it is cancelled, before the pivot. effects/end-item.ts then calls `compensateRun`.
 * - A branch of `s.race` loses to a competing branch. saga/branches.ts calls `compensateFirst` for the calls
 *   of that branch.
 * - A step, message or child saga fails, but may have taken effect. The call's implementation in saga/
 *   compensates it, even if the saga's code catches the error. Before a saga completes,
 *   effects/end-item.ts compensates any such calls that remain.
 *
 * If the code throws after the pivot, the saga does not compensate. It becomes stuck and waits for an
 * operator, who can retry it or force its compensation.
 *
 * Compensations are not stored. Each call registers its compensation in `run.replay.reversals` when the code
 * reaches the call, so an item that resumes after a crash first replays its code and then continues to
 * compensate.
 *
 * Invariants:
 * - A call's row is durable in stage `settled` before its compensation starts. Otherwise a crash after the
 *   compensation would leave the row in stage `begun`, and the replay would run the call again.
 * - A refused call had no effect and is not compensated. The exception is a command that one consumer has
 *   declined, because other consumers may have applied it.
 * - Compensation cannot be cancelled. If a compensation fails permanently, the item becomes stuck.
 *
 * `confirmAll` runs the confirm phase of try-confirm-cancel calls, with the same retry rules.
 * Source: Garcia-Molina and Salem, "Sagas", 1987.
 */

import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { decodeResult } from '../../core/validation/codec.ts'
import { idempotencyKey } from '../../participant/step.ts'
import { runApplicationCode } from '../../primitives/callback/run-application-code.ts'
import { attemptKey, lateAttempts } from '../attempts/late-attempts.ts'
import { attemptOnce } from '../attempts/single-attempt.ts'
import { type CallRow, isDeclinedCommand, STAGE } from '../rows/rows.ts'
import { never } from './active-calls.ts'
import type { CompensationCause } from './cancellation.ts'
import { attemptWithRetries } from './retry-loop.ts'
import type { Reversal } from './reversal.ts'
import type { WorkRun } from './work-run.ts'

/**
 * Returns a signal for work that must not be cancelled. Each call creates a new one, because the runtime of
 * Cloudflare Workers (workerd) ties a signal to one request.
 */
export const neverAborted = (): AbortSignal => new AbortController().signal

/** Records the decision to compensate, then compensates all calls. Returns false if it could not finish. */
export async function compensateRun(run: WorkRun, cause: CompensationCause): Promise<boolean> {
  decideToCompensate(run, cause)
  abandonOpenCalls(run)
  await failpoint('work.turn')
  // The compensation of the decision's own row undoes the saga's start, so it waits for all others.
  for (const isLast of [false, true]) {
    const rows = [...run.calls].filter(({ kind }) => (kind === 'compensate') === isLast)
    if (!(await compensateCalls(run, rows, { includeSucceeded: true }))) return false
    if (!(await awaitCompensations(run))) return false
  }
  return true
}

/** Records the decision to compensate. From now on no new call begins, even in a replay. */
function decideToCompensate(run: WorkRun, cause: CompensationCause): void {
  if (run.calls.compensationDecision !== undefined) return
  run.put(run.calls.newDecision('compensate', JSON.stringify(cause), run.env.nowMs()))
  const writes = run.writer.pending()
  if (writes.start === undefined) writes.change = run.change({})
}

/** Compensates all calls with an unknown outcome. Returns false if the item left memory in the meantime. */
export async function compensateUnknownCalls(run: WorkRun): Promise<boolean> {
  if (!run.cancellation.pivotPassed) abandonOpenCalls(run)
  return (
    (await compensateCalls(run, [...run.calls], { includeSucceeded: false })) &&
    (await awaitCompensations(run))
  )
}

/** Records an unknown outcome for calls that were unfinished when the saga's code ended. */
function abandonOpenCalls(run: WorkRun): void {
  for (const row of [...run.calls])
    if (row.stage === STAGE.begun && run.replay.reversals.has(row.position))
      run.put({ ...row, stage: STAGE.settled, outcome: 'failed', attempts: 0, failures: 0, dueAtMs: null })
}

/** Returns a copy of the row in its final stage, without retry state. */
export function finishedAs(run: WorkRun, position: string, stage: 'compensated' | 'confirmed'): CallRow {
  const row = run.calls.get(position) as CallRow
  return {
    ...row,
    stage: STAGE[stage],
    attempts: 0,
    failures: 0,
    dueAtMs: null,
    finishedAtMs: run.env.nowMs(),
  }
}

function needsCompensation(run: WorkRun, row: CallRow, includeSucceeded: boolean): boolean {
  if (run.replay.reversals.get(row.position)?.compensate === undefined || row.stage !== STAGE.settled)
    return false
  return row.outcome === 'failed' || isDeclinedCommand(row) || (includeSucceeded && row.outcome === 'done')
}

export function owesCompensation(
  run: WorkRun,
  rows: readonly CallRow[],
  { includeSucceeded }: { readonly includeSucceeded: boolean },
): boolean {
  return rows.some((row) => needsCompensation(run, row, includeSucceeded))
}

/** Returns all calls in the branches with these paths, including nested branches. */
export function callsUnder(run: WorkRun, paths: readonly string[]): CallRow[] {
  return [...run.calls].filter(({ position }) => paths.some((path) => position.startsWith(path)))
}

/**
 * Compensates calls one at a time, newest first. Skips successful calls unless `includeSucceeded` is set.
 * Returns false if the item became stuck or was parked.
 */
export async function compensateCalls(
  run: WorkRun,
  rows: readonly CallRow[],
  { includeSucceeded }: { readonly includeSucceeded: boolean },
): Promise<boolean> {
  const owed = rows
    .filter((row) => needsCompensation(run, row, includeSucceeded))
    .sort((a, b) => b.beginOrder - a.beginOrder)
  for (const { position, outcome } of owed) {
    const isLater = outcome === 'failed' && run.replay.reversals.get(position)?.compensateLater === true
    const compensation = run.replay.compensations.get(position) ?? begin(run, position)
    if (!isLater && !(await run.activity.pause(compensation))) return false
  }
  return !run.over
}

/** Waits for all compensations, including those that run in the background because of `compensateLater`. */
async function awaitCompensations(run: WorkRun): Promise<boolean> {
  for (const compensation of run.replay.compensations.values())
    if (!(await run.activity.pause(compensation))) return false
  return !run.over
}

function begin(run: WorkRun, position: string): Promise<boolean> {
  run.activity.enter()
  const compensation = compensateOne(run, position)
    .catch((error: unknown) => {
      run.stuck(error, { position, phase: 'compensate' })
      return false
    })
    .finally(() => run.activity.leave())
  run.replay.compensations.set(position, compensation)
  return compensation
}

async function compensateOne(run: WorkRun, position: string): Promise<boolean> {
  const reversal = run.replay.reversals.get(position) as Reversal
  const { phase, compensate, prepare } = reversal
  if (run.activity.parkIfYielding()) return never()
  await run.durable()
  let row = run.calls.get(position) as CallRow
  const stepIdempotencyKey = attemptKey(idempotencyKey(row.caller ?? run.identity, row.step, 'do'), row)
  const abandoned = reversal.lacksBarrier
    ? lateAttempts(stepIdempotencyKey).filter(({ success }) => !success)
    : []
  const found = (await prepare?.(row)) ?? { result: decodeResult(row.result ?? reversal.lateResult ?? null) }
  if (found !== false) {
    if (reversal.keepsResult) return true
    const tried = await attemptWithRetries(
      run,
      row,
      phase,
      { ...reversal, signal: run.attempts.unloadSignal },
      (context, supervisor) => compensate?.(context, found.result, row, supervisor),
    )
    if (tried.kind === 'failed') {
      run.stuck(tried.error, { position, phase })
      return false
    }
    if (tried.value !== undefined) {
      run.adopt(tried.value)
      await failpoint('work.compensated')
      return true
    }
  }
  row = run.calls.get(position) as CallRow
  run.put(finishedAs(run, position, 'compensated'))
  for (const { running } of abandoned) void compensateAgain(run, row, reversal, running)
  await failpoint('work.compensated')
  return true
}

/**
 * Repeats a compensation after a late attempt has ended. That attempt ignored its abort signal, so it might
 * have taken effect after the first compensation.
 */
async function compensateAgain(
  run: WorkRun,
  row: CallRow,
  reversal: Reversal,
  running: Promise<unknown>,
): Promise<void> {
  const { env, id, identity } = run
  const { phase, compensate, timeoutMs } = reversal
  // Compensate even if the attempt fails, because it may still have taken effect.
  const result = await running.then(
    (text) => decodeResult(text as string | null),
    () => decodeResult(reversal.lateResult ?? null),
  )
  const { step } = row
  const caller = row.caller ?? identity
  const key = idempotencyKey(caller, step, phase)
  env.log.warn('a step finished after its compensation; compensating again', { saga: id, step })
  await attemptOnce(
    {
      saga: id,
      workName: run.row.name,
      step,
      caller,
      phase,
      idempotencyKey: key,
      epoch: env.guard.epoch,
      attempt: 1,
    },
    { timeoutMs, abandonTimeoutMs: env.abandonTimeoutMs, signal: neverAborted(), run },
    (context) =>
      runApplicationCode({ turns: [], timeoutMs }, async (supervisor) =>
        compensate?.(context, result, row, supervisor),
      ),
  ).catch((error: unknown) =>
    env.log.error('the second compensation of a step failed; compensate it by hand', {
      saga: id,
      step,
      error,
    }),
  )
}

/**
 * Confirms all successful try-confirm-cancel calls. Once confirmation starts, the saga can no longer be
 * cancelled. Returns false if the item has left memory.
 */
export async function confirmAll(run: WorkRun): Promise<boolean> {
  if (run.cancellation.cause !== undefined) return true
  const open = [...run.calls].filter(({ kind, stage }) => kind === 'tcc' && stage === STAGE.settled)
  const tried = open.filter(({ outcome }) => outcome === 'done').sort((a, b) => a.beginOrder - b.beginOrder)
  if (tried.length === 0) return true
  if (!run.cancellation.pivotPassed) {
    if (!(await run.decide(run.calls.newDecision('confirm', null, run.env.nowMs())))) {
      await run.park(run.env.nowMs()) // a cancellation has committed first, and the next run will find it
      return false
    }
    run.cancellation.endPivot(true)
  }
  for (const row of tried) {
    const { position } = row
    const reversal = run.replay.reversals.get(position) as Reversal
    if (run.activity.parkIfYielding()) return never()
    const confirmed = await attemptWithRetries(
      run,
      row,
      'confirm',
      { ...reversal, signal: run.attempts.unloadSignal },
      async (context) => {
        await reversal.confirm?.(context, decodeResult(row.result))
      },
    )
    if (confirmed.kind === 'failed') {
      run.stuck(confirmed.error, { position, phase: 'confirm' })
      return false
    }
    run.put(finishedAs(run, position, 'confirmed'))
  }
  return true
}
