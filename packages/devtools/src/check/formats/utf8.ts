import { malformedHistory } from '../errors.ts'

const NEWLINE = 10
const decoder = new TextDecoder('utf-8', { fatal: true })

/**
 * Decodes UTF-8. Rejects invalid bytes, because a replacement character could make two keys appear equal.
 * `line` is the line number of the first byte.
 * @throws HISTORY_MALFORMED with the line of the invalid bytes
 */
export function decodeUtf8(bytes: Uint8Array, line = 1): string {
  try {
    return decoder.decode(bytes)
  } catch {
    throw malformedHistory(line + linesBeforeFault(bytes), 'the text is not valid UTF-8')
  }
}

/**
 * Counts the lines before the first invalid line. Each line can be decoded separately, because in UTF-8 the
 * newline byte is never part of another character.
 */
function linesBeforeFault(bytes: Uint8Array): number {
  for (let [from, lines] = [0, 0]; ; lines++) {
    const end = bytes.indexOf(NEWLINE, from)
    try {
      decoder.decode(bytes.subarray(from, end < 0 ? bytes.length : end))
    } catch {
      return lines
    }
    if (end < 0) return lines
    from = end + 1
  }
}
