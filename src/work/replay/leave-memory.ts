/** The last write of a run, after which the runner removes the item from memory. */

import type { Log, LogFields } from '../../core/diagnostics/log.ts'
import {
  type ErrorRecord,
  isRefusal,
  parseError,
  recordError,
  restoreError,
} from '../../core/error-record.ts'
import { errorText } from '../../core/errors/error-text.ts'
import type { OpenAttempts } from '../attempts/late-attempts.ts'
import {
  AheadOfStore,
  AlreadyStarted,
  type JournalWriter,
  type PendingWrites,
  WriteOutcomeUnknown,
} from '../journal/journal.ts'
import { markUnknown } from '../rows/call-statements.ts'
import { failedChildrenOf, reportFailedChildren } from '../rows/failed-children.ts'
import { type CallRow, JOB_CALL, type WorkChange, type WorkEnd, type WorkRow } from '../rows/rows.ts'
import { announceEnd, outracedSignals, type Signal } from '../rows/signals.ts'
import type { RecordedCalls } from './recorded-calls.ts'
import type { RunEnvironment } from './run-environment.ts'

interface LeavingRun {
  readonly row: WorkRow
  readonly identity: string
  readonly logFields: LogFields
  readonly env: RunEnvironment
  readonly writer: JournalWriter
  readonly calls: RecordedCalls
  readonly attempts: { readonly open: OpenAttempts }
  readonly job: { readonly isImplied: boolean }
}

/**
 * Writes `change` to the item's row. If `ifCancelled` is set and a cancellation has committed first, writes
 * that change instead, and the item has not ended. Returns whether the item has ended or become stuck.
 */
export async function leaveMemory(
  run: LeavingRun,
  change: WorkChange,
  given: WorkEnd | undefined,
  ifCancelled?: WorkChange,
): Promise<boolean> {
  let ended = given
  try {
    // One statement cannot both insert and update the item's row, so a pending start must commit first.
    const pending = run.writer.pending()
    if (pending.start !== undefined) await pending.durable
    const writes = run.writer.pending()
    const earlier = writes.statements.length
    // A job that completes in its first attempt needs no row for its call. That row would say nothing that
    // the job's own row does not.
    const implied = run.job.isImplied && ended?.state === 'completed' && run.calls.get(JOB_CALL.position)
    if (implied) writes.calls.delete(implied.position)
    if (ifCancelled !== undefined)
      writes.ifCancelled = () => {
        if (implied) writes.calls.set(implied.position, implied)
        ended = undefined
        writes.change = ifCancelled
        writes.statements.length = earlier
      }
    await writeChange(run, writes, change, ended)
  } catch (error) {
    if (isLost(error)) drop(run, error)
    else await writeStuck(run, error)
    return false
  }
  run.env.onOver(ended)
  return ended !== undefined
}

/**
 * Marks the item as stuck after the journal has rejected a write. Uses a new writer, because the old writer
 * now rejects all writes.
 */
export async function writeStuck(run: LeavingRun, error: unknown): Promise<void> {
  const { env, row } = run
  const record = recordError(error)
  const ended = { state: 'stuck', output: null, reason: JSON.stringify(record) } as const
  const writes = env.journal.writer(run.writer.author).pending()
  writes.statements.push((tx) => markUnknown(tx, [row]))
  logStuck(run, record)
  await writeChange(run, writes, changeOf(row, ended), ended).then(
    () => env.onOver(ended),
    (rejected) => drop(run, rejected),
  )
}

/**
 * Returns the update that marks the item as finished or stuck. For a finished item, the caller must also set
 * `endedAtMs`.
 */
export function changeOf({ parentId }: WorkRow, { state, output, reason }: WorkEnd): WorkChange {
  const givesUp = state === 'stuck' || (state === 'failed' && parentId === null)
  const cause = givesUp ? parseError(reason ?? '').group : undefined
  return { phase: state, held: false, dueAtMs: null, endedAtMs: null, output, reason, cause }
}

export function logStuck({ env, logFields }: LeavingRun, record: ErrorRecord): void {
  const fields = { ...logFields, reason: record.headline, error: restoreError(record) }
  env.log.error(`${env.definition.kind} is stuck`, fields)
}

export function logFailed(
  { env: { log, definition }, row, logFields }: LeavingRun,
  record: ErrorRecord,
): void {
  const fields = { ...logFields, reason: record.headline }
  // A refusal is an expected outcome, and the parent of a failed child may handle the failure. Neither is logged as an
  // error.
  if (isRefusal(record))
    log.debug(definition.kind === 'saga' ? 'saga was compensated' : `${definition.kind} has failed`, fields)
  else if (row.parentId !== null)
    log.warn(`child ${definition.kind} failed`, { ...fields, error: restoreError(record) })
  else
    log.error(`${definition.kind} failed permanently; "holdfast status" shows how to retry it`, {
      ...fields,
      error: restoreError(record),
    })
}

/**
 * Warns that a saga has ended without receiving these signals. The sender does not know that, because its call
 * of `signal` has returned true.
 */
export function logUnread(
  log: Log,
  name: string,
  unread: readonly Signal[],
  calls: Iterable<Pick<CallRow, 'kind' | 'step' | 'result'>>,
): void {
  if (unread.length === 0) return
  const outraced = outracedSignals([...calls])
  for (const { workId, name: signal, id } of unread)
    if (!outraced.has(signal))
      log.warn('a saga has finished without receiving a signal', { saga: workId, name, signal, signalId: id })
}

function writeChange(
  { row, env, calls }: LeavingRun,
  writes: PendingWrites,
  change: WorkChange,
  ended: WorkEnd | undefined,
): Promise<void> {
  writes.change = change
  if (ended !== undefined && row.parentId !== null)
    writes.statements.push((tx) => announceEnd(tx, row, ended))
  // A child that an operator has retried may have outlived its parent.
  const isRetriedChild = ended?.state === 'failed' && row.parentId !== null && row.retryId !== null
  const ofParent = ended?.state === 'completed' && !row.isJob ? failedChildrenOf(row, calls) : []
  const failed = isRetriedChild ? [row.id] : ofParent
  if (failed.length > 0) writes.statements.push((tx) => reportFailedChildren(tx, failed))
  const atEnd = ended !== undefined && ended.state !== 'stuck' && env.definition.hooks?.atEnd(row, ended)
  if (atEnd) writes.statements.push(atEnd)
  return writes.durable
}

const LOGGED_CALLS_MAX = 20

/** Removes the item from memory without a write. */
export function drop(run: LeavingRun, reason: unknown): void {
  const { env } = run
  run.attempts.open.handOver()
  // If the store has lost the item, this log entry is the only record of its calls.
  const calls = [...run.calls].slice(-LOGGED_CALLS_MAX).map(({ step }) => step)
  const level = reason instanceof AlreadyStarted ? 'info' : 'warn'
  env.log[level](`the worker has dropped a ${env.definition.kind} from memory`, {
    ...run.logFields,
    caller: run.identity,
    calls,
    reason: errorText(reason),
  })
  env.onDropped()
  env.onOver(undefined)
}

/** True if a rejected write means that the item must be loaded again. */
export function isLost(error: unknown): boolean {
  const { code } = (error ?? {}) as { code?: string }
  return (
    code === 'STALE_EPOCH' ||
    code === 'LEASE_LOST' ||
    error instanceof AheadOfStore ||
    error instanceof AlreadyStarted ||
    error instanceof WriteOutcomeUnknown
  )
}
