/**
 * Makes generated values, such as ids and random tokens, comparable between runs.
 *
 * Each generated value is first *marked*: wrapped in two special characters. When the whole outcome is known,
 * each mark is replaced by a name that depends only on where the value occurs. A value that has the same role
 * in two runs therefore gets the same name.
 */

/** Unicode private-use characters, which JSON does not escape. */
const BEGIN = '\uE000'
const END = '\uE001'
const MARK = /\uE000([^\uE001]*)\uE001/g

export function mark(id: string): string {
  return `${BEGIN}${id}${END}`
}

export function unmarked(text: string): string {
  return text.replace(MARK, '$1')
}

export function isMarked(text: string): boolean {
  return text.includes(BEGIN)
}

/**
 * How many times `nameMarks` refines the names. In round 1, the name of an id depends on the rows that
 * contain it. Each further round also covers related rows, such as the customer of an order.
 */
const ROUNDS = 3

/**
 * Replaces each generated value with a name that is stable across runs. For example, a new order gets the
 * same name whether its id is 17 or 18. Two values with the same role also share a name.
 *
 * @see Weisfeiler, Leman 1968, color refinement
 */
export function nameMarks(lines: readonly string[]): readonly string[] {
  const places = new Map<string, Set<number>>()
  for (const [at, line] of lines.entries()) {
    if (!isMarked(line)) continue
    for (const [, id = ''] of line.matchAll(MARK)) places.set(id, (places.get(id) ?? new Set()).add(at))
  }
  if (places.size === 0) return lines
  let names = new Map<string, string>()
  for (let round = 0; round < ROUNDS; round += 1) {
    const next = new Map<string, string>()
    for (const [id, at] of places) {
      const around = [...at].map((line) =>
        (lines[line] as string).replace(MARK, (_, other) => (other === id ? '*' : (names.get(other) ?? ''))),
      )
      next.set(id, `#${hash(around.sort().join('\n'))}`)
    }
    names = next
  }
  return lines.map((line) => (isMarked(line) ? line.replace(MARK, (_, id) => names.get(id) ?? '') : line))
}

/** A non-cryptographic hash. It combines two FNV-style hashes to make accidental collisions unlikely. */
function hash(text: string): string {
  let a = 0x811c9dc5
  let b = 0x01000193
  for (let i = 0; i < text.length; i++) {
    a = Math.imul(a ^ text.charCodeAt(i), 0x01000193)
    b = Math.imul(b ^ text.charCodeAt(i), 0x85ebca6b)
  }
  return ((a >>> 0).toString(36) + (b >>> 0).toString(36)).padStart(12, '0')
}
