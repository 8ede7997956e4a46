import { printableLine } from './printable.ts'

/** Quotes a name for a POSIX shell if necessary, so that a printed command is safe to paste. */
export function shellWord(text: string): string {
  if (/^[\w@%+=:,./-]+$/.test(text)) return text
  if (printableLine(text) === text) return `'${text.replaceAll("'", `'\\''`)}'`
  // Output escapes control characters, so the shell has to produce them. Older shells lack `$'…'`, but a command
  // substitution would drop a final line break.
  const escaped = text.replace(/[^\w@+=:,./]/gu, (character) =>
    [...Buffer.from(character)].map((byte) => `\\${byte.toString(8).padStart(3, '0')}`).join(''),
  )
  return text.endsWith('\n') ? `$'${escaped}'` : `"$(printf '${escaped}')"`
}

/** Returns an option with its value. A value that begins with a hyphen would otherwise be read as another option. */
export function shellOption(name: string, value: string): string {
  return `--${name}${value.startsWith('-') ? '=' : ' '}${shellWord(value)}`
}
