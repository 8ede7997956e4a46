import type { QueueEntry } from '../queue.ts'

/** An element of `entries`. Its times and token are relative to the row's `changed_ms` and `token`. */
export interface StoredEntry extends QueueEntry {
  /** The time that the entry had left at `changed_ms`. */
  readonly leftMs: number
  /** The age of the entry at `changed_ms`. */
  readonly ageMs: number
  /** The token of the row minus the token of the entry. */
  readonly behind: number
}
