import type { Ddl } from '../../../store/migrations/ddl.ts'
import type { QueueEntry } from '../queue.ts'

/**
 * One row per lock name. `entries` is the queue: an array of `StoredEntry` in the order of arrival. `token`
 * is at least the highest token that was granted. It must not decrease, so the row is never deleted.
 * `changed_ms` is on the store's clock.
 *
 * `listed_hour` is an hour, counted from 1970, by which all entries will have expired. The index on it lets
 * `list` find the held locks without scanning every name that was ever used. The value changes only about
 * once an hour, so most grants and releases do not have to update that index.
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
