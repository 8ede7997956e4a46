/** Compares a value before and after a schema has stripped some of its fields. */
import { isPlain } from '../../../messaging/strip-fields.ts'

export interface Field {
  readonly name: string
  readonly value: unknown
  /** The names that lead to the field. Undefined inside a list, whose items can move. */
  readonly path: string | undefined
}

/** Returns the fields of `source` that `target` lacks, at any depth. */
export function missingIn(target: unknown, source: unknown): Field[] {
  const fields: Field[] = []
  fillMissing(target, source, (field) => void fields.push(field))
  return fields
}

/**
 * Calls `choose` for each field of `source` that `target` lacks, at any depth, and adds the result unless it is
 * undefined. Returns a copy, because a schema may freeze its output.
 */
export function fillMissing(target: unknown, source: unknown, choose: (field: Field) => unknown): unknown {
  return fill(target, source, '')

  function fill(into: unknown, from: unknown, parent: string | undefined): unknown {
    if (Array.isArray(into) && Array.isArray(from))
      return originsOf(into, from).map((origin, index) => fill(into[index], origin, undefined))
    if (!isPlain(into) || !isPlain(from)) return into
    const fields = new Map(Object.entries(into))
    for (const [name, value] of Object.entries(from)) {
      const path = parent === undefined ? undefined : parent + JSON.stringify(name)
      const filled = fields.has(name) ? fill(fields.get(name), value, path) : choose({ name, value, path })
      if (filled !== undefined) fields.set(name, filled)
    }
    return Object.fromEntries(fields)
  }
}

/**
 * Returns the item of `sources` from which each item was parsed. Positions alone would give an item the fields of
 * another if the schema sorts or filters the list. If the schema has also changed an item's values, its source is the
 * first of the most similar ones that are left.
 */
function originsOf(items: readonly unknown[], sources: readonly unknown[]): unknown[] {
  // Plain values have no fields to restore.
  if (items.every((item) => Object(item) !== item)) return [...items]
  const unused = [...sources]
  const matches = items.map((item) => {
    const index = unused.findIndex((source) => agrees(item, source))
    return index < 0 ? undefined : unused.splice(index, 1)[0]
  })
  return matches.map((match, i) => {
    if (match !== undefined) return match
    const scores = unused.map((source) => countCommonValues(items[i], source))
    return unused.splice(scores.indexOf(Math.max(...scores)), 1)[0]
  })
}

/** Ignores case and spaces, which schemas often normalize. */
function countCommonValues(parsed: unknown, source: unknown): number {
  const normalize = (value: unknown) => (typeof value === 'string' ? value.trim().toLowerCase() : value)
  if (!isPlain(parsed)) return Number(agrees(normalize(parsed), normalize(source)))
  return Object.entries(parsed).reduce(
    (sum, [name, value]) => sum + countCommonValues(value, Object(source)[name]),
    0,
  )
}

/** True if the values that both sides have are equal, apart from coercions. */
function agrees(parsed: unknown, source: unknown): boolean {
  if (parsed === undefined || source === undefined) return true
  if (parsed instanceof Date) return parsed.getTime() === new Date(source as string).getTime()
  if (Object(parsed) !== parsed) return Object(source) !== source && String(parsed) === String(source)
  return Object.entries(parsed as object).every(([name, value]) => agrees(value, Object(source)[name]))
}
