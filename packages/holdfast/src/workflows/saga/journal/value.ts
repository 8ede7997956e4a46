import * as crypto from 'node:crypto'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { isSchema } from '../../../core/validation/arguments.ts'
import { canonical } from '../../../core/validation/canonical.ts'
import { encodeJson } from '../../../core/validation/json.ts'
import { valueThat } from '../../../core/validation/option-schemas.ts'
import type { StandardSchemaV1 } from '../../../core/validation/standard-schema.ts'

export const standardSchema = valueThat<StandardSchemaV1<unknown, unknown>>(
  'a Standard Schema',
  (value) => isSchema('schema', value) === true,
)

/** The maximum size of an input or a result, encoded as JSON. */
const VALUE_LIMIT_BYTES = 1_048_576

/**
 * Encodes an input or a result as JSON, or as null if it is `undefined`. Rejects values that JSON would
 * change silently. For example, a Date would become a string on replay although its type is still Date.
 * @throws PAYLOAD_INVALID, outcome `not-applied`
 */
export function encodeSagaValue(subject: string, value: unknown): string | null {
  switch (typeof value) {
    case 'undefined':
      return null
    case 'boolean':
      return value ? 'true' : 'false'
    case 'object':
      if (value !== null) refuseDates(subject, value, '$', 0)
  }
  return encodeJson(subject, value, VALUE_LIMIT_BYTES)
}

export function decodeSagaValue(text: string | null): unknown {
  return text === null ? undefined : JSON.parse(text)
}

/** Hashes a JSON text. Ignores the order of object keys, because a database may reorder them. */
export function hashValue(text: string | null): string | null {
  if (text === null) return null
  const ordered = text.includes('{') ? canonical(JSON.parse(text)) : text
  return crypto.createHash('sha1').update(ordered).digest('base64url').slice(0, 16)
}

/** Throws if the value contains a Date. Stops at depth 200, because the value might be circular. */
function refuseDates(subject: string, value: object, path: string, depth: number): void {
  if (value instanceof Date) {
    throw new HoldfastError('PAYLOAD_INVALID', {
      subject,
      issues: [
        { path, message: 'a Date cannot be encoded as JSON; convert it with toISOString() or getTime()' },
      ],
    })
  }
  if (depth > 200) return
  for (const [name, member] of Object.entries(value)) {
    if (typeof member === 'object' && member !== null) {
      refuseDates(subject, member, Array.isArray(value) ? `${path}[${name}]` : `${path}.${name}`, depth + 1)
    }
  }
}
