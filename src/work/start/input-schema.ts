/**
 * Work can wait for weeks, and a deploy can change its schema meanwhile. A start stores only the *output* of
 * its schema and not the original input, because the schema may have masked a secret. A worker applies its
 * own schema to that stored input. The doc comment of `JobOptions.schema` states the rule.
 *
 * The danger is a conversion that happens twice: a schema that multiplies euros by 100 would also multiply
 * the stored cents. Applying a schema twice is safe only if it is idempotent, meaning that it returns its own
 * output unchanged. The start checks this for the schema that it uses (see `INPUT_CHECK`), and the worker
 * checks it for the worker's schema.
 */
import { types } from 'node:util'
import { decodeResult } from '../../core/validation/codec.ts'
import { findOrderedLists } from '../../core/validation/list-order.ts'
import { BY_POSITION, originsOf, type Pairing, pairingAt } from '../../core/validation/list-origins.ts'
import { checkSchema, type StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import { encodeWorkValue, isSameValue } from '../rows/value.ts'

type Schema = StandardSchemaV1<unknown, unknown>
type Encoded = string | null

/**
 * True if the schema returns `expected` for the stored input. Returns a promise only if `mayBeAsync` is set.
 * Never throws.
 */
export function hasOutput(
  schema: Schema,
  stored: Encoded,
  { expected, mayBeAsync }: { readonly expected: Encoded; readonly mayBeAsync: boolean },
): boolean | Promise<boolean> {
  const isExpected = (output: unknown) => isSameValue(encodeWorkValue('input', output), expected)
  try {
    const output = checkSchema('input', schema, decodeResult(stored))
    if (!(output instanceof Promise)) return isExpected(output)
    const answer = output.then(isExpected).catch(() => false)
    // A start with a synchronous schema must stay synchronous. Such a schema can still return a promise here,
    // as zod does if a check throws. In that case, return false.
    return mayBeAsync && answer
  } catch {
    return false
  }
}

/**
 * Applies the schema to the stored input, and returns the input to pass to the job or saga. Returns
 * synchronously in the usual case, in which a synchronous schema leaves the stored input as it is.
 * @throws PAYLOAD_INVALID, or the schema's own error
 */
export function convertInput(subject: string, schema: Schema, stored: Encoded): Encoded | Promise<Encoded> {
  const checked = checkSchema(subject, schema, decodeResult(stored))
  return checked instanceof Promise ? checked.then(convert) : convert(checked)

  function convert(output: unknown): Encoded | Promise<Encoded> {
    const text = encodeWorkValue(subject, output)
    return isSameValue(text, stored) ? stored : merge(output, text)
  }

  async function merge(output: unknown, text: Encoded): Promise<Encoded> {
    const givesSameOutput = (input: Encoded) => hasOutput(schema, input, { expected: text, mayBeAsync: true })
    if (!(await givesSameOutput(text))) return withAddedFields(schema, stored, text)
    if (text === null) return null
    function withStrippedFields(lists: Pairing): Encoded {
      // Encoding the schema's output as `text` has dropped the fields whose value is undefined. Add them
      // back, so that they are not mistaken for fields that the schema has stripped.
      const converted = addMissing(decodeResult(text), output, BY_POSITION)
      return encodeWorkValue(subject, addMissing(converted, decodeResult(stored), lists))
    }
    const ordered = await findOrderedLists(schema, decodeResult(stored))
    const input = withStrippedFields({ ordered, otherwise: 'certain' })
    // Restoring a stripped field in the items of a list could make the schema convert those items twice. So
    // if the schema's output changes, restore no fields inside lists.
    return (await givesSameOutput(input)) ? input : withStrippedFields({ ordered: false, otherwise: 'none' })
  }
}

/** Returns the stored input with the fields that the schema has added in its `output`. */
export async function withAddedFields(schema: Schema, stored: Encoded, output: Encoded): Promise<Encoded> {
  const ordered = await findOrderedLists(schema, decodeResult(stored))
  return withMissingFields(stored, output, { ordered, otherwise: 'likely' })
}

/** Returns `target` with the fields that only `source` has, at any depth. */
export function withMissingFields(target: Encoded, source: Encoded, lists = BY_POSITION): Encoded {
  return encodeWorkValue('input', addMissing(decodeResult(target), decodeResult(source), lists))
}

/**
 * Adds to `target` the fields that only `source` has, at any depth, and returns `target`. `target` was
 * decoded from the store's format, so its objects are plain. It can have cycles.
 */
function addMissing(target: unknown, source: unknown, lists: Pairing, seen = new Set<unknown>()): unknown {
  if (target === undefined) return source
  if (source === undefined || seen.has(target)) return target
  if (typeof target === 'object') seen.add(target)
  if (Array.isArray(target) && Array.isArray(source))
    for (const [index, origin] of originsOf(target, source, lists).entries())
      addMissing(target[index], origin, lists, seen)
  else if (types.isMap(target) && types.isMap(source))
    for (const [key, item] of target) addMissing(item, source.get(key), pairingAt(lists, key), seen)
  else if (isPlainObject(target) && isPlainObject(source))
    for (const [key, value] of Object.entries(source)) {
      if (Object.hasOwn(target, key)) addMissing(target[key], value, pairingAt(lists, key), seen)
      // An assignment to `__proto__` would change the prototype.
      else Object.defineProperty(target, key, { value, enumerable: true })
    }
  return target
}

function isPlainObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype
}
