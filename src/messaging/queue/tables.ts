import type { Ddl } from '../../store/migrations/ddl.ts'
import { floorTables } from '../outbox/floor.ts'
import { QUEUE_SETTINGS } from '../outbox/tables.ts'
import { queueFunctions } from './functions.ts'

/**
 * The tables of the queue. See docs/design/default-message-path.md.
 *
 * - `queue_message` is the log. Offsets are unique across all topics. `expires_at_ms` is the time at which
 *   the event exceeds its `maxRetentionMs`. It is null for most events.
 * - `queue_group` has one row per consumer group and topic. The ids are random, because a counter would reuse
 *   ids after a restore or failover. `store_mark` identifies the store that owns the group
 *   (broker/store-mark.ts), and `rejected_mark` identifies the first other store that has since tried to
 *   subscribe.
 * - `consumer` has one row for each name that a consumer has had (inbox/consumer-life-cycle.ts). inbox/takeover.ts
 *   explains `takeovers`, `other_store_mark` and `rejected_at_ms`.
 * - `queue_pending` has one row per group and message that the group has not finished. Offsets are reused
 *   after a restore, so `appended_at_ms` is needed to identify the message.
 * - `queue_head` has one row. Every transaction that appends messages or adds a group updates this row, and
 *   so locks it until COMMIT. Offsets thus become visible in order, and a new group misses no message.
 *   `broker` is the broker that has replaced the queue, if any (messaging/queue/route.ts).
 * - `queue_topic` counts the messages that retention has deleted. Its lock keeps retention from deleting
 *   messages while a new group copies them. Below `first_offset`, the topic has only dead rows, which reads skip.
 */
export const queueTables: Ddl = (names, syntax) => {
  const { dialect, bigint, clustered, updated } = syntax
  const { table, index } = names
  return [
    `create table ${table('queue_head')} (
  id integer primary key,
  next_offset ${bigint} not null default 0,
  broker text
)${updated}`,
    `create table ${table('queue_topic')} (
  topic text primary key,
  removed ${bigint} not null,
  first_offset ${bigint} not null default 0
)`,
    `create index ${index('queue_topic_swept')} on ${table('queue_topic')} (topic) where first_offset > 0`,
    `create table ${table('queue_group')} (
  id ${bigint} primary key,
  topic text not null,
  group_name text not null,
  partitions integer not null,
  store_mark text,
  rejected_mark text,
  unique (topic, group_name)
)`,
    `create table ${table('consumer')} (
  topic text not null,
  name text not null,
  group_name text not null,
  renames integer not null default 0,
  deployed_at_ms ${bigint},
  removed_at_offset ${bigint},
  takeovers integer not null default 0,
  other_store_mark text,
  rejected_at_ms ${bigint},
  uses_broker smallint not null default 0,
  primary key (topic, name)
)`,
    `create table ${table('queue_message')} (
  log_offset ${bigint} not null,
  published_at_ms ${bigint} not null,
  appended_at_ms ${bigint} not null,
  partition_no smallint not null,
  has_random_id smallint not null default 0,
  topic text not null,
  message_id text not null,
  message_key text,
  payload text not null,
  headers text,
  expires_at_ms ${bigint},
  primary key (topic, log_offset)
)${clustered}`,
    `create index ${index('queue_message_end')} on ${table('queue_message')} (topic, expires_at_ms)
  where expires_at_ms is not null`,
    `create table ${table('queue_pending')} (
  group_id ${bigint} not null,
  log_offset ${bigint} not null,
  appended_at_ms ${bigint} not null,
  partition_no integer not null,
  primary key (group_id, partition_no, log_offset)
)${clustered}${QUEUE_SETTINGS[dialect]}`,
    ...floorTables(names, syntax),
    ...(dialect === 'postgres' ? queueFunctions(names) : []),
  ]
}
