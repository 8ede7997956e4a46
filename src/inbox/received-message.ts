import { createHash } from 'node:crypto'
import type { Message } from '../broker/index.ts'
import { isName } from '../core/arguments.ts'
import { HoldfastError, isHoldfastError } from '../core/errors.ts'
import { checkSchema, type SchemaOutput } from '../core/standard-schema.ts'
import type { TopicOptions, Topics } from '../core/topics.ts'
import { type Steps, wait } from '../store/steps.ts'

/** A message as handlers receive it. The payload is parsed, and is the output of the topic's schema if there is one. */
export interface ReceivedMessage<Payload = unknown> extends Omit<Message, 'payload'> {
  readonly payload: Payload
}

/** The type of the payload on topic `Name`: the output of its schema, or unknown. */
export type ReceivedPayloadOf<T extends Topics, Name extends string> = Name extends keyof T
  ? T[Name] extends { readonly schema: infer Schema }
    ? SchemaOutput<Schema>
    : unknown
  : unknown

/**
 * Parses the payload and checks it.
 * @throws MESSAGE_INVALID with the path of each field that does not fit, but never its value
 */
export function* receive(
  message: Message,
  topic: TopicOptions | undefined,
  limitBytes: number,
): Steps<ReceivedMessage> {
  const parsed = parse(message, limitBytes)
  if (topic?.schema === undefined) return { ...message, payload: parsed }
  try {
    return {
      ...message,
      payload: yield* wait(checkSchema(`message of ${message.topic}`, topic.schema, parsed)),
    }
  } catch (error) {
    if (!isHoldfastError(error)) throw error
    throw new HoldfastError('MESSAGE_INVALID', { reason: error.message }, { cause: error })
  }
}

function parse({ topic, payload }: Message, limitBytes: number): unknown {
  if (typeof payload !== 'string') {
    throw new HoldfastError('MESSAGE_INVALID', {
      reason: `message of ${topic}: payload must be JSON text, got ${typeof payload}`,
    })
  }
  const bytes = Buffer.byteLength(payload)
  if (bytes > limitBytes) {
    throw new HoldfastError('MESSAGE_INVALID', {
      reason: `message of ${topic}: payload has ${bytes} bytes, but the limit is ${limitBytes}`,
    })
  }
  try {
    return JSON.parse(payload)
  } catch {
    // The message of the parser contains parts of the payload.
    throw new HoldfastError('MESSAGE_INVALID', { reason: `message of ${topic}: payload is not valid JSON` })
  }
}

/**
 * Returns a message that can be stored. Other producers may send text that no column accepts (NUL, unpaired surrogates),
 * or an id that is missing or too long. `fault` then has the reason, and `message` can be stored as a dead letter. An
 * unusable id is replaced by a hash of the whole message, so that two messages without an id stay two messages.
 */
export function storable(message: Message): {
  readonly message: Message
  readonly fault: string | undefined
} {
  const idCheck = isName('id', message.id)
  const keyCheck = message.key === null || isName('key', message.key)
  const headers = JSON.stringify(message.headers ?? {})
  const fault =
    idCheck !== true
      ? idCheck
      : keyCheck !== true
        ? keyCheck
        : !isText(message.payload) || !isText(headers) || headers.includes('\\u0000')
          ? 'the payload or a header contains a NUL or an unpaired surrogate'
          : Number.isFinite(message.publishedAtMs)
            ? undefined
            : 'publishedAtMs is not a number'
  if (fault === undefined) return { message, fault }
  return {
    fault,
    message: {
      ...message,
      id:
        idCheck === true
          ? message.id
          : `invalid-${createHash('sha256').update(JSON.stringify(message)).digest('hex')}`,
      key: keyCheck === true ? message.key : null,
      payload: repaired(String(message.payload)),
      publishedAtMs: Number.isFinite(message.publishedAtMs) ? message.publishedAtMs : 0,
      headers: Object.fromEntries(
        Object.entries(message.headers ?? {}).map(([name, value]) => [
          repaired(name),
          repaired(String(value)),
        ]),
      ),
    },
  }
}

function isText(text: unknown): boolean {
  return typeof text === 'string' && !text.includes('\0') && text.isWellFormed()
}

function repaired(text: string): string {
  return text.replaceAll('\0', '\uFFFD').toWellFormed()
}
