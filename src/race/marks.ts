/**
 * Generated values have other texts in every run, but they play the same part. A mark stands for such a value until all of an
 * outcome is known; then it gets a name that depends only on where the value occurs.
 */

/** Characters for private use, which JSON does not escape. */
const [BEGIN, END] = ['\uE000', '\uE001']
export const MARK = /\uE000([^\uE001]*)\uE001/g

export function mark(id: string): string {
  return `${BEGIN}${id}${END}`
}

export function isMarked(text: string): boolean {
  return text.includes(BEGIN)
}

/** Rounds in which a name learns from the lines around the value, and from the lines around these. */
const ROUNDS = 3

/**
 * Replaces each mark by a name. Equal values get equal names, and two outcomes get the same lines if one renaming of the
 * values turns one outcome into the other. Values that occur in the same way get the same name, so they can be swapped. Pure.
 *
 * @see Weisfeiler, Leman 1968, colour refinement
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

/** FNV-1a over UTF-16, twice with different starts: names only have to differ. */
function hash(text: string): string {
  let [a, b] = [0x811c9dc5, 0x01000193]
  for (let i = 0; i < text.length; i++) {
    a = Math.imul(a ^ text.charCodeAt(i), 0x01000193)
    b = Math.imul(b ^ text.charCodeAt(i), 0x85ebca6b)
  }
  return ((a >>> 0).toString(36) + (b >>> 0).toString(36)).padStart(12, '0')
}
