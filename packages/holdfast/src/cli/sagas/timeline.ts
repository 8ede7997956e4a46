import type { SagaDetailsView, TimelineEntry } from '../../admin/api/model/sagas.ts'
import { plural } from '../../core/text/plural.ts'
import { printAge } from '../../core/text/print-age.ts'
import { alignColumns } from '../text-table.ts'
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

/** Formats a saga as a summary followed by one line per call. Times are relative to the saga's start. */
export function printSagaTimeline(saga: SagaDetailsView): string[] {
  const { state } = saga
  const head = alignColumns([
    [saga.isJob ? 'job' : 'saga', saga.name],
    ['id', saga.id],
    ...(saga.key === null ? [] : [['key', saga.key]]),
    ['state', `${state}${saga.cancelRequested && saga.endedAtMs === null ? ' (cancel requested)' : ''}`],
    ['started', new Date(saga.startedAtMs).toISOString()],
    ...(saga.endedAtMs === null ? [] : [['ended', `${new Date(saga.endedAtMs).toISOString()}`]]),
    ...(saga.parentId === null ? [] : [['child of', saga.parentId]]),
    ['input', truncateToLine(saga.input?.text ?? '-')],
    ...(saga.output === null ? [] : [['output', truncateToLine(saga.output.text ?? '-')]]),
    ['why', saga.why],
  ])
  const lines = saga.timeline.map((row) => [
    `+${printAge(Math.max(0, row.beganAtMs - saga.startedAtMs))}`,
    markOf(row),
    `${'  '.repeat(Math.max(0, row.step.split('/').length - 1))}${describeCall(row, saga.isJob)}`,
  ])
  const waiting = saga.signals
    .filter((s) => !s.received)
    .map((s) =>
      s.refusal ? `set aside: signal "${s.name}": ${s.refusal}` : `not received yet: signal "${s.name}"`,
    )
  return [...head, '', ...(lines.length === 0 ? ['no calls yet'] : alignColumns(lines, [0])), ...waiting]
}

function markOf({ kind, status }: TimelineEntry): string {
  if (status === 'compensated') return '↩'
  if (status === 'refused' || status === 'failed') return '✗'
  return MARKS[kind] ?? (status === 'done' || status === 'confirmed' ? '✓' : '·')
}

function describeCall(call: TimelineEntry, isJob: boolean): string {
  const { kind, step, status, result, attempts, dueAtMs, settledAtMs } = call
  const error = call.error ?? 'no reason is recorded'
  if (kind === 'compensate') return `${isJob ? 'ends' : 'compensates'}: ${error}`
  if (kind === 'confirm') return 'confirms its reservations'
  const name = `${step.slice(step.lastIndexOf('/') + 1)}${kind === 'step' ? '' : ` (${kind})`}`
  const value = result?.text ? ` → ${truncateToLine(result.text)}` : ''
  switch (status) {
    case 'compensated':
    case 'confirmed':
      return `${name}${value}; ${status}`
    case 'refused':
      return `${name} failed without an effect: ${truncateToLine(error)}`
    case 'failed':
      return `${name} failed, and may have had its effect: ${truncateToLine(error)}`
    case 'failing': {
      const call = settledAtMs === null ? `${name}: started` : `${name}${value}`
      const count = attempts === 0 ? '' : `${plural(attempts, 'failed attempt')}, the last: `
      return `${call}; ${count}${truncateToLine(error, 300)}`
    }
  }
  if (kind === 'sleep') return `${name} until ${new Date(dueAtMs ?? 0).toISOString()}`
  return status === 'done' ? `${name}${value}` : `${name}: started`
}
