/** Shows the progress of a hunt: as a progress bar in a terminal, and otherwise as a log line every few seconds. */
import { oneLine, plural } from 'holdfast/internal'
import type { Suspect } from '../../hunt/plan/suspects.ts'
import { wrapped } from '../../hunt/report/terminal.ts'
import type { SearchProgress } from '../../hunt/search/confirm.ts'

const BAR_WIDTH = 20
const LOG_INTERVAL_S = 5
const MAX_SUSPECTS = 12
const CLEAR_LINE = '\r\u001b[K'
/** A safety factor for the suggested timeout, because the next run may be slower than this one. */
const MARGIN = 1.25

interface Terminal {
  write(control: string): unknown
}

export class Progress {
  readonly #write: (text: string) => void
  readonly #terminal: Terminal | undefined
  #loggedSeconds = 0
  #hasBar = false

  /** Control sequences that redraw the bar go directly to `terminal`, because `write` would escape them. */
  constructor(write: (text: string) => void, terminal: Terminal | undefined) {
    this.#write = write
    this.#terminal = terminal
  }

  readonly say = (text: string): void => {
    this.clear()
    this.#write(`holdfast: ${text}\n`)
  }

  readonly advance = ({ done, left, seconds }: SearchProgress): void => {
    const filled = Math.floor((BAR_WIDTH * done) / (done + left))
    const estimate = done === 0 ? '' : `, about ${Math.ceil((seconds / done) * left)} s`
    const text = `[${'#'.repeat(filled).padEnd(BAR_WIDTH, '.')}] ${left} of ${plural(done + left, 'conflict')} left${estimate}`
    if (this.#terminal !== undefined) {
      this.#terminal.write(CLEAR_LINE)
      this.#write(`holdfast: ${text}`)
      this.#hasBar = true
    } else if (seconds >= this.#loggedSeconds + LOG_INTERVAL_S) {
      this.#loggedSeconds = seconds
      this.say(text)
    }
  }

  clear(): void {
    if (this.#hasBar) this.#terminal?.write(CLEAR_LINE)
    this.#hasBar = false
  }

  showSuspects(suspects: readonly Suspect[], width: number): void {
    if (suspects.length === 0) return
    const lines = suspects
      .slice(0, MAX_SUSPECTS)
      .flatMap(({ routes: [route = '', ...more], text, lines }) => {
        const others = more.length === 0 ? '' : ` (and ${plural(more.length, 'more route')})`
        return [
          ...wrapped(`${oneLine(route)}${others} ${text}`, width, '  '),
          ...lines.map((one) => `    at ${one}`),
        ]
      })
    const rest = suspects.length > MAX_SUSPECTS ? [`  and ${suspects.length - MAX_SUSPECTS} more`] : []
    this.say(
      [`${plural(suspects.length, 'suspect')} in the recording, unconfirmed:`, ...lines, ...rest].join('\n'),
    )
  }
}

/**
 * Estimates the timeout needed to search `total` conflicts, rounded up to a multiple of 10 seconds.
 * @param toFinish the estimated seconds for the remaining conflicts. The average so far is often too low for them,
 * because slow routes are searched last.
 */
export function secondsNeeded({ done, seconds }: SearchProgress, total: number, toFinish = 0): number {
  const needed = Math.max((seconds * total) / Math.max(1, done), seconds + toFinish)
  return Math.ceil((MARGIN * needed) / 10) * 10
}
