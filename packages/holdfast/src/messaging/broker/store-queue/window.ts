/** The state of a delivered message. It is `open` until the subscriber acknowledges or releases it. */
export interface WindowEntry {
  readonly offset: bigint
  readonly bytes: number
  state: 'open' | 'acknowledged' | 'released'
}

/**
 * A sliding window over the messages that one subscription has delivered, ordered by offset.
 *
 * Messages can be acknowledged in any order, but the store keeps only a cursor: the offset of the oldest
 * unacknowledged message. After a crash, all messages from the cursor onward are redelivered. A released
 * message stays in the window, so the cursor cannot move past it.
 */
export class Window {
  #entries: WindowEntry[] = []
  #head = 0
  #next: bigint
  #open = 0
  #openBytes = 0

  constructor(cursor: bigint) {
    this.#next = cursor
  }

  get cursor(): bigint {
    return this.#entries[this.#head]?.offset ?? this.#next
  }

  /** The offset to read next. All messages below it were delivered. */
  get next(): bigint {
    return this.#next
  }

  /** The number of messages that are delivered but not settled. */
  get open(): number {
    return this.#open
  }

  /** The total size of the unsettled messages. */
  get openBytes(): number {
    return this.#openBytes
  }

  /** The number of messages from the cursor to `next`. */
  get size(): number {
    return this.#entries.length - this.#head
  }

  add(offset: bigint, bytes = 0): WindowEntry {
    const entry: WindowEntry = { offset, bytes, state: 'open' }
    this.#entries.push(entry)
    this.#next = offset + 1n
    this.#open++
    this.#openBytes += bytes
    return entry
  }

  /** Skips the offsets of messages that retention has deleted. */
  skipTo(offset: bigint): void {
    if (offset > this.#next) this.#next = offset
  }

  /** Settles an entry and advances the cursor if possible. Ignores an entry that is already settled. */
  settle(entry: WindowEntry, state: 'acknowledged' | 'released'): void {
    if (entry.state !== 'open') return
    entry.state = state
    this.#open--
    this.#openBytes -= entry.bytes
    while (this.#entries[this.#head]?.state === 'acknowledged') this.#head++
    // Removing the acknowledged entries copies the array, so wait until they fill at least half of the array.
    if (this.#head >= 64 && this.#head * 2 >= this.#entries.length) {
      this.#entries = this.#entries.slice(this.#head)
      this.#head = 0
    }
  }
}
