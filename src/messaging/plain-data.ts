/** Copies and compares the inputs and results of schemas. */
import { isDeepStrictEqual } from 'node:util'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import { type Steps, wait } from '../store/transaction/steps.ts'

/** True if the schema accepts `input`, and its result provably equals `output`. */
export function* givesResult(schema: StandardSchemaV1, input: unknown, output: unknown): Steps<boolean> {
  try {
    const again = yield* wait(schema['~standard'].validate(copyOf(input)))
    return again.issues === undefined && isSame(again.value, output)
  } catch {
    return false // a transformation needs a missing field, or the results cannot be compared
  }
}

/** Copies an object. `change` returns a field's new value, or nothing to leave the field out. */
export function mapFields(
  value: Record<string, unknown>,
  change: (name: string, field: unknown) => [] | [unknown],
): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(value).flatMap(([name, field]) => change(name, field).map((changed) => [name, changed])),
  )
}

/** Copies the value, because a schema may mutate its input. */
export function copyOf(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyOf)
  return isPlain(value) ? mapFields(value, (_, field) => [copyOf(field)]) : value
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
