import type { SagaDetailsView, TimelineEntry } from '../../../api/model.ts'
import { capitalized, duration, formatCounted } from '../format.ts'
import { Payload, Time, type Tone } from '../parts/basics.tsx'
import { Bar } from '../parts/charts.tsx'
import { Empty } from '../parts/states.tsx'
import { href } from '../route.ts'

const STATUS: Record<TimelineEntry['status'], [string, Tone]> = {
  begun: ['in progress', 'busy'],
  failing: ['failing', 'bad'],
  done: ['done', 'good'],
  refused: ['refused, without effect', 'warn'],
  failed: ['failed, effect unknown', 'bad'],
  compensated: ['compensated', 'plain'],
  confirmed: ['confirmed', 'good'],
}

export function SagaTimeline({ saga }: { saga: SagaDetailsView }) {
  if (saga.timeline.length === 0) return <Empty title="No calls are recorded" />
  return (
    <ol class="timeline">
      {saga.timeline.map((entry) => (
        <Call key={`${entry.kind} ${entry.step}`} entry={entry} saga={saga} />
      ))}
    </ol>
  )
}

function Call({ entry, saga }: { entry: TimelineEntry; saga: SagaDetailsView }) {
  const { step, kind, attempts, error, beganAtMs, dueAtMs, childId, result } = entry
  const [status, tone] = STATUS[entry.status]
  const lastMs = saga.endedAtMs ?? saga.nowMs
  const endMs = entry.settledAtMs ?? lastMs
  const fraction = (atMs: number) => (atMs - saga.startedAtMs) / Math.max(1, lastMs - saga.startedAtMs)
  return (
    <li class={tone}>
      <div>
        <b>{step || (saga.isJob ? 'End' : capitalized(kind))}</b>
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
        {childId && <a href={href('sagas', { id: childId })}>Open the child</a>}
        {result && (
          <details>
            <summary>Result</summary>
            <Payload content={result} />
          </details>
        )}
        {error && <p class="notice">{capitalized(error)}</p>}
      </div>
      <Bar
        from={fraction(beganAtMs)}
        to={fraction(endMs)}
        title={`Began ${duration(beganAtMs - saga.startedAtMs)} after the start`}
      />
      <span class="muted" title="Duration of the call">
        {duration(endMs - beganAtMs)}
      </span>
    </li>
  )
}
