/** Escapes `$` too, so that a name cannot end the surrounding block. */
export function literal(text: string): string {
  const quoted = text.replaceAll("'", "''")
  return /[\\$]/.test(text) ? `E'${quoted.replaceAll('\\', '\\\\').replaceAll('$', '\\x24')}'` : `'${quoted}'`
}
