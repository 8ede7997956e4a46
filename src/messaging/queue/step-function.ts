/** The properties of `queue_step`, the queue's function on PostgreSQL. Only a migration can change them. */

/**
 * One move from the outbox to the queue takes at most this many messages from each partition, and stops early
 * at this many bytes.
 */
export const MOVE_MAX = { messages: 64, bytes: 1_048_576 }
/** One read stops after this many bytes for each subscription. */
export const READ_BYTES_MAX = 4_194_304
