import type { Ddl } from '../../store/migrations/ddl.ts'
import { MESSAGE, NOW } from '../message-columns.ts'

/**
 * The dead letters of outboxes and inboxes, distinguished by `source`.
 *
 * `is_overtaken` becomes 1 when the consumer handles a newer message of the key.
 *
 * `error` is an `ErrorRecord` as JSON. `reason` is the error's summary line, and `cause` is the text by which
 * similar errors are grouped.
 */
export const deadLetterTables: Ddl = ({ table, index }, { dialect, bigint }) => [
  `create table ${table('dead_letter')} (
  id text primary key,
  source text not null,
  partition_no integer,
  attempts integer not null,
  retry_requested integer not null default 0,
  requested_at_ms ${bigint},
  is_overtaken integer not null default 0,
  failed_at_ms ${bigint} not null default ${NOW[dialect]},
  published_at_ms ${bigint},
${MESSAGE},
  reason text not null,
  cause text not null default '',
  error text
)`,
  `create index ${index('dead_letter_source')} on ${table('dead_letter')} (source, failed_at_ms, id)`,
  `create index ${index('dead_letter_topic')} on ${table('dead_letter')} (topic, failed_at_ms, id)`,
  `create index ${index('dead_letter_cause')} on ${table('dead_letter')} (topic, cause, failed_at_ms, id)`,
  `create index ${index('dead_letter_key')}
  on ${table('dead_letter')} (substr(message_key, 1, 200), failed_at_ms, id)`,
  `create index ${index('dead_letter_retry')} on ${table('dead_letter')} (source, topic, failed_at_ms)
  where retry_requested = 1`,
  `create index ${index('dead_letter_in_order')} on ${table('dead_letter')} (source, topic, partition_no)
  where is_overtaken = 0`,
]
