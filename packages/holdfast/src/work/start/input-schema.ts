/**
 * Work can wait for weeks, and a deploy can change its schema meanwhile. The store has only the *output* of
 * the schema at the start, because a schema may have masked a secret. A worker applies its own schema to that
 * output, and adds the fields that are missing.
 *
 * That is sound only if the output is also a valid input with the same meaning. A schema that turns euros
 * into cents would multiply twice. So the start checks that its schema accepts its own output unchanged. See
 * `INPUT_CHECK`.
 */
import { types } from 'node:util'
import { decodeResult } from '../../core/validation/codec.ts'
import { checkSchema, type StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import { encodeWorkValue, hashValue } from '../rows/value.ts'

type Schema = StandardSchemaV1<unknown, unknown>

/**
 * True if the schema returns the stored input unchanged. Returns a promise only if `mayBeAsync` is set. Never
 * throws.
 */
export function acceptsUnchanged(
  schema: Schema,
  stored: string | null,
  mayBeAsync: boolean,
): boolean | Promise<boolean> {
  function isUnchanged(output: unknown): boolean {
    const text = encodeWorkValue('input', output)
    return text === stored || hashValue(text) === hashValue(stored)
  }
  try {
    const output = checkSchema('input', schema, decodeResult(stored))
    if (!(output instanceof Promise)) return isUnchanged(output)
    const answer = output.then(isUnchanged).catch(() => false)
    // A start with a synchronous schema must stay synchronous. Such a schema can still return a promise here,
    // as zod does if a check throws. That counts as false.
    return mayBeAsync && answer
  } catch {
    return false
  }
}

/**
 * Returns the stored input with the fields that the schema adds. It never drops or changes a stored field:
 * during a deploy, the schema of an old worker would strip what the new code has stored. Returns a promise
 * only if the schema is async.
 * @throws PAYLOAD_INVALID, or the schema's own error
 */
export function completeInput(
  subject: string,
  schema: Schema,
  stored: string | null,
): string | null | Promise<string | null> {
  function complete(output: unknown): string | null {
    const text = encodeWorkValue(subject, output)
    if (text === stored) return stored
    return encodeWorkValue(subject, addMissing(decodeResult(stored), decodeResult(text), new Set()))
  }
  const output = checkSchema(subject, schema, decodeResult(stored))
  return output instanceof Promise ? output.then(complete) : complete(output)
}

/**
 * Adds to `stored` the fields that only `output` has, at any depth, and returns `stored`. Both values were
 * decoded from the store's format, so their objects are plain. They can have cycles.
 */
function addMissing(stored: unknown, output: unknown, seen: Set<unknown>): unknown {
  if (stored === undefined) return output
  if (seen.has(stored)) return stored
  if (typeof stored === 'object') seen.add(stored)
  if (Array.isArray(stored) && Array.isArray(output))
    for (const [index, item] of stored.entries()) addMissing(item, counterpartOf(stored, index, output), seen)
  else if (types.isMap(stored) && types.isMap(output))
    for (const [key, item] of stored) addMissing(item, output.get(key), seen)
  else if (isPlainObject(stored) && isPlainObject(output))
    for (const [key, value] of Object.entries(output)) {
      if (Object.hasOwn(stored, key)) addMissing(stored[key], value, seen)
      // An assignment to `__proto__` would change the prototype.
      else Object.defineProperty(stored, key, { value, enumerable: true })
    }
  return stored
}

/**
 * Finds the output for one item of a list. The schema may have sorted or filtered the list, or changed fields
 * of its items.
 */
function counterpartOf(stored: readonly unknown[], index: number, output: readonly unknown[]): unknown {
  const item = stored[index]
  if (!isPlainObject(item)) return output[index]
  const scalars = Object.entries(item).filter(([, value]) => typeof value !== 'object')
  const agrees = (other: unknown): boolean =>
    isPlainObject(other) &&
    scalars.every(([key, value]) => !Object.hasOwn(other, key) || other[key] === value)
  if (agrees(output[index])) return output[index]
  return output.find(agrees) ?? (output.length === stored.length ? output[index] : undefined)
}

function isPlainObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype
}
