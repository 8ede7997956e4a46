import { channels } from '../../core/diagnostics/channels.ts'
import {
  encodeHeaders,
  type OutboundMessage,
  type OutboxOptions,
  type OutboxRow,
  prepareMessage,
} from './message.ts'

/**
 * Encodes a message, and reports it on the tracing channel `holdfast:publish`. Subscribers of
 * the channel may add headers.
 */
export function createRow(options: OutboxOptions, message: OutboundMessage): OutboxRow {
  if (!channels.publish.hasSubscribers) return prepareMessage(options, message)
  const headers = { ...message.headers }
  const withHeaders = (row: OutboxRow): OutboxRow => {
    try {
      return { ...row, headers: encodeHeaders(row.topic, { ...headers, ...message.headers }) }
    } catch {
      return row // a subscriber's invalid or oversized headers must not make a valid message fail
    }
  }
  return channels.publish.trace(
    { outbox: options.name, topic: message.topic, headers },
    () => withHeaders(prepareMessage(options, message)),
    ({ id }) => ({ id }),
  )
}
