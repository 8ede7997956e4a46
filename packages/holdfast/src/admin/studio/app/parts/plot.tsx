import { useState } from 'preact/hooks'
import type { History } from '../../../api/model.ts'

const MINUTE_MS = 60_000
const MINUTES = 1_440

interface PlotProps {
  readonly title: string
  readonly history: History
  readonly field: 'handled' | 'failed' | 'lagMs'
  readonly tone: string
  readonly format: (value: number) => string
}

const clockTime = (atMs: number) => new Date(atMs).toTimeString().slice(0, 5)

/** Plots one value for each minute, for at least an hour. Nobody measures the lag while no worker runs, so its line bridges that time. */
export function Plot({ title, history: { minutes, nowMs }, field, tone, format }: PlotProps) {
  const [pointed, setPointed] = useState<number | null>(null)
  const recorded = new Map(minutes.map((minute) => [minute.atMs, minute[field]]))
  const lastMs = minutes.at(-1)?.atMs ?? nowMs
  const last = Math.min(MINUTES - 1, Math.max(60, (lastMs - (minutes[0]?.atMs ?? lastMs)) / MINUTE_MS))
  const timeAt = (i: number) => lastMs - Math.round(last - i) * MINUTE_MS
  const values = Array.from({ length: last + 1 }, (_, i) =>
    recorded.has(timeAt(i)) ? (recorded.get(timeAt(i)) ?? null) : 0,
  )
  const max = Math.max(...values.map(Number))
  const points = values.flatMap((value, i) => (value === null ? [] : [[i, 100 - (98 * value) / (max || 1)]]))
  const value = pointed === null ? null : (values[pointed] ?? null)
  const peak = max === 0 ? 'none' : `up to ${format(max)}`
  function point(event: PointerEvent): void {
    const { left, width } = (event.currentTarget as Element).getBoundingClientRect()
    setPointed(Math.round(((event.clientX - left) / width) * last))
  }
  return (
    <figure class={`plot ${tone}`}>
      <figcaption>
        {title}{' '}
        <span class="muted">
          {pointed === null
            ? peak
            : `${value === null ? 'unknown' : format(value)} at ${clockTime(timeAt(pointed))}`}
        </span>
      </figcaption>
      <svg
        viewBox={`0 0 ${last} 100`}
        preserveAspectRatio="none"
        onPointerMove={point}
        onPointerLeave={() => setPointed(null)}
      >
        <title>{`${title} per minute`}</title>
        <path
          class="grid"
          d={`M0 2h${last}M0 51h${last}M0 100h${last}${pointed === null ? '' : `M${pointed} 0v100`}`}
        />
        <path class="area" d={`M${points[0]?.[0] ?? 0} 100 ${points.join(' ')}V100`} />
        <polyline points={points.join(' ')} />
      </svg>
      <p class="muted">
        {[0, last / 2, last].map((i) => (
          <span key={i}>{clockTime(timeAt(i))}</span>
        ))}
      </p>
    </figure>
  )
}
