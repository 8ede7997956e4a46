import { channels } from '../core/channels.ts'
import { encodeHeaders, type OutboundMessage, type OutboxRow, prepareMessage } from './message.ts'
import type { ResolvedOutboxOptions } from './outbox-options.ts'

/** `checkMessage` for a message that is published: subscribers of `holdfast:publish` see it and may add headers. */
export function createRow(
  options: ResolvedOutboxOptions,
  message: OutboundMessage,
): OutboxRow | Promise<OutboxRow> {
  if (!channels.publish.hasSubscribers || typeof message?.topic !== 'string')
    return prepareMessage(options, message)
  const headers = { ...message.headers }
  const withHeaders = (row: OutboxRow): OutboxRow => {
    try {
      return { ...row, headers: encodeHeaders(row.topic, { ...headers, ...message.headers }) }
    } catch {
      return row // added headers that are invalid or too large must not fail a valid message
    }
  }
  return channels.publish.trace(
    { outbox: options.name, topic: message.topic, headers },
    () => {
      const row = prepareMessage(options, message)
      return row instanceof Promise ? row.then(withHeaders) : withHeaders(row)
    },
    ({ id }) => ({ id }),
  )
}
