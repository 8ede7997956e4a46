/**
 * Turns the rows of a journal into a timeline. A row can produce two entries: one for the call, and one for
 * its compensation or confirmation.
 */

import { SKIPPED } from '../../work/operator/operator-actions.ts'
import { NOT_RUN_ADVICE, nameOfNotRun } from '../../work/replay/calls-not-run.ts'
import type { CompensationCause } from '../../work/replay/cancellation.ts'
import type { StuckReason } from '../../work/replay/work-run.ts'
import { type FailedAttempt, parseFailedAttempts } from '../../work/rows/failed-attempts.ts'
import { type CallRow, GIVEN_UP_PATH, OWN_COMPENSATION, STAGE } from '../../work/rows/rows.ts'
import type { AttemptView, TimelineEntry, WorkSummary } from '../model.ts'
import { toContent, toReason } from '../paging/content.ts'
import { type BoundedReader, numberOrNull } from '../paging/reader.ts'

export interface Call
  extends Pick<
      CallRow,
      'position' | 'stage' | 'kind' | 'step' | 'outcome' | 'result' | 'error' | 'attempts' | 'caller'
    >,
    Record<'due_at_ms' | 'began_at_ms' | 'settled_at_ms' | 'finished_at_ms', unknown> {
  /** The latest failure, while the call is retried, or `SKIPPED`. */
  readonly failure: string | null
  readonly failed_attempts: string | null
}

interface Subject {
  readonly reader: BoundedReader
  readonly item: WorkSummary
  /** The column `reason`. */
  readonly reason: string | null
}

const NOT_RUN_REASON = `its saga or branch had been aborted or had finished; ${NOT_RUN_ADVICE}`

/** `calls` are oldest first. */
export function toTimeline(subject: Subject, calls: readonly Call[]): TimelineEntry[] {
  // A job's decision to compensate is internal, so operators do not see it.
  const shown = calls.filter(({ step }) => step !== '' || subject.item.type === 'saga')
  const timeline = shown.map((call) => toCallEntry(subject, call))
  for (const call of calls.toReversed()) {
    const entry = toReversalEntry(subject, call)
    if (entry === undefined) continue
    // Runners only estimate the store's time, so make sure that an entry is not sorted before its own call.
    const own = timeline.findIndex(({ step }) => step === call.step)
    const next = timeline.findIndex(({ beganAtMs }, i) => i > own && beganAtMs > entry.beganAtMs)
    timeline.splice(next < 0 ? timeline.length : next, 0, entry)
  }
  return timeline
}

/**
 * Returns the failed attempts of the call. With `isReversal`, returns the failed attempts of its compensation
 * or confirmation instead.
 */
export function failuresOf(call: Call | undefined, { isReversal = false } = {}): FailedAttempt[] {
  return parseFailedAttempts(call?.failed_attempts).filter(
    ({ phase }) => isReversal !== ['do', 'try'].includes(phase),
  )
}

export function toAttemptView({ reader, item }: Subject, attempt: FailedAttempt): AttemptView {
  const { number, beganAtMs, endedAtMs, worker, error } = attempt
  return {
    number,
    outcome: error === null ? 'interrupted' : 'failed',
    beganAtMs,
    endedAtMs,
    worker,
    error: error && toReason(reader, JSON.stringify(error), item.name),
  }
}

function toCallEntry(subject: Subject, call: Call): TimelineEntry {
  const { reader, item } = subject
  const { kind } = call
  const step = nameOf(call)
  const isOpen = Number(call.stage) === STAGE.begun
  const failure = isOpen ? currentFailure(subject, call) : null
  const cause = kind === 'compensate' ? parseObject<CompensationCause>(call.result) : undefined
  const error = failure ?? (cause?.error ? JSON.stringify(cause.error) : call.error)
  const reason = error === null || error === SKIPPED ? null : toReason(reader, error, item.name)
  const hasResult = !cause && !(['message', 'child'].includes(kind) && call.outcome !== 'done')
  const origin = { kind: kind === 'receive' ? 'signal' : 'result', name: item.name } as const
  return {
    step,
    kind,
    status:
      isOpen && (failure !== null || call.attempts > 0)
        ? 'failing'
        : statusOf(call, item.endedAtMs ?? reader.nowMs),
    ...attemptsOf(subject, failuresOf(call), isOpen ? call.attempts : 0),
    error: kind === 'not-run' ? NOT_RUN_REASON : reason,
    beganAtMs: Number(call.began_at_ms),
    settledAtMs: numberOrNull(call.settled_at_ms),
    dueAtMs: isOpen || kind === 'sleep' ? numberOrNull(call.due_at_ms) : null,
    childId: kind === 'child' ? `${item.id}/${step}` : null,
    result: hasResult && call.result !== null ? toContent(reader, call.result, origin) : null,
  }
}

function nameOf(call: Call): string {
  if (call.kind === 'not-run') return nameOfNotRun(call)
  return call.kind === 'given-up' ? call.position.slice(GIVEN_UP_PATH.length) : call.step
}

function statusOf(
  { stage, step, outcome, kind, due_at_ms, error }: Call,
  nowMs: number,
): TimelineEntry['status'] {
  if (kind === 'not-run') return 'not-run'
  if (kind === 'given-up' || error === SKIPPED) return 'skipped'
  if (step === '') return 'decided'
  if (Number(stage) === STAGE.begun || (kind === 'sleep' && Number(due_at_ms) > nowMs)) return 'begun'
  return outcome ?? 'begun'
}

/** Returns the entry of the call's compensation or confirmation, if one has been attempted. */
function toReversalEntry(subject: Subject, call: Call): TimelineEntry | undefined {
  const { reader, item } = subject
  const stage = Number(call.stage)
  const failures = failuresOf(call, { isReversal: true })
  const failure = stage === STAGE.settled ? currentFailure(subject, call) : null
  const isDone = stage > STAGE.settled
  if (!isDone && failure === null && failures.length === 0) return undefined
  // The journal records a job's `onFailure` and a saga's own `compensate` as the compensation of the row
  // `#compensate`. `onFailure` does not run after a cancellation.
  const isOnFailure = call.kind === 'compensate' && item.type !== 'saga'
  if (isOnFailure && parseObject<CompensationCause>(call.result).kind === 'cancelled') return undefined
  const settledAtMs = numberOrNull(call.finished_at_ms)
  const finished = call.failure === SKIPPED ? 'skipped' : 'done'
  const unfinished = item.endedAtMs !== null ? 'failed' : failure === null ? 'begun' : 'failing'
  return {
    step: isOnFailure ? 'onFailure' : call.step || OWN_COMPENSATION,
    kind:
      stage === STAGE.confirmed || (!isDone && failures.at(-1)?.phase === 'confirm')
        ? 'confirm'
        : 'compensate',
    status: isDone ? finished : unfinished,
    ...attemptsOf(subject, failures, call.attempts),
    error: failure && toReason(reader, failure, item.name),
    beganAtMs: failures[0]?.beganAtMs ?? settledAtMs ?? item.endedAtMs ?? reader.nowMs,
    settledAtMs,
    dueAtMs: numberOrNull(call.due_at_ms),
    childId: null,
    result: null,
  }
}

function attemptsOf(subject: Subject, failures: readonly FailedAttempt[], inRow: number) {
  return {
    attempts: failures.at(-1)?.number ?? Number(inRow),
    failedAttempts: failures.map((attempt) => toAttemptView(subject, attempt)),
  }
}

/** Returns the stored error for which the call is stuck or retried. */
function currentFailure({ item, reason }: Subject, call: Call): string | null {
  const isStuck = item.state === 'stuck' && parseObject<StuckReason>(reason).position === call.position
  return isStuck ? reason : call.failure
}

/** Parses a JSON object. Returns `{}` for any other text, such as the `TOO_LARGE` placeholder. */
function parseObject<T>(text: string | null): Partial<T> {
  return text?.startsWith('{') ? JSON.parse(text) : {}
}
