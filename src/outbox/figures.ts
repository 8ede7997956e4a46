import type { Clock } from '../core/clock.ts'

/** The state of a relay, and its totals since it was created. */
export interface RelayFigures {
  readonly owner: string
  /** The number of partitions that this relay currently holds. */
  readonly partitions: number
  /** The number of messages that the broker has stored. */
  readonly relayed: number
  readonly relayedPerSecond: number
  /** The number of failed attempts that led to a retry. */
  readonly retries: number
  readonly deadLetters: number
  /** The number of messages that are being published, or are published but not yet deleted. */
  readonly inFlight: number
  /** The number of reads of the outbox, including `emptyReads`. */
  readonly reads: number
  readonly emptyReads: number
}

/** The rates of one outbox object, shared by all of its relays. */
export interface RelayRates {
  readonly relayed: Rate
  readonly retries: Rate
}

/** The totals of one relay. */
export class RelayCounts {
  relayed = 0
  retries = 0
  deadLetters = 0
  reads = 0
  emptyReads = 0
  readonly #rates: RelayRates

  constructor(rates: RelayRates) {
    this.#rates = rates
  }

  get relayedPerSecond(): number {
    return this.#rates.relayed.perSecond()
  }

  addRelayed(count: number): void {
    this.relayed += count
    this.#rates.relayed.add(count)
  }

  addRetry(): void {
    this.retries++
    this.#rates.retries.add(1)
  }
}

const WINDOW_SECONDS = 10

/** Counts events and returns their recent rate. */
export class Rate {
  /** The number of events since this object was created. */
  total = 0
  readonly #clock: Clock
  readonly #startedMs: number
  readonly #counts = new Array<number>(WINDOW_SECONDS + 1).fill(0)
  #second: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#startedMs = clock.monotonic()
    this.#second = Math.floor(this.#startedMs / 1000)
  }

  add(count: number): void {
    this.total += count
    this.#advance()
    this.#counts[this.#second % this.#counts.length] =
      (this.#counts[this.#second % this.#counts.length] as number) + count
  }

  /**
   * Returns the average number of events per second over the last ten whole seconds. During the first ten
   * seconds, it uses the time since this object was created.
   */
  perSecond(): number {
    this.#advance()
    const current = this.#counts[this.#second % this.#counts.length] as number
    const past = this.#counts.reduce((sum, count) => sum + count, 0) - current
    const seconds = Math.min(WINDOW_SECONDS, this.#second - Math.floor(this.#startedMs / 1000))
    return seconds === 0 ? current : past / seconds
  }

  #advance(): void {
    const second = Math.floor(this.#clock.monotonic() / 1000)
    const steps = Math.min(second - this.#second, this.#counts.length)
    for (let i = 0; i < steps; i++) this.#counts[(second - i) % this.#counts.length] = 0
    this.#second = second
  }
}
