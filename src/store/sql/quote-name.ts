/** Quotes an SQL identifier for PostgreSQL or SQLite. */
export function quoteName(name: string): string {
  return `"${name.replaceAll('"', '""')}"`
}
