import type { Ddl } from '../../store/migrations/ddl.ts'

/**
 * The tables of the inbox:
 * - `inbox_attempt` counts the unfinished attempts of messages that may have caused a crash
 *   (crash-records.ts).
 * - `inbox_session` records which consumer reads each partition (crash-records.ts).
 * - `inbox_parked` holds the messages of failing and busy keys (parking.ts). An operator sets `request` to `retry` or
 *   `give-up`. `is_delay_asked` is 1 if the last `error` has a `retryAfterMs`, and `lacks_handler` is 1 if that error says
 *   that the consumer has no handler for the message.
 */
export const inboxTables: Ddl = ({ table, index }, { bigint, clustered }) => [
  `create table ${table('inbox_attempt')} (
  scope text not null,
  id text not null,
  phase text not null,
  attempts integer not null,
  started_at_ms ${bigint} not null,
  primary key (scope, id, phase)
)${clustered}`,
  `create index ${index('inbox_attempt_started')} on ${table('inbox_attempt')} (started_at_ms)`,
  `create table ${table('inbox_session')} (
  scope text not null,
  partition_no integer not null,
  owner text not null,
  primary key (scope, partition_no)
)`,
  `create table ${table('inbox_parked')} (
  scope text not null,
  topic text not null,
  partition_no integer not null,
  key_queue text not null,
  sequence ${bigint} not null,
  attempt integer not null,
  parked_at_ms ${bigint} not null,
  due_at_ms ${bigint} not null,
  published_at_ms text not null,
  message_id text not null,
  message_key text,
  headers text not null,
  payload text not null,
  error text,
  is_delay_asked smallint not null default 0,
  lacks_handler smallint not null default 0,
  request text,
  primary key (message_id, scope, topic)
)`,
  `create index ${index('inbox_parked_key_queue')}
  on ${table('inbox_parked')} (partition_no, scope, topic, key_queue, sequence)`,
  `create index ${index('inbox_parked_request')} on ${table('inbox_parked')} (scope) where request is not null`,
]
