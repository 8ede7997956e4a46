/**
 * Work can wait for weeks, and a deploy can change its schema meanwhile. The store has only the *output* of
 * the schema at the start, because a schema may have masked a secret. A worker applies its own schema to that
 * stored input. docs/reference/jobs.md states the rule, under "A schema that changes".
 *
 * The danger is a conversion that happens twice: a schema that multiplies euros by 100 would also multiply
 * the stored cents. A schema that accepts its own output unchanged can tell the two forms apart. So the start
 * checks that for its schema (see `INPUT_CHECK`), and the worker checks it for its own.
 */
import { types } from 'node:util'
import { decodeResult } from '../../core/validation/codec.ts'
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
    // as zod does if a check throws. That counts as false.
    return mayBeAsync && answer
  } catch {
    return false
  }
}

/**
 * Returns the input that the function of a job or a saga gets. Returns no promise in the usual case, in which
 * a synchronous schema leaves the stored input as it is.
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
    if (!(await givesSameOutput(text))) return withMissingFields(stored, text)
    if (text === null) return null
    function withStrippedFields(options?: MergeOptions): Encoded {
      // `text` lacks the fields that the schema has converted to undefined. They must not count as stripped.
      const converted = addMissing(decodeResult(text), output)
      return encodeWorkValue(subject, addMissing(converted, decodeResult(stored), options))
    }
    const input = withStrippedFields()
    // If the schema has sorted a list and changed its items, an item may have got the field of another one.
    return (await givesSameOutput(input)) ? input : withStrippedFields({ skipsLists: true })
  }
}

/** Returns `target` with the fields that only `source` has, at any depth. */
export function withMissingFields(target: Encoded, source: Encoded): Encoded {
  return encodeWorkValue('input', addMissing(decodeResult(target), decodeResult(source)))
}

interface MergeOptions {
  readonly skipsLists?: boolean
}

/**
 * Adds to `target` the fields that only `source` has, at any depth, and returns `target`. That value was
 * decoded from the store's format, so its objects are plain. It can have cycles.
 */
function addMissing(
  target: unknown,
  source: unknown,
  options?: MergeOptions,
  seen = new Set<unknown>(),
): unknown {
  if (target === undefined) return source
  if (seen.has(target)) return target
  if (typeof target === 'object') seen.add(target)
  if (Array.isArray(target) && Array.isArray(source) && !options?.skipsLists)
    for (const [index, item] of target.entries())
      addMissing(item, counterpartOf(target, index, source), options, seen)
  else if (types.isMap(target) && types.isMap(source))
    for (const [key, item] of target) addMissing(item, source.get(key), options, seen)
  else if (isPlainObject(target) && isPlainObject(source))
    for (const [key, value] of Object.entries(source)) {
      if (Object.hasOwn(target, key)) addMissing(target[key], value, options, seen)
      // An assignment to `__proto__` would change the prototype.
      else Object.defineProperty(target, key, { value, enumerable: true })
    }
  return target
}

/**
 * Finds one item of a list in the other form of that list. The schema may have sorted or filtered the list,
 * or changed fields of its items.
 */
function counterpartOf(target: readonly unknown[], index: number, source: readonly unknown[]): unknown {
  const item = target[index]
  if (!isPlainObject(item)) return source[index]
  const scalars = Object.entries(item).filter(([, value]) => typeof value !== 'object')
  const agrees = (other: unknown): boolean =>
    isPlainObject(other) &&
    scalars.every(([key, value]) => !Object.hasOwn(other, key) || other[key] === value)
  if (agrees(source[index])) return source[index]
  return source.find(agrees) ?? (source.length === target.length ? source[index] : undefined)
}

function isPlainObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype
}
