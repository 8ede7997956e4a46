import { malformedHistory } from '../errors.ts'

/** The text of one JSON value, and the line on which it begins. */
export interface JsonItem {
  readonly json: string
  readonly line: number
}

/** Returns whether the text starts with a JSON array. elle-cli stores all events in one array. */
export function beginsArray(text: string): boolean {
  return /^\uFEFF?\s*\[/.test(text)
}

/**
 * Splits a JSON array into the texts of its items, without parsing them. Each item keeps its line number for
 * error messages.
 * @throws HISTORY_MALFORMED if the array is not closed, or text follows it
 */
export function* itemsOf(text: string): Generator<JsonItem> {
  // A string is one token, so brackets and commas inside strings are ignored.
  const tokens = /"(?:[^"\\]|\\.)*"|[[\]{},\n]|[^\s"[\]{},]+/g
  let [line, began, depth, items] = [1, 1, 0, 0]
  let from: number | undefined
  let closed = false
  for (const { 0: token, index } of text.replace(/^\uFEFF/, ' ').matchAll(tokens)) {
    if (token === '\n') line++
    else if (closed) throw malformedHistory(line, 'unexpected text follows the array of events')
    else if (depth === 0) depth = 1
    else if (depth === 1 && (token === ',' || token === ']')) {
      if (from !== undefined) yield { json: text.slice(from, index), line: began }
      else checkEmptyArray(token, items, line)
      from = undefined
      items++
      closed = token === ']'
    } else {
      if (from === undefined) [from, began] = [index, line]
      depth += depthChange(token)
    }
  }
  if (!closed) throw malformedHistory(line, '"]" is missing: the array of events is cut off')
}

/** An item may be missing only before the "]" of an empty array. */
function checkEmptyArray(token: string, items: number, line: number): void {
  if (token === ',' || items > 0) throw malformedHistory(line, `an event is missing before "${token}"`)
}

function depthChange(token: string): number {
  if (token === '[' || token === '{') return 1
  return token === ']' || token === '}' ? -1 : 0
}
