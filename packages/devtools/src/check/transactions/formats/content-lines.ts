/** Yields each trimmed line with its number, counted from 1. Skips empty lines and comments (`#` or `//`). */
export function* contentLines(lines: readonly string[]): Generator<{ line: string; number: number }> {
  let number = 0
  for (const raw of lines) {
    number++
    const line = raw.trim()
    if (line !== '' && !line.startsWith('#') && !line.startsWith('//')) yield { line, number }
  }
}
