import type { AttemptView, TimelineEntry, WorkDetailsView } from '../../admin/model/work-items.ts'
import { plural } from '../../core/text/plural.ts'
import { printAge } from '../../core/text/print-age.ts'
import { alignColumns } from '../text-table.ts'
import { printWorkCounts } from './list.ts'
import { truncateToLine } from './one-line.ts'

const MARKS: Readonly<Record<string, string>> = {
  pivot: '▲',
  sleep: '⏲',
  receive: '✉',
  message: '→',
  child: '⤷',
  all: '⚑',
  race: '⚑',
  patch: '✎',
  compensate: '↩',
}

/** Formats an item as a summary followed by one line per call. Times are relative to the item's start. */
export function printWorkTimeline(item: WorkDetailsView): string[] {
  const { state } = item
  const head = alignColumns([
    [item.type, item.name],
    ['id', item.id],
    ...(item.key === null ? [] : [['key', item.key]]),
    ['state', `${state}${item.cancelRequested && item.endedAtMs === null ? ' (cancel requested)' : ''}`],
    [item.type === 'saga' ? 'started' : 'created', new Date(item.startedAtMs).toISOString()],
    ...(item.endedAtMs === null ? [] : [['ended', `${new Date(item.endedAtMs).toISOString()}`]]),
    ...(item.parentId === null ? [] : [['child of', item.parentId]]),
    ...(item.children.length === 0 ? [] : [['children', printWorkCounts(item.children, 'child')]]),
    ['input', truncateToLine(item.input?.text ?? '-', 70)],
    ...(item.progress === null ? [] : [['progress', truncateToLine(item.progress.text ?? '-', 70)]]),
    ...(item.output === null ? [] : [['output', truncateToLine(item.output.text ?? '-', 70)]]),
    ['why', item.why],
  ])
  const isSaga = item.type === 'saga'
  // For a job, list only its transactions and compensations. The call of the job's function is already shown
  // in the list of attempts.
  const entries = item.timeline.filter(
    ({ kind }) => isSaga || kind === 'job-transaction' || kind === 'compensate',
  )
  const lines = entries.map((row) => [
    `+${printAge(Math.max(0, row.beganAtMs - item.startedAtMs))}`,
    markOf(row),
    `${'  '.repeat(Math.max(0, row.step.split('/').length - 1))}${describeCall(row, isSaga)}`,
  ])
  const unread = item.endedAtMs === null ? 'not received yet' : 'never received'
  const waiting = item.signals
    .filter((s) => !s.received)
    .map((s) => (s.refusal ? `set aside: signal "${s.name}": ${s.refusal}` : `${unread}: signal "${s.name}"`))
  const story = [
    ...item.latestAttempts.flatMap((attempt) => printAttempt(attempt, item.nowMs)),
    ...alignColumns(lines, [0]),
  ]
  return [
    ...head,
    '',
    ...(story.length === 0 ? [isSaga ? 'no calls yet' : 'no attempts recorded'] : story),
    ...waiting,
  ]
}

function printAttempt(
  { number, outcome, beganAtMs, endedAtMs, worker, error }: AttemptView,
  nowMs: number,
): string[] {
  return [
    `attempt ${number}: ${outcome}, ${new Date(beganAtMs).toISOString()}, ` +
      `${printAge(Math.max(0, (endedAtMs ?? nowMs) - beganAtMs))}`,
    `  on ${worker}`,
    ...(error === null ? [] : [`  ${truncateToLine(error, 300)}`]),
  ]
}

function markOf({ kind, status }: TimelineEntry): string {
  if (['refused', 'failed', 'failing', 'not-run'].includes(status)) return '✗'
  return MARKS[kind] ?? (status === 'done' ? '✓' : '·')
}

function describeCall(call: TimelineEntry, isSaga: boolean): string {
  const { kind, step, status, result, attempts, dueAtMs } = call
  const error = call.error ?? 'no reason is recorded'
  if (status === 'decided')
    return kind === 'compensate' ? `compensates: ${error}` : 'confirms its reservations'
  if (status === 'not-run') return `${step.slice(step.lastIndexOf('/') + 1)} did not run: ${error}`
  if (kind === 'given-up') return `${step.slice(step.lastIndexOf('/') + 1)} was abandoned by an operator`
  const name = isSaga ? nameOf(call) : step
  const value = result?.text ? ` → ${truncateToLine(result.text)}` : ''
  switch (status) {
    case 'skipped':
      return `${name} was skipped by an operator${value}`
    case 'refused':
      return `${name} failed without an effect: ${truncateToLine(error)}`
    case 'failed':
      return `${name} failed, and may have taken effect: ${truncateToLine(error)}`
    case 'failing': {
      const count = attempts === 0 ? '' : `${plural(attempts, 'failed attempt')}, the last: `
      return `${name}: started; ${count}${truncateToLine(error, 300)}`
    }
  }
  if (kind === 'sleep') return `${name} until ${new Date(dueAtMs ?? 0).toISOString()}`
  return status === 'done' ? `${name}${value}` : `${name}: started`
}

function nameOf({ step, kind }: TimelineEntry): string {
  const name = step.slice(step.lastIndexOf('/') + 1)
  if (kind === 'compensate' || kind === 'confirm') return `${kind} ${name}`
  return kind === 'step' ? name : `${name} (${kind})`
}
