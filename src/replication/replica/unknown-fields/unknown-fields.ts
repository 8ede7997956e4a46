/**
 * A member with newer code can store fields that this member's schema strips. `update` passes these *unknown fields*
 * to the application's function, and stores those that the function returns.
 *
 * A returned field is recognized by its name and value, not by its path, because its object may have moved to another
 * position, list or key. Any other undeclared field comes from the caller, and is stripped as usual.
 */
import { isDeepStrictEqual } from 'node:util'
import { canonicalJson } from '../../../core/validation/json.ts'
import { findOrderedLists } from '../../../core/validation/list-order.ts'
import { checkSchema } from '../../../core/validation/standard-schema.ts'
import type { Collection } from '../collection.ts'
import { latest, versionsOf } from '../policy.ts'
import type { RecordState } from '../record-state.ts'
import type { ResolvedReplica } from '../replica-options.ts'
import { encodeValue, readInput } from '../values.ts'
import { type Field, fillMissing, missingIn } from './missing-fields.ts'

/** Calls `change` with the record's value, and returns the JSON to store. */
export async function changeKeepingUnknown(
  options: ResolvedReplica,
  collection: Collection,
  state: RecordState,
  change: (input: unknown) => Promise<unknown>,
): Promise<unknown> {
  const encode = (value: unknown) => encodeValue(collection, value, Number.POSITIVE_INFINITY)
  const { input, source, siblings } = await readInput(collection, state)
  if (collection.schema === undefined) return encode(await change(input))

  const unknown = await strippedFields(collection, source)
  const identities = new Set(unknown.map(identityOf))
  const byPath = new Map(unknown.map(({ path, value }) => [path, value]))
  const names = new Set(unknown.map(({ name }) => name))
  const lost: Field[] = []
  const restored = new Set<string>()
  function restore(field: Field): unknown {
    restored.add(identityOf(field))
    if (identities.has(identityOf(field))) return field.value
    // The schema's output lacks this field, although a write would not strip it. It could be a renamed field
    // or an unknown one, so do not restore it, and warn if it is lost.
    lost.push(field)
    return undefined
  }
  const isInList = unknown.some(({ path }) => path === undefined)
  // Skip the expensive probing of the schema's list order if `input` already has every stored field.
  const ordered = missingIn(input, source).length === 0 || (await findOrderedLists(collection.schema, source))
  const otherwise = isInList ? 'certain' : 'likely'
  const whole = fillMissing(input, structuredClone(source), restore, { ordered, otherwise })
  // If the input is the stored value itself, no fields were stripped.
  if (input !== source) lost.push(...unknown.filter((field) => !restored.has(identityOf(field))))

  const changed = await change(whole)
  const overwritten = new Set<string>()
  const json = fillMissing(await encode(changed), JSON.parse(JSON.stringify(changed)), (field) => {
    if (!names.has(field.name)) return undefined
    if (identities.has(identityOf(field))) return field.value
    overwritten.add(field.name)
    return field.path === undefined ? undefined : byPath.get(field.path)
  })

  lost.push(...unknown.filter(({ name }) => overwritten.has(name)))
  for (const sibling of siblings) lost.push(...(await strippedFields(collection, sibling)))
  warnUnlessKept(options, collection, lost, json)
  return json
}

/**
 * Warns if a `put` has overwritten fields that this member's schema does not declare. `json` is the written
 * value, and `before` and `after` are the record's states around the write.
 */
export async function warnOfReplacedFields(
  options: ResolvedReplica,
  collection: Collection,
  { before, after, json }: { before: RecordState; after: RecordState; json: unknown },
): Promise<void> {
  const { schema, merge } = collection
  if (schema === undefined || warned.has(collection)) return
  const alive = before.alive.filter(
    (dot) => !after.alive.some(({ replica, count }) => replica === dot.replica && count === dot.count),
  )
  const replaced =
    merge === 'last-writer-wins'
      ? [latest(versionsOf(before, merge))]
      : versionsOf({ ...before, alive }, merge)
  const fields = await Promise.all(replaced.map((version) => strippedFields(collection, version?.value)))
  warnUnlessKept(options, collection, fields.flat(), json)
}

const warned = new WeakSet<Collection>()

function warnUnlessKept(
  { log }: ResolvedReplica,
  collection: Collection,
  fields: readonly Field[],
  json: unknown,
): void {
  if (fields.length === 0 || warned.has(collection)) return
  const kept = new Set(identitiesIn(json))
  const lost = new Set(fields.filter((field) => !kept.has(identityOf(field))).map(({ name }) => name))
  if (lost.size === 0) return
  warned.add(collection)
  log.warn(
    "a write has removed fields that this member's schema does not declare; " +
      'if newer code needs them, use a schema that keeps unknown fields, such as z.looseObject',
    { collection: collection.name, fields: [...lost].sort() },
  )
}

/** Returns the fields of a stored value that a write of this member would strip. */
async function strippedFields(collection: Collection, stored: unknown): Promise<Field[]> {
  const { name, schema } = collection
  if (schema === undefined || stored === undefined) return []
  const parse = () => checkSchema(name, schema, structuredClone(stored))
  try {
    const output = await parse()
    if (missingIn(output, stored).length === 0) return []
    // `encodeValue` strips fields only if doing so leaves the schema's output unchanged. A generated default,
    // such as a random id, would make every output differ, so fill in such defaults first.
    const isStable = isDeepStrictEqual(output, await parse())
    const input = isStable
      ? stored
      : fillMissing(stored, output, ({ value }) => value, {
          ordered: await findOrderedLists(schema, stored),
          otherwise: 'likely',
        })
    return missingIn(await encodeValue(collection, input, Number.POSITIVE_INFINITY), stored)
  } catch {
    return [] // `put` may replace a value that this member cannot read
  }
}

function identityOf({ name, value }: Omit<Field, 'path'>): string {
  return canonicalJson([name, value])
}

function identitiesIn(json: unknown): string[] {
  if (typeof json !== 'object' || json === null) return []
  return Object.entries(json).flatMap(([name, value]) => [
    identityOf({ name, value }),
    ...identitiesIn(value),
  ])
}
