/** Compares a value before and after a schema has stripped some of its fields. */
import { BY_POSITION, originsOf, type Pairing, pairingAt } from '../../../core/validation/list-origins.ts'
import { isPlain } from '../../../messaging/plain-data.ts'

export interface Field {
  readonly name: string
  readonly value: unknown
  /** The names that lead to the field. Undefined inside a list, whose items can move. */
  readonly path: string | undefined
}

/** Returns the fields of `source` that `target` lacks, at any depth. Compares lists by position. */
export function missingIn(target: unknown, source: unknown): Field[] {
  const fields: Field[] = []
  fillMissing(target, source, (field) => void fields.push(field))
  return fields
}

/**
 * Calls `choose` for each field of `source` that `target` lacks, at any depth, and adds the result unless it is
 * undefined. Returns a copy, because a schema may freeze its output.
 */
export function fillMissing(
  target: unknown,
  source: unknown,
  choose: (field: Field) => unknown,
  pairing = BY_POSITION,
): unknown {
  return fill(target, source, '', pairing)

  function fill(into: unknown, from: unknown, parent: string | undefined, lists: Pairing): unknown {
    if (Array.isArray(into) && Array.isArray(from))
      return originsOf(into, from, lists).map((origin, index) => fill(into[index], origin, undefined, lists))
    if (!isPlain(into) || !isPlain(from)) return into
    const fields = new Map(Object.entries(into))
    for (const [name, value] of Object.entries(from)) {
      const path = parent === undefined ? undefined : parent + JSON.stringify(name)
      const filled = fields.has(name)
        ? fill(fields.get(name), value, path, pairingAt(lists, name))
        : choose({ name, value, path })
      if (filled !== undefined) fields.set(name, filled)
    }
    return Object.fromEntries(fields)
  }
}
