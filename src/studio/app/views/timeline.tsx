import type { TimelineEntry, WorkDetailsView } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { capitalized, formatCounted } from '../format.ts'
import { Payload, Time, type Tone } from '../parts/basics.tsx'
import { Bar } from '../parts/charts.tsx'
import { Empty } from '../parts/states.tsx'
import { href } from '../route.ts'
import { Attempts } from './attempts.tsx'

const STATUS: Record<TimelineEntry['status'], [string, Tone]> = {
  begun: ['in progress', 'busy'],
  failing: ['failing', 'bad'],
  done: ['done', 'good'],
  refused: ['refused, without effect', 'warn'],
  failed: ['failed, effect unknown', 'bad'],
  skipped: ['skipped by an operator', 'warn'],
  'not-run': ['did not run', 'warn'],
  decided: ['', 'plain'],
}

export function WorkTimeline({
  item,
  entries,
}: {
  item: WorkDetailsView
  entries: readonly TimelineEntry[]
}) {
  if (entries.length === 0) return <Empty title="No calls recorded" />
  return (
    <ol class="timeline">
      {entries.map((entry) => (
        <Call key={`${entry.kind} ${entry.step}`} entry={entry} item={item} />
      ))}
    </ol>
  )
}

function titleOf({ step, kind, status }: TimelineEntry, { type }: WorkDetailsView): string {
  if (status === 'decided') return `Began to ${kind}`
  return type === 'saga' && (kind === 'compensate' || kind === 'confirm')
    ? `${capitalized(kind)} ${step}`
    : step
}

function Call({ entry, item }: { entry: TimelineEntry; item: WorkDetailsView }) {
  const { kind, attempts, failedAttempts, error, beganAtMs, dueAtMs, childId, result } = entry
  const [status, tone] = STATUS[entry.status]
  const lastMs = item.endedAtMs ?? item.nowMs
  const endMs = entry.settledAtMs ?? lastMs
  const fraction = (atMs: number) => (atMs - item.startedAtMs) / Math.max(1, lastMs - item.startedAtMs)
  return (
    <li class={tone}>
      <div>
        <b>{titleOf(entry, item)}</b>
        <span class="muted">
          {kind === 'pivot' && 'pivot (the point of no return) · '}
          {status}
          {attempts > 0 && ` · ${formatCounted(attempts, 'failed attempt')}`}
          {dueAtMs !== null && dueAtMs > lastMs && (
            <>
              {' '}
              · due <Time atMs={dueAtMs} />
            </>
          )}
        </span>
        {childId && <a href={href('work', { id: childId })}>Open the child</a>}
        {result && (
          <details>
            <summary>Result</summary>
            <Payload content={result} />
          </details>
        )}
        {failedAttempts.length > 0 && (
          <details>
            <summary>Attempts</summary>
            <Attempts attempts={failedAttempts} />
          </details>
        )}
        {error && <p class="notice">{capitalized(error)}</p>}
      </div>
      <Bar
        from={fraction(beganAtMs)}
        to={fraction(endMs)}
        title={`Began ${printAge(Math.max(0, beganAtMs - item.startedAtMs))} after the start`}
      />
      <span class="muted" title="Duration of the call">
        {endMs > beganAtMs && printAge(endMs - beganAtMs)}
      </span>
    </li>
  )
}
