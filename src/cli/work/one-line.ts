/** Collapses whitespace and shortens the text to `maxLength` characters. */
export function truncateToLine(text: string, maxLength = 80): string {
  const flat = text.replaceAll(/\s+/g, ' ')
  return flat.length > maxLength ? `${flat.slice(0, maxLength - 1)}…` : flat
}
