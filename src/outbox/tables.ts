import { auditTables } from '../store/audit-tables.ts'
import { createTables } from '../store/create-tables.ts'
import type { TableSet } from '../store/migrations.ts'

/**
 * The number of partitions of every outbox, and so the number of relays that can share its work. It is a constant, so that
 * processes cannot disagree about it. Never change it: messages are stored by partition.
 */
export const OUTBOX_PARTITIONS = 16

const PREFIX = 'outbox/'

/** The scope of the leases on an outbox's partitions, and the source of its dead letters. */
export function sourceOf(name: string): string {
  return PREFIX + name
}

/** Returns the outbox of a dead letter, or undefined if the letter is from an inbox. */
export function outboxOf(source: string): string | undefined {
  return source.startsWith(PREFIX) ? source.slice(PREFIX.length) : undefined
}

/**
 * `outbox` has the messages that are ready; the relay deletes a row when the broker has stored the message.
 * `outbox_later` has delayed messages. `outbox_parked` and `outbox_lane` have messages that wait for a retry: see parking.ts.
 *
 * `outbox` has one index, because every publishing transaction pays for further ones. Its primary key
 * serves the insert (one leaf per partition, so that publishers do not wait for the same page), the ordered read, and the
 * delete. On SQLite, with one writer and usually one relay, the row id serves all three. AUTOINCREMENT never reuses a
 * number, because parked messages keep theirs.
 */
export const outboxTables: TableSet = {
  capability: 'outbox',
  migrations: [
    {
      revision: 1,
      readableFrom: 1,
      statements: createTables(({ table, index }, { dialect, bigint }) => [
        OUTBOX[dialect](table('outbox')),
        `create table ${table('outbox_later')} (
  id ${COUNTED[dialect]},
  name text not null,
  partition_no integer not null,
  due_at_ms ${bigint} not null,
  published_at_ms ${bigint} not null default ${NOW[dialect]},
${MESSAGE}
)${QUEUE_SETTINGS[dialect]}`,
        `create index ${index('outbox_later_due')} on ${table('outbox_later')} (partition_no, name, due_at_ms, id)`,
        `create table ${table('outbox_parked')} (
  name text not null,
  partition_no integer not null,
  sequence ${bigint} not null,
  lane text not null,
  attempts integer not null,
  published_at_ms ${bigint} not null,
${MESSAGE},
  error text,
  primary key (partition_no, sequence)
)${QUEUE_SETTINGS[dialect]}`,
        `create index ${index('outbox_parked_lane')} on ${table('outbox_parked')} (lane, name, sequence)`,
        `create table ${table('outbox_lane')} (
  lane text not null,
  name text not null,
  partition_no integer not null,
  due_at_ms ${bigint} not null,
  primary key (lane, name)
)${QUEUE_SETTINGS[dialect]}`,
        `create index ${index('outbox_lane_due')} on ${table('outbox_lane')} (partition_no, name, due_at_ms)`,
      ]),
    },
  ],
}

/**
 * The dead letters of outboxes and inboxes, distinguished by `source`. A separate set of tables, because a database that
 * only consumes has no outbox. Operators group them by `cause`. Indexes hold only the start of long texts, because
 * PostgreSQL limits the size of an entry.
 */
export const deadLetterTables: TableSet = {
  capability: 'dead-letter',
  needs: [auditTables],
  migrations: [
    {
      revision: 1,
      readableFrom: 1,
      statements: createTables(({ table, index }, { dialect, bigint }) => [
        `create table ${table('dead_letter')} (
  id text primary key,
  source text not null,
  partition_no integer,
  attempts integer not null,
  retry_requested integer not null default 0,
  failed_at_ms ${bigint} not null default ${NOW[dialect]},
  published_at_ms ${bigint},
${MESSAGE},
  reason text not null,
  error_code text,
  stack text,
  reason_pattern text,
  cause text generated always as (substr(coalesce(reason_pattern, reason), 1, 200)) stored
)`,
        `create index ${index('dead_letter_source')} on ${table('dead_letter')} (source, failed_at_ms, id)`,
        `create index ${index('dead_letter_topic')} on ${table('dead_letter')} (topic, failed_at_ms, id)`,
        `create index ${index('dead_letter_cause')} on ${table('dead_letter')} (topic, cause, failed_at_ms, id)`,
        `create index ${index('dead_letter_key')} on ${table('dead_letter')} (substr(message_key, 1, 200), failed_at_ms, id)`,
        `create index ${index('dead_letter_retry')} on ${table('dead_letter')} (source, topic, failed_at_ms) where retry_requested = 1`,
      ]),
    },
  ],
}

const NOW = {
  postgres: '(extract(epoch from clock_timestamp()) * 1000)::bigint',
  sqlite: "(cast((julianday('now') - 2440587.5) * 86400000.0 as integer))",
}

/** A key with ascending numbers. */
const COUNTED = {
  postgres: 'bigint generated always as identity primary key',
  sqlite: 'integer primary key autoincrement',
}

/** The columns of a message, except the time at which it was published. */
const MESSAGE = `  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text`

/**
 * Every row is inserted once and deleted once, so the table is small and has many dead rows. Autovacuum therefore runs
 * after a fixed number of dead rows, and not after a share of the varying size.
 */
const QUEUE_SETTINGS = {
  postgres: ` with (${[
    'autovacuum_vacuum_scale_factor = 0',
    'autovacuum_vacuum_threshold = 2000',
    'autovacuum_vacuum_cost_delay = 0',
    'autovacuum_analyze_scale_factor = 0',
    'autovacuum_analyze_threshold = 20000',
  ].join(', ')})`,
  sqlite: '',
}

/** The dialects differ in the primary key; see `outboxTables`. */
const OUTBOX = {
  postgres: (table: string) => `create table ${table} (
  name text not null,
  partition_no integer not null,
  sequence bigint generated always as identity,
  published_at_ms bigint not null default ${NOW.postgres},
${MESSAGE},
  primary key (name, partition_no, sequence)
)${QUEUE_SETTINGS.postgres}`,
  sqlite: (table: string) => `create table ${table} (
  sequence integer primary key autoincrement,
  name text not null,
  partition_no integer not null,
  published_at_ms integer not null default ${NOW.sqlite},
${MESSAGE}
)`,
}
