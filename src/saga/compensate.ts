/** Compensates or confirms calls. Neither can be stopped. */
import { setMaxListeners } from 'node:events'
import { failpoint } from '../core/failpoint.ts'
import { never } from './activity.ts'
import { type AttemptContext, attemptOnce, phaseKeyName } from './attempt.ts'
import { attempts } from './attempts.ts'
import { abandonedAttempts } from './late-attempts.ts'
import type { ResolvedPolicy } from './policy.ts'
import { type CallRow, STAGE } from './rows.ts'
import type { SagaRun } from './run.ts'
import { decodeSagaValue } from './value.ts'

/** How to compensate or confirm a call. */
export interface Reversal {
  readonly policy: ResolvedPolicy
  readonly timeoutMs: number
  /** The code continues while a failure with an unknown outcome is compensated. */
  readonly undoLater: boolean
  /** No participant refuses an attempt that arrives after its compensation. */
  readonly isPlain: boolean
  readonly phase: 'undo' | 'cancel'
  /**
   * Undefined if there is nothing to compensate. `result` is undefined if the outcome is unknown. Returns the new row if a
   * transaction has written it.
   */
  readonly undo:
    | ((context: AttemptContext, result: unknown, row: CallRow) => Promise<CallRow | undefined>)
    | undefined
  /** Finds out what there is to compensate, for however long that takes. False: nothing. */
  readonly prepare?: (row: CallRow) => Promise<false | { readonly result: unknown }>
  readonly confirm?: (context: AttemptContext, result: unknown) => unknown
}

/** The signal of work that cannot be stopped. */
export const CALM: AbortSignal = new AbortController().signal
setMaxListeners(0, CALM) // all compensations of the process listen to it

/** Whether the call has to be compensated. `isReversed`: also if it has succeeded. */
function isOwed(run: SagaRun, row: CallRow, isReversed: boolean): boolean {
  if (run.reversals.get(row.position)?.undo === undefined || row.stage !== STAGE.settled) return false
  return row.outcome === 'failed' || (isReversed && row.outcome === 'done')
}

/** Returns all calls of these branches, which are named by the beginning of their positions. */
export function callsUnder(run: SagaRun, paths: readonly string[]): CallRow[] {
  return [...run.calls].filter(({ position }) => paths.some((path) => position.startsWith(path)))
}

/**
 * Compensates what is owed for these calls, one after the other and in the reverse order of their beginning. With `isReversed`,
 * calls that succeeded are compensated too. False if the saga is stuck or parked.
 */
export async function compensate(
  run: SagaRun,
  rows: readonly CallRow[],
  { isReversed }: { readonly isReversed: boolean },
): Promise<boolean> {
  if (run.env.dry) return true
  const owed = rows.filter((row) => isOwed(run, row, isReversed)).sort((a, b) => b.beginOrder - a.beginOrder)
  for (const { position, outcome } of owed) {
    const isLater = outcome === 'failed' && run.reversals.get(position)?.undoLater === true
    const reversing = run.reversing.get(position) ?? begin(run, position)
    if (!isLater && !(await run.pause(reversing))) return false
  }
  return !run.over
}

/** Waits for every compensation that the code did not wait for. */
export async function compensated(run: SagaRun): Promise<boolean> {
  for (const reversing of run.reversing.values()) if (!(await run.pause(reversing))) return false
  return !run.over
}

function begin(run: SagaRun, position: string): Promise<boolean> {
  run.enter()
  const reversing = compensateOne(run, position)
    .catch((error: unknown) => {
      run.stuck(error, { position, phase: 'undo' })
      return false
    })
    .finally(() => run.leave())
  run.reversing.set(position, reversing)
  return reversing
}

async function compensateOne(run: SagaRun, position: string): Promise<boolean> {
  const reversal = run.reversals.get(position) as Reversal
  const { phase, undo, prepare } = reversal
  if (run.mustPark()) return never()
  await run.durable()
  let row = run.call(position) as CallRow
  const abandoned = reversal.isPlain ? abandonedAttempts(run.row.incarnation, position) : []
  const found = (await prepare?.(row)) ?? {
    result: row.outcome === 'done' ? decodeSagaValue(row.result) : undefined,
  }
  if (found !== false) {
    const tried = await attempts(run, row, phase, { ...reversal, signal: CALM }, (context) =>
      undo?.(context, found.result, row),
    )
    if (tried.kind === 'failed') {
      run.stuck(tried.error, { position, phase })
      return false
    }
    if (tried.value !== undefined) {
      run.adopt(tried.value)
      await failpoint('saga.undone')
      return true
    }
  }
  row = run.call(position) as CallRow
  run.put({
    ...row,
    stage: STAGE.compensated,
    attempts: 0,
    failures: 0,
    dueAtMs: null,
    finishedAtMs: run.env.nowMs(),
  })
  for (const running of abandoned) void compensateAgain(run, row, reversal, running)
  await failpoint('saga.undone')
  return true
}

/** An attempt that ignored its signal may take effect after its compensation. If it ends in this process, compensate again. */
async function compensateAgain(
  { env, id, identity, row: { name: sagaName } }: SagaRun,
  row: CallRow,
  { phase, undo, timeoutMs }: Reversal,
  running: Promise<unknown>,
): Promise<void> {
  // An attempt that fails may have had its effect too.
  const result = await running.then(
    (text) => decodeSagaValue(text as string | null),
    () => undefined,
  )
  const { step } = row
  const caller = row.caller ?? identity
  const key = `${caller}/${phaseKeyName(step, phase)}`
  env.log.warn('a step ended after its compensation; compensating again', { saga: id, step })
  await attemptOnce(
    { saga: id, sagaName, step, caller, phase, key, epoch: env.guard.epoch, attempt: 1 },
    { timeoutMs, abandonMs: env.abandonMs, signal: CALM },
    (context) => undo?.(context, result, row),
  ).catch((error: unknown) =>
    env.log.error('the second compensation of a step failed; compensate it by hand', {
      saga: id,
      step,
      error,
    }),
  )
}

/** Confirms what was tried. From here on, nothing is compensated. False if the saga is stuck or parked. */
export async function confirmAll(run: SagaRun): Promise<boolean> {
  if (run.env.dry || run.compensation !== undefined) return true
  const open = [...run.calls].filter(({ kind, stage }) => kind === 'tcc' && stage === STAGE.settled)
  const tried = open.filter(({ outcome }) => outcome === 'done').sort((a, b) => a.beginOrder - b.beginOrder)
  if (tried.length === 0) return true
  run.confirm()
  for (const row of tried) {
    const { position } = row
    const reversal = run.reversals.get(position) as Reversal
    if (run.mustPark()) return never()
    const confirmed = await attempts(run, row, 'confirm', { ...reversal, signal: CALM }, async (context) => {
      await reversal.confirm?.(context, decodeSagaValue(row.result))
    })
    if (confirmed.kind === 'failed') {
      run.stuck(confirmed.error, { position, phase: 'confirm' })
      return false
    }
    const now = run.call(position) as CallRow
    run.put({
      ...now,
      stage: STAGE.confirmed,
      attempts: 0,
      failures: 0,
      dueAtMs: null,
      finishedAtMs: run.env.nowMs(),
    })
  }
  return true
}
