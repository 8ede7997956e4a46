import type { Message } from '../broker.ts'
import { parseEnvelope } from '../envelope.ts'
import { encodeName } from '../names.ts'
import type { NatsHeadersLike, NatsMessageLike } from './nats-client.ts'

/** All metadata is sent as JSON in this one header, because NATS restricts header names and values. */
const HEADER = 'Holdfast-Message'

export function writeHeaders(
  headers: NatsHeadersLike,
  { id, key, headers: own, publishedAtMs }: Message,
): void {
  headers.set(HEADER, toAscii(JSON.stringify({ id, key, headers: own, publishedAtMs })))
}

/**
 * Converts a NATS message, and never throws. A message from another program gets an empty id, so the inbox
 * stores it as a dead letter.
 */
export function fromNats(message: NatsMessageLike, topic: string): Message {
  const {
    id = '',
    key = null,
    headers = {},
    publishedAtMs = 0,
  } = parseEnvelope<Message>(message.headers?.get(HEADER))
  return { id, topic, key, payload: message.string(), headers, publishedAtMs }
}

/**
 * Returns the value for `Nats-Msg-Id`, by which the server drops duplicates within
 * `deduplicationRetentionMs`.
 */
export function deduplicationId(message: Message): string {
  return encodeName(message.id, 200, '.:/')
}

function toAscii(json: string): string {
  return json.replace(/[\u007f-\uffff]/g, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`)
}
