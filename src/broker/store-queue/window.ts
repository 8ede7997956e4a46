/** A message that was read and that the group has not finished with. */
export interface WindowEntry {
  readonly offset: bigint
  readonly bytes: number
  state: 'open' | 'acknowledged' | 'released'
}

/**
 * The messages that one subscription has read beyond its cursor, in order of the log. Uses no clock and no I/O.
 *
 * The cursor is the end of the contiguous acknowledged prefix. Every message below it was acknowledged, and after a crash
 * all messages from the cursor on are delivered again. A released message stays in the window and holds the cursor.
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

  /** The offset to read next; everything below was delivered. */
  get next(): bigint {
    return this.#next
  }

  /** Messages that were delivered and not settled. */
  get open(): number {
    return this.#open
  }

  /** Size of their payloads. */
  get openBytes(): number {
    return this.#openBytes
  }

  /** Messages from the cursor to `next`. */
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

  /** Skips offsets whose messages retention has deleted. */
  skipTo(offset: bigint): void {
    if (offset > this.#next) this.#next = offset
  }

  /** Has no effect on an entry that is settled. */
  settle(entry: WindowEntry, state: 'acknowledged' | 'released'): void {
    if (entry.state !== 'open') return
    entry.state = state
    this.#open--
    this.#openBytes -= entry.bytes
    while (this.#entries[this.#head]?.state === 'acknowledged') this.#head++
    // Removing the acknowledged entries copies the array, so wait until they are at least half of it.
    if (this.#head >= 64 && this.#head * 2 >= this.#entries.length) {
      this.#entries = this.#entries.slice(this.#head)
      this.#head = 0
    }
  }
}
