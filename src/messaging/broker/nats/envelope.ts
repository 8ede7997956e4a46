import { parseJsonOr } from '../../../core/validation/json.ts'
import { eventTypeOf } from '../../event-type.ts'
import type { Message } from '../broker.ts'
import { fromWire, ID_HEADER, type Reader } from '../envelope.ts'
import { encodeName } from '../names.ts'
import { type RawHeader, textOf } from '../record.ts'
import type { NatsHeadersLike, NatsMessageLike } from './nats-client.ts'

/** The name of a header that contains, as JSON, any headers that NATS would reject or trim. */
const OVERFLOW = 'holdfast-headers'
/** The headers that the driver adds to every message that this adapter publishes. */
const ADDED = new Set(['Nats-Msg-Id', 'Nats-Expected-Stream'])

/** Returns false if a header is not text. */
export function writeHeaders(target: NatsHeadersLike, headers: readonly RawHeader[]): boolean {
  const overflow: [string, string][] = []
  for (const [name, value] of headers) {
    const text = value === null ? '' : textOf(value)
    if (text === undefined) return false
    // A name that starts with `Nats-` is an instruction to the server, for example to purge the stream.
    const isPlain = /^(?!nats-|holdfast-headers$)[!-9;-~]+$/i.test(name) && !/^\s|[\r\n]|\s$/.test(text)
    if (isPlain) target.append(name, text)
    else overflow.push([name, text])
  }
  if (overflow.length > 0) target.append(OVERFLOW, JSON.stringify(overflow))
  return true
}

export function fromNats(
  message: NatsMessageLike,
  { topic, partition, mayDecodeId }: { partition: number } & Reader,
): Message {
  const { data, subject, info } = message
  const given = readHeaders(message)
  const isOwn = given.some(([name]) => name === ID_HEADER || name === OVERFLOW)
  const headers = given.flatMap((header): RawHeader[] => {
    if (header[0] === OVERFLOW) return readOverflow(header)
    return isOwn && ADDED.has(header[0]) ? [] : [header]
  })
  return fromWire(
    {
      key: null,
      value: Buffer.from(data.buffer, data.byteOffset, data.length),
      headers,
      routingKey: subject,
    },
    {
      topic,
      mayDecodeId,
      // The id includes the timestamp, because a stream reuses its sequence numbers after it has lost
      // messages or was recreated.
      id: () => `${info.streamSequence}/${info.timestampNanos}`,
      orderKey: `partition ${partition}`,
      storedAtMs: Math.floor(info.timestampNanos / 1e6),
    },
  )
}

/**
 * Returns the value for `Nats-Msg-Id`, by which the server drops duplicates within
 * `deduplicationRetentionMs`. It includes the type, because events of different types may share an id.
 */
export function deduplicationId(message: Message): string {
  const type = eventTypeOf(message)
  return encodeName(type === undefined ? message.id : `${message.id} ${type}`, 200, '.:/')
}

function readOverflow(header: RawHeader): RawHeader[] {
  const list = parseJsonOr(String(header[1]), undefined)
  const isPair = (pair: unknown) =>
    Array.isArray(pair) && typeof pair[0] === 'string' && typeof pair[1] === 'string'
  return Array.isArray(list) && list.every(isPair) ? list : [header]
}

/**
 * The server accepts any bytes in a header, but the driver decodes them as text, and throws for some names. The
 * original bytes are available only in its private fields.
 */
function readHeaders(message: NatsMessageLike): RawHeader[] {
  const { _rdata: bytes, _msg: frame } = (message as { msg?: DriverMessage }).msg ?? {}
  if (bytes === undefined || frame?.hdr === undefined)
    return [...(message.headers ?? [])].flatMap(([name, values]) =>
      values.map((value): RawHeader => [name, value]),
    )
  const block = Buffer.from(bytes.buffer, bytes.byteOffset, Math.max(0, frame.hdr)).toString('latin1')
  const decode = (text: string) => (/[\x80-\xff]/.test(text) ? Buffer.from(text, 'latin1') : text)
  const headers: RawHeader[] = []
  for (const line of block.split('\r\n').slice(1)) {
    const colon = line.indexOf(':')
    if (colon >= 0)
      headers.push([String(decode(line.slice(0, colon))), decode(line.slice(colon + 1).replace(/^ /, ''))])
  }
  return headers
}

interface DriverMessage {
  readonly _rdata?: Uint8Array
  /** `hdr` is the length of the headers at the start of `_rdata`. */
  readonly _msg?: { readonly hdr?: number }
}
