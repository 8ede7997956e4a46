import { describeTrend } from '../../../admin/model/kinds.ts'
import type { Backlog } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { amount } from '../format.ts'
import { Time } from '../parts/basics.tsx'

function directionOf({ changePerMinute }: Backlog): { arrow: string; tone: string } {
  if (!changePerMinute) return { arrow: changePerMinute === null ? '' : '→', tone: 'plain' }
  return changePerMinute > 0 ? { arrow: '↑', tone: 'warn' } : { arrow: '↓', tone: 'good' }
}

/** The count and its direction, for a cell of the overview. */
export function BacklogTrend({ backlog }: { backlog: Backlog }) {
  const { arrow, tone } = directionOf(backlog)
  return (
    <span class={`trend ${tone}`}>
      <b>
        {arrow} {amount(backlog.count)}
      </b>
      <small>{describeTrend(backlog)}</small>
    </span>
  )
}

export function BacklogNotice({ backlog }: { backlog: Backlog }) {
  return (
    <div class={`notice ${directionOf(backlog).tone}`}>
      <p>
        <b>{headlineOf(backlog)}</b>
        <small>
          {rateOf(backlog)} Counted <Time atMs={backlog.countedAtMs} />.
        </small>
      </p>
    </div>
  )
}

function headlineOf({ count, changePerMinute, clearedInMs }: Backlog): string {
  const subject = `The backlog of ${amount(count)}`
  if (clearedInMs !== null)
    return `${subject} will be cleared in ${printAge(clearedInMs)} at the current rate.`
  if (changePerMinute === null) return `The backlog is ${amount(count)}.`
  return `${subject} ${changePerMinute > 0 ? 'is growing' : 'has not changed'}.`
}

function rateOf({ count, changePerMinute }: Backlog): string {
  if (count.isCapped) return 'It is too large to measure its rate.'
  if (changePerMinute === null) return 'The next measurement will show the trend.'
  if (changePerMinute === 0) return 'It includes work that is due or waiting for a retry.'
  return `It ${changePerMinute > 0 ? 'grows' : 'shrinks'} by ${amount(Math.round(Math.abs(changePerMinute)))} per minute.`
}
