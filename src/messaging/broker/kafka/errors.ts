import { errorText } from '../../../core/errors/error-text.ts'
import { isError } from '../../../core/errors/thrown.ts'

/** @see https://kafka.apache.org/protocol#protocol_error_codes */
export const CODES = {
  NONE: 0,
  OFFSET_OUT_OF_RANGE: 1,
  UNKNOWN_TOPIC_OR_PARTITION: 3,
  MESSAGE_TOO_LARGE: 10,
  INVALID_TOPIC_EXCEPTION: 17,
  RECORD_LIST_TOO_LARGE: 18,
  TOPIC_AUTHORIZATION_FAILED: 29,
  GROUP_AUTHORIZATION_FAILED: 30,
  INVALID_TIMESTAMP: 32,
  TOPIC_ALREADY_EXISTS: 36,
  INVALID_REPLICATION_FACTOR: 38,
  POLICY_VIOLATION: 44,
  OUT_OF_ORDER_SEQUENCE_NUMBER: 45,
  INVALID_PRODUCER_EPOCH: 47,
  UNKNOWN_PRODUCER_ID: 59,
  INVALID_RECORD: 87,
} as const

export type CodeName = keyof typeof CODES

export function nameOfCode(code: number | undefined): CodeName | undefined {
  return (Object.keys(CODES) as CodeName[]).find((name) => CODES[name] === code)
}

/** The driver throws if any part of a reply has an error code. The error contains the whole reply. */
interface ReplyError {
  readonly errors?: readonly { readonly apiCode?: number }[]
  readonly response?: unknown
}

export function hasKafkaCode(error: unknown, ...names: readonly CodeName[]): boolean {
  const { errors = [] } = (error ?? {}) as ReplyError
  return names.some((name) => errors.some(({ apiCode }) => apiCode === CODES[name]))
}

/** Reduces the error of a reply to the part with this code. */
export function errorWithCode(error: unknown, code: number): Error {
  const { errors = [], response } = error as ReplyError
  const own = errors.filter(({ apiCode }) => apiCode === code).slice(0, 1)
  return Object.assign(new AggregateError(own), { response })
}

/** Returns the server's reply from a driver error, or undefined if the server did not reply. */
export function replyIn<Reply>(error: unknown): Reply | undefined {
  return (error as ReplyError).response as Reply | undefined
}

/** Returns true if the server replied with a record batch that the driver cannot decompress. */
export function isUnreadable(error: unknown): boolean {
  const { name, code } = (error ?? {}) as { name?: string; code?: string }
  return name === 'RuntimeError' || code === 'PLT_KFK_UNSUPPORTED_COMPRESSION'
}

/**
 * Joins the messages of an error and its causes. Only the innermost cause mentions problems such as an
 * invalid certificate or a wrong password.
 */
export function explainKafkaError(error: unknown): string {
  if (!isError(error)) return errorText(error)
  // The driver decompresses in WebAssembly, whose errors do not have a useful message.
  if (error.name === 'RuntimeError')
    return "cannot decompress a record batch; Java's snappy format needs @platformatic/kafka 2.15 or later"
  if (error instanceof AggregateError) return error.errors.map(explainKafkaError).join(' ')
  const message = errorText((error as { serverErrorMessage?: string }).serverErrorMessage || error)
  return error.cause === undefined
    ? message
    : `${message.replace(/\.$/, '')}: ${explainKafkaError(error.cause)}`
}
