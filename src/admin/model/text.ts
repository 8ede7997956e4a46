/** The rules for the texts of filters, for both the server and the studio's browser app. */

export const TEXT_LENGTH_MAX = 1_000

/** True if one of the texts contains `search`, ignoring case. */
export function matchesSearch(search: string, ...texts: readonly (string | null)[]): boolean {
  const needles = spellingsOf(search.toLowerCase())
  return texts.some((text) => needles.some((needle) => text?.toLowerCase().includes(needle)))
}

/** Inputs and payloads are stored as JSON, in which quotes, backslashes and line breaks are escaped. */
export function spellingsOf(search: string): string[] {
  return [...new Set([search, JSON.stringify(search).slice(1, -1)])]
}
