import type { Ddl } from '../../../store/migrations/ddl.ts'
import type { QueueEntry } from '../queue.ts'

/**
 * One row per lock name. `entries` is the queue: an array of `StoredEntry` in the order of arrival. `token`
 * is at least the highest token that was granted. It must not decrease, so the row is never deleted.
 * `changed_ms` is on the store's clock.
 *
 * No entry outlasts `listed_hour`, which counts hours since 1970. Its index finds the held locks among all names that were
 * ever used. It changes once an hour, so most grants and releases write no index entry.
 */
export const lockTables: Ddl = ({ table, index }, { dialect, bigint, updated }) => [
  `create table ${table('lock')} (
  name text primary key,
  token ${bigint} not null,
  entries ${JSON_TYPE[dialect]} not null,
  changed_ms ${bigint} not null,
  listed_hour ${bigint} not null default 0
)${updated}`,
  `create index ${index('lock_held')} on ${table('lock')} (listed_hour)`,
]

/** An element of `entries`. Its times and token are relative to the row's `changed_ms` and `token`. */
export interface StoredEntry extends QueueEntry {
  /** The time that the entry had left at `changed_ms`. */
  readonly leftMs: number
  /** The age of the entry at `changed_ms`. */
  readonly ageMs: number
  /** The token of the row minus the token of the entry. */
  readonly behind: number
}

const JSON_TYPE = { postgres: 'jsonb', sqlite: 'text' }
