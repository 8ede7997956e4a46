import type { AttemptView } from '../../../admin/model.ts'
import { printAge } from '../../../core/text/print-age.ts'
import { ageOf, capitalized } from '../format.ts'
import { Time, type Tone } from '../parts/basics.tsx'

const OUTCOMES: Record<AttemptView['outcome'], [string, Tone]> = {
  running: ['running', 'busy'],
  done: ['succeeded', 'good'],
  failed: ['failed', 'bad'],
  interrupted: ['interrupted: its worker has stopped or died', 'warn'],
}

/** Lists attempts, newest first. */
export function Attempts({ attempts }: { attempts: readonly AttemptView[] }) {
  return (
    <ol class="attempts">
      {attempts.toReversed().map(({ number, outcome, beganAtMs, endedAtMs, worker, error }) => (
        <li key={number} class={OUTCOMES[outcome][1]}>
          <p>
            <b>Attempt {number}</b> <span class="outcome">{OUTCOMES[outcome][0]}</span>
          </p>
          <small>
            <Time atMs={beganAtMs} /> ·{' '}
            {printAge(Math.max(0, endedAtMs === null ? ageOf(beganAtMs) : endedAtMs - beganAtMs))} ·{' '}
            <code>{worker}</code>
          </small>
          {error && <p class="notice">{capitalized(error)}</p>}
        </li>
      ))}
    </ol>
  )
}
