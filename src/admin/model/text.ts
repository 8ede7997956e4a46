/** The rules for the texts of filters, for both the server and the studio's browser app. */

export const TEXT_LENGTH_MAX = 1_000

/** True if one of the texts contains `search`, ignoring case. */
export function matchesSearch(search: string, ...texts: readonly (string | null)[]): boolean {
  const needle = search.toLowerCase()
  return texts.some((text) => text?.toLowerCase().includes(needle))
}
