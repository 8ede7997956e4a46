/** The properties of `queue_step`, the queue's function on PostgreSQL. Only a migration can change them. */

import { literal } from '../../store/sql/sql.ts'

/**
 * One move from the outbox to the queue takes at most this many messages from each partition, and stops early
 * at this many bytes.
 */
export const MOVE_MAX = { messages: 64, bytes: 1_048_576 }
/** One read stops after this many bytes for each subscription. */
export const READ_BYTES_MAX = 4_194_304

/**
 * Returns the SQL for the queue's era: a text that changes whenever the table `pending` may have lost commits. That is
 * if the server restarts, fails over or recovers from a crash, or if the table is recreated or emptied.
 */
export function eraOfQueue(pending: string): string {
  return `concat(date_part('epoch', pg_postmaster_start_time())::numeric
      || ' ' || pg_relation_filepath(${literal(pending)}::regclass), ' ',
      date_part('epoch', pg_stat_get_bgwriter_stat_reset_time())::numeric)`
}
