import * as crypto from 'node:crypto'
import { errorText } from '../../core/errors/error-text.ts'
import { isSchema } from '../../core/validation/arguments.ts'
import { encodeInput, encodeResult } from '../../core/validation/codec.ts'
import { valueThat } from '../../core/validation/option-schemas.ts'
import { hashSortedJson } from '../../core/validation/sorted-json.ts'
import type { StandardSchemaV1 } from '../../core/validation/standard-schema.ts'

export const standardSchema = valueThat<StandardSchemaV1<unknown, unknown>>(
  'a Standard Schema',
  (value) => isSchema('schema', value) === true,
)

export const MAX_INPUT_BYTES = 1_048_576
/**
 * Results may be much larger than inputs, because their step has already taken effect, and rejecting them would not
 * undo it. This limit only protects the commits that many items share.
 */
const MAX_RESULT_BYTES = 16 * 1_048_576

/**
 * Encodes an input or a signal, or returns null if it is `undefined`.
 * @throws PAYLOAD_INVALID if the value is too large or cannot be stored. The error says that nothing was written.
 */
export function encodeWorkValue(subject: string, value: unknown): string | null {
  return encodeInput(subject, value, MAX_INPUT_BYTES).text
}

/** Like `encodeWorkValue` followed by `hashValue`, which would have to parse the text. */
export function encodeHashedValue(
  subject: string,
  value: unknown,
): { text: string | null; hash: string | null } {
  const { text, json } = encodeInput(subject, value, MAX_INPUT_BYTES)
  return { text, hash: text === null ? null : hashJson(json) }
}

/** Encodes the result of a step or an item. @throws PAYLOAD_INVALID if it is too large or cannot be read */
export function encodeWorkResult(subject: string, value: unknown): string | null {
  return encodeResult(subject, value, MAX_RESULT_BYTES)
}

/** Hashes a JSON text. Ignores the order of object keys, because a database may reorder them. */
export function hashValue(text: string | null): string | null {
  if (text === null) return null
  return text.includes('{')
    ? hashJson(JSON.parse(text))
    : crypto.hash('sha1', text, 'base64url').slice(0, HASH_LENGTH)
}

function hashJson(json: unknown): string {
  return hashSortedJson('sha1', json, 'label').slice(0, HASH_LENGTH)
}

const HASH_LENGTH = 16

/** Compares two JSON texts, and ignores the order of object keys. */
export function isSameValue(a: string | null, b: string | null): boolean {
  return a === b || hashValue(a) === hashValue(b)
}

/** The step has taken effect, but the journal cannot hold its result. */
export class UnstorableResult extends Error {
  /** The stored error keeps this name, so that a retry by an operator can recognize it. */
  static readonly NAME = 'UnstorableResult'
  override readonly name = UnstorableResult.NAME
  readonly final = true
  readonly outcome = 'unknown'
}

export function encodeStepResult(step: string, value: unknown): string | null {
  try {
    return encodeWorkResult(`result of step "${step}"`, value)
  } catch (cause) {
    throw new UnstorableResult(errorText(cause), { cause })
  }
}
