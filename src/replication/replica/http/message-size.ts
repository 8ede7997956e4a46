/**
 * `JSON.parse` needs about twenty times the size of a text that consists of small objects, so a limit in bytes does not
 * protect the heap. This also limits the number of values, before they are parsed.
 */
import { ENVELOPE_NESTING_MAX } from '../../../core/validation/nesting.ts'
import { PEER_MESSAGE_BYTES_MAX } from '../peer-link.ts'

/** An object, an array or a property counts as one, and each further member as a quarter. */
const VALUES_MAX = 1_000_000

export function isTooLarge(json: string): boolean {
  if (json.length > PEER_MESSAGE_BYTES_MAX) return true
  let values = 0
  let depth = 0
  for (let i = 0; i < json.length && values <= VALUES_MAX && depth <= ENVELOPE_NESTING_MAX; i++) {
    const char = json[i]
    if (char === '"') i = endOfString(json, i)
    else if (char === ',') values += 0.25
    else if (char === ':') values += 1
    else if (char === '}' || char === ']') depth -= 1
    else if (char === '{' || char === '[') {
      values += 1
      depth += 1
    }
  }
  return values > VALUES_MAX || depth > ENVELOPE_NESTING_MAX
}

function endOfString(json: string, start: number): number {
  let end = start + 1
  while (end < json.length && json[end] !== '"') end += json[end] === '\\' ? 2 : 1
  return end
}
