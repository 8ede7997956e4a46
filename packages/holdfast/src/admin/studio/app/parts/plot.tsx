import { useEffect, useRef } from 'preact/hooks'
import uPlot from 'uplot'
import type { History } from '../../../api/model.ts'

const MINUTE_MS = 60_000
const MINUTES = 1_440
const HEIGHT = 130

interface PlotProps {
  readonly title: string
  readonly history: History
  readonly field: 'handled' | 'failed' | 'lagMs'
  readonly tone: string
  readonly format: (value: number) => string
}

/** Plots one value for each minute, for at least an hour. Nobody measures the lag while no worker runs, so its line bridges that time. */
export function Plot({ title, history: { minutes, nowMs }, field, tone, format }: PlotProps) {
  const box = useRef<HTMLDivElement>(null)
  const values = new Map(minutes.map((minute) => [minute.atMs, minute[field]]))
  useEffect(() => {
    const element = box.current as HTMLDivElement
    const lastMs = minutes.at(-1)?.atMs ?? nowMs
    const length = Math.min(MINUTES, Math.max(60, (lastMs - (minutes[0]?.atMs ?? lastMs)) / MINUTE_MS + 1))
    const times = Array.from({ length }, (_, i) => lastMs - (length - 1 - i) * MINUTE_MS)
    // A canvas cannot use CSS variables, so the colours are read from the element.
    const style = getComputedStyle(element)
    const axis = {
      stroke: () => style.outlineColor,
      grid: { stroke: () => style.borderColor, width: 1 },
      ticks: { show: false },
    }
    const plot = new uPlot(
      {
        width: element.clientWidth,
        height: HEIGHT,
        ms: 1,
        cursor: { y: false, drag: { x: false } },
        scales: { y: { range: (_, __, max) => [0, Math.max(4, max)] } },
        series: [
          { label: 'Time' },
          {
            label: title,
            stroke: () => style.color,
            width: 1.5,
            spanGaps: true,
            points: { show: false },
            value: (_, value) => (value === null ? '–' : format(value)),
          },
        ],
        axes: [
          { ...axis, size: 24, space: 70, values: '{HH}:{mm}' },
          { ...axis, size: 56, values: (_, ticks) => ticks.map(format) },
        ],
      },
      [times, times.map((atMs) => (values.has(atMs) ? (values.get(atMs) ?? null) : 0))],
      element,
    )
    const resized = new ResizeObserver(() => plot.setSize({ width: element.clientWidth, height: HEIGHT }))
    resized.observe(element)
    return () => {
      resized.disconnect()
      plot.destroy()
    }
  }, [minutes])
  return (
    <figure class={`plot ${tone}`}>
      <figcaption>
        {title} <span class="muted">up to {format(Math.max(0, ...[...values.values()].map(Number)))}</span>
      </figcaption>
      <div ref={box} />
    </figure>
  )
}
