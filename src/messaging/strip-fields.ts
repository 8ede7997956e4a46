import { HoldfastError } from '../core/errors/errors.ts'
import type { StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import type { Steps } from '../store/transaction/steps.ts'
import { neededFields } from './needed-fields.ts'
import { givesResult, isPlain } from './plain-data.ts'

/**
 * Removes from `given` the fields that the schema has stripped from its `output`. If the output does not
 * show that, for example because the schema renames a field, keeps the fields that the schema needs.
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
  const reduction = { subject, isComplete: true }
  const reduced = reduce(reduction, given, output)
  if (reduced !== given && !(yield* givesResult(schema, reduced, output)))
    return yield* neededFields(schema, given, output)
  return reduction.isComplete ? reduced : yield* neededFields(schema, reduced, output)
}

/**
 * True if `stripFields` would certainly remove nothing from the JSON of `given`. This is the usual case, and much cheaper
 * to find out, because it needs no copy.
 */
export function keepsAllFields(given: unknown, output: unknown): boolean {
  if (typeof given !== 'object' || given === null) return true
  if ('toJSON' in given) return given.toJSON === Date.prototype.toJSON
  if (Array.isArray(given))
    return (
      Array.isArray(output) &&
      output.length === given.length &&
      given.every((item, i) => keepsAllFields(item, output[i]))
    )
  if (!isPlain(output)) return false
  for (const name in given) {
    const field = (given as Record<string, unknown>)[name]
    if (field !== undefined && !(Object.hasOwn(output, name) && keepsAllFields(field, output[name])))
      return false
  }
  return true
}

interface Reduction {
  readonly subject: string
  /** False if the schema has converted an object to something whose fields cannot be compared with it. */
  isComplete: boolean
}

/** Returns the same object if nothing in it was removed. */
function reduce(reduction: Reduction, given: unknown, output: unknown): unknown {
  if (given === output) return given
  if (Array.isArray(given)) {
    if (!Array.isArray(output) || output.length !== given.length) return uncompared(reduction, given)
    const items = given.map((item, i) => reduce(reduction, item, output[i]))
    return items.every((item, i) => item === given[i]) ? given : items
  }
  if (typeof given !== 'object' || given === null || !(isPlain(output) || isCopyOf(given, output)))
    return uncompared(reduction, given)
  const all = Object.entries(given)
  const kept = all.flatMap(([name, value]) =>
    Object.hasOwn(output, name) ? [[name, reduce(reduction, value, output[name])] as const] : [],
  )
  if (kept.length === all.length && kept.every(([, value], i) => value === all[i]?.[1])) return given
  if (isPlain(output)) return Object.fromEntries(kept)
  const message = `the schema cannot strip fields from an instance of ${given.constructor.name}; copy its fields into a plain object`
  throw new HoldfastError('PAYLOAD_INVALID', { subject: reduction.subject, issues: [{ path: '$', message }] })
}

function uncompared(reduction: Reduction, given: unknown): unknown {
  if (Array.isArray(given) || isPlain(given)) reduction.isComplete = false
  return given
}

/** True if the schema has returned an object of its input's class, as Joi does. */
function isCopyOf(given: object, output: unknown): output is Record<string, unknown> {
  return (
    !ArrayBuffer.isView(given) &&
    Object(output) === output &&
    Object.getPrototypeOf(output) === Object.getPrototypeOf(given)
  )
}
