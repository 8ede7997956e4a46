/** The maximum total size of a subscription's messages that are neither acknowledged nor released. */
const UNSETTLED_BYTES_MAX = 8 * 1024 * 1024

/** A subscription always accepts this many messages, however large they are. */
const PREFETCH_MIN = 4

/** The average message size is checked after this many messages, to see if the prefetch can be raised. */
const SAMPLE_SIZE = 500

/**
 * Adapts a consumer's prefetch to the size of its messages, to stay below `UNSETTLED_BYTES_MAX`. Servers
 * limit only the number of unacknowledged messages, not their size.
 */
export class ByteLimit {
  /** The prefetch to switch to, or undefined while the current prefetch suits the message sizes. */
  nextPrefetch: number | undefined
  readonly #prefetch: number
  readonly #maxPrefetch: number
  #unsettled = 0
  #unsettledBytes = 0
  #sampled = 0
  #sampledBytes = 0

  constructor({ prefetch, maxPrefetch }: { readonly prefetch: number; readonly maxPrefetch: number }) {
    this.#prefetch = prefetch
    this.#maxPrefetch = maxPrefetch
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
      if (fitting > this.#prefetch && fitting >= Math.min(2 * this.#prefetch, this.#maxPrefetch))
        this.nextPrefetch = fitting
      this.#sampled = 0
      this.#sampledBytes = 0
    }
  }

  settle(bytes: number): void {
    this.#unsettled -= 1
    this.#unsettledBytes -= bytes
  }

  /** Aims at half of the byte limit, to leave room for messages above the average size. */
  #prefetchFor(meanBytes: number): number {
    return Math.min(
      this.#maxPrefetch,
      Math.max(PREFETCH_MIN, Math.floor(UNSETTLED_BYTES_MAX / 2 / meanBytes)),
    )
  }
}
