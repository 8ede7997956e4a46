import { isDeepStrictEqual } from 'node:util'
import { HoldfastError } from '../core/errors/errors.ts'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import { type Steps, wait } from '../store/transaction/steps.ts'

/**
 * Removes from `given` the fields that the schema has stripped from its `output`. If removing them would
 * change the schema's result, for example because the schema renames a field, returns `given` unchanged.
 *
 * The output cannot be stored instead, because each consumer applies the schema's transformations again.
 * @throws PAYLOAD_INVALID if the schema has stripped a field from a class instance, which cannot be copied without it
 */
export function* stripFields(
  subject: string,
  schema: StandardSchemaV1,
  given: unknown,
  output: unknown,
): Steps<unknown> {
  const reduced = reduce(subject, given, output)
  if (reduced === given) return given
  try {
    const again = yield* wait(schema['~standard'].validate(copyOf(reduced)))
    return again.issues === undefined && isSame(again.value, output) ? reduced : given
  } catch {
    return given // a transformation needs one of the fields, or the results cannot be compared
  }
}

/** Returns the same object if nothing in it was removed. */
function reduce(subject: string, given: unknown, output: unknown): unknown {
  if (given === output) return given
  if (Array.isArray(given)) {
    if (!Array.isArray(output) || output.length !== given.length) return given
    const items = given.map((item, i) => reduce(subject, item, output[i]))
    return items.every((item, i) => item === given[i]) ? given : items
  }
  if (typeof given !== 'object' || given === null || !(isPlain(output) || isCopyOf(given, output)))
    return given
  const all = Object.entries(given)
  const kept = all.flatMap(([name, value]) =>
    Object.hasOwn(output, name) ? [[name, reduce(subject, value, output[name])] as const] : [],
  )
  if (kept.length === all.length && kept.every(([, value], i) => value === all[i]?.[1])) return given
  if (isPlain(output)) return Object.fromEntries(kept)
  const message = `the schema cannot strip fields from an instance of ${given.constructor.name}; copy its fields into a plain object`
  throw new HoldfastError('PAYLOAD_INVALID', { subject, issues: [{ path: '$', message }] })
}

/** True if the schema has returned an object of its input's class, as Joi does. */
function isCopyOf(given: object, output: unknown): output is Record<string, unknown> {
  return (
    !ArrayBuffer.isView(given) &&
    Object(output) === output &&
    Object.getPrototypeOf(output) === Object.getPrototypeOf(given)
  )
}

/** Copies the value, because a schema may mutate its input. */
function copyOf(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyOf)
  return isPlain(value)
    ? Object.fromEntries(Object.entries(value).map(([name, one]) => [name, copyOf(one)]))
    : value
}

/**
 * @throws if a value contains a class instance without `toJSON`, because its private fields cannot be
 * compared
 */
function isSame(a: unknown, b: unknown): boolean {
  const visible = (_: string, value: unknown): unknown => {
    if (typeof value === 'bigint') return String(value)
    if (value instanceof Map || value instanceof Set || value instanceof Uint8Array) return [...value]
    if (Object(value) !== value || Array.isArray(value) || isPlain(value)) return value
    throw new TypeError('cannot compare the value')
  }
  return isDeepStrictEqual(a, b) && JSON.stringify(a, visible) === JSON.stringify(b, visible)
}

export function isPlain(value: unknown): value is Record<string, unknown> {
  return (
    typeof value === 'object' &&
    value !== null &&
    Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) === null
  )
}
