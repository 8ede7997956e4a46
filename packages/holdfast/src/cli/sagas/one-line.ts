/** Collapses whitespace and shortens the text to `lengthMax` characters. */
export function truncateToLine(text: string, lengthMax = 80): string {
  const flat = text.replaceAll(/\s+/g, ' ')
  return flat.length > lengthMax ? `${flat.slice(0, lengthMax - 1)}…` : flat
}
