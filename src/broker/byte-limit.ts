/** A subscription accepts no further message if its unsettled ones are larger than this together. */
export const UNSETTLED_BYTES_MAX = 8 * 1024 * 1024

/** This many messages are accepted whatever their size. */
const PREFETCH_MIN = 4

/** The prefetch grows again after this many smaller messages. */
const SAMPLE = 500

/**
 * Turns the limit in bytes into a prefetch, because servers limit only the number of unacknowledged messages. Observes one
 * link. Uses no clock and no I/O.
 */
export class ByteLimit {
  /** The prefetch that the next link needs. Undefined while the prefetch of this link fits. */
  wanted: number | undefined
  readonly #prefetch: number
  readonly #prefetchMax: number
  #unsettled = 0
  #unsettledBytes = 0
  #sampled = 0
  #sampledBytes = 0

  constructor({ prefetch, prefetchMax }: { readonly prefetch: number; readonly prefetchMax: number }) {
    this.#prefetch = prefetch
    this.#prefetchMax = prefetchMax
  }

  get isEmpty(): boolean {
    return this.#unsettled === 0
  }

  add(bytes: number): void {
    this.#unsettled += 1
    this.#unsettledBytes += bytes
    this.#sampled += 1
    this.#sampledBytes += bytes
    if (this.#unsettledBytes > UNSETTLED_BYTES_MAX && this.#unsettled > PREFETCH_MIN) {
      this.wanted = this.#fitting(this.#unsettledBytes / this.#unsettled)
    } else if (this.#sampled === SAMPLE) {
      const fitting = this.#fitting(this.#sampledBytes / SAMPLE)
      if (fitting > this.#prefetch && fitting >= Math.min(2 * this.#prefetch, this.#prefetchMax))
        this.wanted = fitting
      this.#sampled = 0
      this.#sampledBytes = 0
    }
  }

  settle(bytes: number): void {
    this.#unsettled -= 1
    this.#unsettledBytes -= bytes
  }

  /** Aims at half of the limit, so that varying sizes do not change the prefetch again. */
  #fitting(meanBytes: number): number {
    return Math.min(
      this.#prefetchMax,
      Math.max(PREFETCH_MIN, Math.floor(UNSETTLED_BYTES_MAX / 2 / meanBytes)),
    )
  }
}
