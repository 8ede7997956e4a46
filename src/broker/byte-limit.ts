/**
 * The limit on the total size of a subscription's unsettled messages, which are delivered but not yet
 * acknowledged or released. Above this limit, the subscription stops accepting messages.
 */
const UNSETTLED_BYTES_MAX = 8 * 1024 * 1024

/** A subscription always accepts this many messages, however large they are. */
const PREFETCH_MIN = 4

/**
 * The number of messages over which the average size is measured. If the messages have become small enough,
 * the prefetch is raised again.
 */
const SAMPLE_SIZE = 500

/**
 * Computes a prefetch that keeps the unsettled messages below `UNSETTLED_BYTES_MAX`. This is needed because
 * servers limit only the number of unacknowledged messages, not their size. Each server consumer has its own
 * instance.
 */
export class ByteLimit {
  /** The prefetch to switch to, or undefined while the current prefetch suits the message sizes. */
  nextPrefetch: number | undefined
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
      this.nextPrefetch = this.#prefetchFor(this.#unsettledBytes / this.#unsettled)
    } else if (this.#sampled === SAMPLE_SIZE) {
      const fitting = this.#prefetchFor(this.#sampledBytes / SAMPLE_SIZE)
      if (fitting > this.#prefetch && fitting >= Math.min(2 * this.#prefetch, this.#prefetchMax))
        this.nextPrefetch = fitting
      this.#sampled = 0
      this.#sampledBytes = 0
    }
  }

  settle(bytes: number): void {
    this.#unsettled -= 1
    this.#unsettledBytes -= bytes
  }

  /**
   * Returns the number of average-sized messages that fill half of the byte limit. The other half is a
   * reserve for larger messages.
   */
  #prefetchFor(meanBytes: number): number {
    return Math.min(
      this.#prefetchMax,
      Math.max(PREFETCH_MIN, Math.floor(UNSETTLED_BYTES_MAX / 2 / meanBytes)),
    )
  }
}
