/**
 * The tables of the outbox.
 *
 * If you add a column to messages, also add it to `outbox_later`, `outbox_parked`, `queue_message`,
 * `inbox_parked`, `dead_letter` and the function `queue_step`. See docs/contributing/migrations.md.
 */

import type { Ddl } from '../../store/migrations/ddl.ts'
import { MESSAGE, NOW } from '../message-columns.ts'

/**
 * The number of partitions in every outbox, which is also the maximum number of active relays. It is not an
 * option, so that processes cannot disagree about it. Never change it, because each stored message has a
 * partition number.
 */
export const OUTBOX_PARTITIONS = 16

/** A table function that returns the number of each partition. */
export const ALL_PARTITIONS = {
  postgres: `generate_series(0, ${OUTBOX_PARTITIONS - 1})`,
  sqlite: `json_each('[${Array.from({ length: OUTBOX_PARTITIONS }, (_, i) => i)}]')`,
}

/**
 * - `outbox` holds the messages that are ready. The relay deletes a row when the broker has stored the
 *   message. `has_random_id` is 1 if the message cannot have a duplicate (queue/claim.ts).
 * - `outbox_later` holds delayed messages.
 * - `outbox_parked` and `outbox_key_queue` hold messages that wait for a retry (parking.ts).
 *
 * `outbox` has only one index, because each additional index would slow down every publish. On PostgreSQL,
 * the key includes the partition, so that concurrent inserts go to different index pages. SQLite has only one
 * writer, so the name and the row id are enough. AUTOINCREMENT keeps SQLite from reusing the sequence number
 * of a deleted row, because a parked message may still have that number. On PostgreSQL, the numbers come from
 * numbers.ts.
 */
export const outboxTables: Ddl = ({ table, index }, { dialect, bigint }) => [
  OUTBOX[dialect](table('outbox')),
  ...(dialect === 'sqlite' ? [`create index ${index('outbox_name')} on ${table('outbox')} (name)`] : []),
  `create table ${table('outbox_later')} (
  id ${SERIAL_KEY[dialect]},
  name text not null,
  partition_no integer not null,
  due_at_ms ${bigint} not null,
  published_at_ms ${bigint} not null default ${NOW[dialect]},
${MESSAGE}
)${QUEUE_SETTINGS[dialect]}`,
  `create index ${index('outbox_later_due')} on ${table('outbox_later')} (partition_no, name, due_at_ms, id)`,
  `create index ${index('outbox_later_message')} on ${table('outbox_later')} (message_id)`,
  `create table ${table('outbox_parked')} (
  name text not null,
  partition_no integer not null,
  sequence ${bigint} not null,
  key_queue text not null,
  attempts integer not null,
  published_at_ms ${bigint} not null,
${MESSAGE},
  error text,
  primary key (partition_no, sequence)
)${QUEUE_SETTINGS[dialect]}`,
  `create index ${index('outbox_parked_key_queue')}
  on ${table('outbox_parked')} (key_queue, name, sequence)`,
  `create table ${table('outbox_key_queue')} (
  key_queue text not null,
  name text not null,
  partition_no integer not null,
  due_at_ms ${bigint} not null,
  primary key (key_queue, name)
)${QUEUE_SETTINGS[dialect]}`,
  `create index ${index('outbox_key_queue_due')}
  on ${table('outbox_key_queue')} (partition_no, name, due_at_ms)`,
]

const SERIAL_KEY = {
  postgres: 'bigint primary key',
  sqlite: 'integer primary key autoincrement',
}

/**
 * Makes autovacuum run after a fixed number of dead rows, instead of a percentage of the table. These tables
 * stay small, but every message leaves a dead row behind.
 */
export const QUEUE_SETTINGS = {
  postgres: ` with (${[
    'autovacuum_vacuum_scale_factor = 0',
    'autovacuum_vacuum_threshold = 2000',
    'autovacuum_vacuum_cost_delay = 0',
    'autovacuum_analyze_scale_factor = 0',
    'autovacuum_analyze_threshold = 20000',
  ].join(', ')})`,
  sqlite: '',
}

/**
 * The dialects differ in the primary key; see `outboxTables`. `ready_at_ms` is set after a delay or an
 * operator's retry, because the time until then does not count as lag.
 */
const OUTBOX = {
  postgres: (table: string) => `create table ${table} (
  name text not null,
  partition_no integer not null,
  has_random_id smallint not null default 0,
  sequence bigint not null,
  published_at_ms bigint not null default ${NOW.postgres},
  ready_at_ms bigint,
${MESSAGE},
  primary key (name, partition_no, sequence)
)${QUEUE_SETTINGS.postgres}`,
  sqlite: (table: string) => `create table ${table} (
  sequence integer primary key autoincrement,
  name text not null,
  partition_no integer not null,
  has_random_id integer not null default 0,
  published_at_ms integer not null default ${NOW.sqlite},
  ready_at_ms integer,
${MESSAGE}
)`,
}
