import { parseJsonOr } from '../core/validation/json.ts'

/** The header with an event's type. It is set if the topic has its own format, and the publisher has chosen the id. */
export const TYPE_HEADER = 'holdfast-type'

const HEAD = /^\s*\{\s*"type"\s*:\s*("(?:[^"\\]|\\.)*")/
/** No type has more than 200 characters, and JSON needs at most six for each. */
export const HEAD_LENGTH = 1_300

/** Returns the type of a message without parsing its data, or undefined if only a topic's `decode` could tell. */
export function eventTypeOf(message: {
  readonly payload: unknown
  readonly headers?: Readonly<Record<string, string>> | undefined
}): string | undefined {
  const quoted = HEAD.exec(String(message.payload).slice(0, HEAD_LENGTH))?.[1]
  return message.headers?.[TYPE_HEADER] ?? (quoted && (parseJsonOr(quoted, undefined) as string | undefined))
}
