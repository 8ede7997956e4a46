import { errorText } from '../../core/errors/error-text.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { Exceptions } from '../../primitives/thrift/idl.ts'

/** The errors whose messages clients may see. Other messages can reveal hosts, tables or statements. */
const SHOWN = new Map<string, keyof Exceptions>([
  ['UNAUTHORIZED', 'unauthorized'],
  ['CONFIG_INVALID', 'invalid'],
  ['PAYLOAD_INVALID', 'invalid'],
  ['WORK_NOT_FOUND', 'notFound'],
  ['LOCK_NOT_ACQUIRED', 'conflict'],
  ['LOCK_QUEUE_FULL', 'conflict'],
  ['LOCK_LOST', 'conflict'],
  ['SERVER_UNAVAILABLE', 'unavailable'],
])

const TEMPORARY: ReadonlySet<string> = new Set([
  'SERIALIZATION_FAILURE',
  'DEADLOCK',
  'STORE_BUSY',
  'LOCK_TIMEOUT',
  'TRANSACTION_TIMEOUT',
  'STORE_UNAVAILABLE',
  'STORE_CLOSED',
  'COMMIT_UNKNOWN',
  'SCHEMA_VERSION_MISMATCH',
  'LOCK_ENGINE_UNAVAILABLE',
  'LOCK_ENGINE_UNUSABLE',
])

/** Returns the declared exception that a client receives for an error. */
export function exceptionOf(error: unknown): Exceptions {
  if (isHoldfastError(error)) {
    const { code } = error
    const outcome = error.outcome === 'not-applied' ? error.outcome : 'unknown'
    // Replace the message, because it can reveal the name of a work item that clients must not see.
    if (code === 'WORK_ID_TAKEN')
      return {
        conflict: { code, message: 'work with this id already exists, with a different name or input' },
      }
    const field = SHOWN.get(code)
    if (field !== undefined)
      return { [field]: { code, outcome, message: firstLine(errorText(error).replaceAll('\n', ' ')) } }
    if (TEMPORARY.has(code))
      return { unavailable: { code, outcome, message: 'the server could not use its store or lock engine' } }
  }
  return { failed: new HoldfastError('SERVER_FAILED', undefined) }
}

export function firstLine(text: string): string {
  return text.slice(0, 1_000).split('\n', 1).join('')
}
