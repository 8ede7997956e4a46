/**
 * Applies the position that a consumer keeps in its store (read-progress.ts) to a stream.
 *
 * An offset is a sequence number of the stream. Its anchor is the time in milliseconds at which the stream stored the
 * partition's previous message. If a message before the offset is newer than that, its sequence number was reused.
 */
import type { LogPlace, StoredPosition } from '../broker.ts'
import type { NatsStart, NatsStreamInfo } from './nats-client.ts'
import type { GroupStart } from './position.ts'

/** Returns the lower of the position of the group's consumer and the stored one. */
export function lowerOf(start: NatsStart, stored: StoredPosition | undefined): NatsStart {
  if (!stored?.mayRewind || start.opt_start_seq === undefined) return start
  return { ...start, opt_start_seq: Math.min(start.opt_start_seq, Number(stored.oldest.offset)) }
}

/**
 * Returns where to start if the group's consumer was deleted. The stream may have been restored without its consumers and
 * have reused sequence numbers since, so only the time is reliable.
 */
export function startAtAnchor({ oldest }: StoredPosition): NatsStart {
  return { deliver_policy: 'by_start_time', opt_start_time: new Date(Number(oldest.anchor)).toISOString() }
}

/** Returns the place at which a new consumer starts, or undefined if only its first delivery will tell. */
export function placeOfStart(
  start: NatsStart,
  { state }: NatsStreamInfo,
  groupStart: GroupStart | undefined,
  stored: StoredPosition | undefined,
): LogPlace | undefined {
  const offset = start.opt_start_time === undefined ? (start.opt_start_seq ?? 1) : stored?.oldest.offset
  if (offset === undefined) return undefined
  return {
    offset: BigInt(Math.max(Number(offset), state.first_seq)),
    anchor: stored?.oldest.anchor ?? String(groupStart === undefined ? 0 : Date.parse(groupStart.time)),
  }
}

/**
 * Returns true if the stream has deleted a message that the group has not acknowledged. All partitions share the stream's
 * sequence numbers, so the position of a quiet one says nothing about the messages of the others.
 */
export function hasDeletedUnread({ config, state }: NatsStreamInfo, stored: StoredPosition): boolean {
  // The other policies delete a message when it has been acknowledged.
  if (config.retention !== 'limits') return false
  const [oldestUnread = stored.furthestOffset] = stored.unacknowledged
  return oldestUnread < state.first_seq
}
