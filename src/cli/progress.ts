import { printAge } from '../core/text/print-age.ts'
import type { Io } from './io.ts'
import { terminalText } from './terminal-text.ts'

const PROGRESS_INTERVAL_MS = 5_000

/** Prints each step when it begins, and a progress line every five seconds while it runs. */
export class Progress {
  readonly #io: Io
  #step: string | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(io: Io) {
    this.#io = io
  }

  begin(step: string, detail?: () => string): void {
    const print = (line: string) => this.#io.err(terminalText([line], this.#io))
    if (step !== this.#step) print(step)
    this.end()
    const startMs = performance.now()
    this.#step = step
    this.#timer = setInterval(
      () => print(`  running for ${printAge(performance.now() - startMs)}${detail ? `, ${detail()}` : ''}`),
      PROGRESS_INTERVAL_MS,
    )
  }

  end(): void {
    clearInterval(this.#timer)
  }
}
