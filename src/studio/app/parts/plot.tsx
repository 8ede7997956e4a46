import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import UPlot from 'uplot'
import type { History } from '../../../admin/model.ts'

type Minute = History['minutes'][number]

const HEIGHT = 132
/** A short history is not stretched to the whole width, because that would make a minute look like a long time. */
const SPAN_MIN_S = 15 * 60
const FONT = '11px Inter, system-ui, sans-serif'

/** The steps of the vertical scale, and its labels. */
export interface Scale {
  readonly steps: number[]
  label(value: number): string
}

export const COUNT_SCALE: Scale = {
  steps: Array.from({ length: 9 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat(),
  label: (value) => value.toLocaleString('en', { notation: 'compact', maximumSignificantDigits: 3 }),
}

const UNITS = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000, s: 1_000, ms: 1 })

export const DURATION_SCALE: Scale = {
  steps: [
    ...[1, 2, 5, 10, 20, 50, 100, 200, 500],
    ...[1, 2, 5, 10, 30, 60, 120, 300, 600, 1_800].map((seconds) => seconds * 1_000),
    ...[1, 2, 6, 12, 24, 48, 240, 2_400].map((hours) => hours * 3_600_000),
  ],
  label(ms) {
    const unit = UNITS.find(([, size]) => ms > 0 && ms % size === 0)
    return unit === undefined ? String(ms) : `${ms / unit[1]} ${unit[0]}`
  },
}

interface PlotProps {
  readonly title: string
  readonly history: History
  /** Null leaves a gap, because no worker has measured that minute. */
  readonly read: (minute: Minute) => number | null
  readonly tone: string
  readonly scale: Scale
  readonly format: (value: number) => string
}

const clockTime = (atMs: number) => new Date(atMs).toTimeString().slice(0, 5)

/** Plots one value for each minute. The caption shows the value under the pointer. */
export function Plot({ title, history: { minutes }, read, tone, scale, format }: PlotProps) {
  const [pointed, setPointed] = useState<number | null>(null)
  const holder = useRef<HTMLDivElement>(null)
  const chart = useRef<UPlot | null>(null)
  const values = minutes.map(read)

  useLayoutEffect(() => {
    const element = holder.current as HTMLDivElement
    const plot = new UPlot(optionsOf(element, scale, setPointed), [[], []], element)
    chart.current = plot
    const resizing = new ResizeObserver(() => plot.setSize({ width: element.clientWidth, height: HEIGHT }))
    resizing.observe(element)
    // A canvas does not follow the theme by itself.
    const repaint = () => plot.redraw()
    const theme = new MutationObserver(repaint)
    theme.observe(document.documentElement, { attributeFilter: ['style'] })
    const system = matchMedia('(prefers-color-scheme: dark)')
    system.addEventListener('change', repaint)
    return () => {
      system.removeEventListener('change', repaint)
      theme.disconnect()
      resizing.disconnect()
      plot.destroy()
    }
  }, [scale])
  useLayoutEffect(() => chart.current?.setData([minutes.map(({ atMs }) => atMs / 1_000), values]), [minutes])

  const max = Math.max(0, ...values.map(Number))
  const [minute, value = null] = pointed === null ? [] : [minutes[pointed], values[pointed]]
  const nothing = values.every((one) => one === null) ? 'not measured' : 'none'
  const peak = max === 0 ? nothing : `up to ${format(max)}`
  return (
    <figure class={`plot ${tone}`}>
      <figcaption>
        {title}{' '}
        <span class="muted">
          {minute === undefined
            ? peak
            : `${value === null ? 'unknown' : format(value)} at ${clockTime(minute.atMs)}`}
        </span>
      </figcaption>
      <div ref={holder} role="img" aria-label={`${title} per minute: ${peak}`} />
    </figure>
  )
}

function optionsOf(
  element: HTMLElement,
  scale: Scale,
  onPoint: (index: number | null) => void,
): UPlot.Options {
  const tone = () => getComputedStyle(element).color
  const axis: UPlot.Axis = {
    font: FONT,
    stroke: () => getComputedStyle(element.parentElement?.querySelector('.muted') as Element).color,
    grid: { stroke: () => getComputedStyle(element).borderTopColor, width: 1 },
    ticks: { show: false },
  }
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? null)] },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - SPAN_MIN_S), last] },
      y: { range: (_, __, max) => [0, Math.max(1, max * 1.05)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 64,
        values: (_, ticks) => ticks.map((seconds) => clockTime(seconds * 1_000)),
      },
      { ...axis, size: 52, space: 20, incrs: scale.steps, values: (_, ticks) => ticks.map(scale.label) },
    ],
    series: [
      {},
      {
        stroke: tone,
        width: 1.5,
        fill: () => `color-mix(in srgb, ${tone()} 12%, transparent)`,
        points: { size: 4, fill: tone },
      },
    ],
  }
}
