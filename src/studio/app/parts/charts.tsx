import type { Count, KindView } from '../../../admin/model.ts'
import { amount } from '../format.ts'

/** Draws a horizontal bar. `from` and `to` are fractions of the full width, between 0 and 1. */
export function Bar({ from = 0, to, title }: { from?: number; to: number; title: string }) {
  return (
    <svg class="bar">
      <title>{title}</title>
      <rect width="100%" height="100%" rx="2" />
      <rect x={`${from * 96}%`} width={`${4 + Math.max(0, to - from) * 96}%`} height="100%" rx="2" />
    </svg>
  )
}

/** Draws one column for each minute, with the failed attempts on top. */
export function Sparkline({ handled, retried, failed: failedForGood }: KindView['recent']) {
  const failed = failedForGood.map((value, i) => value + (retried[i] ?? 0))
  const total = (values: readonly number[]) => amount(values.reduce((sum, value) => sum + value, 0))
  const max = Math.max(...handled.map((value, i) => value + (failed[i] ?? 0)))
  if (max === 0) return <>nothing yet</>
  const heightOf = (value = 0) => (value === 0 ? 0 : Math.max(1, (value / max) * 22))
  const columns = (from: (i: number) => number, values: readonly number[]) =>
    values.map((value, i) => `M${i * 3 + 1} ${24 - from(i)}v${-heightOf(value)}`).join('')
  return (
    <svg class="sparkline" viewBox={`0 0 ${handled.length * 3} 25`} role="img">
      <title>{`${total(handled)} handled, ${total(retried)} retried, ${total(failedForGood)} failed`}</title>
      <path class="base" d={`M0 24.5h${handled.length * 3}`} />
      <path class="busy" d={columns(() => 0, handled)} />
      <path class="bad" d={columns((i) => heightOf(handled[i]), failed)} />
    </svg>
  )
}

export function ShareBar({ count, among }: { count: Count; among: readonly { count: Count }[] }) {
  const max = Math.max(1, ...among.map((group) => group.count.value))
  return (
    <span class="share">
      {amount(count)} <Bar to={count.value / max} title="Compared with the largest group" />
    </span>
  )
}
