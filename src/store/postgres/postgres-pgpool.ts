/** Keeps Pgpool-II from sending Holdfast's own reads to a standby. For other proxies, see ../on-primary.ts. */

const NO_LOAD_BALANCE = '/*NO LOAD BALANCE*/'

/**
 * Matches a read of Holdfast's tables, or of the server's identity. The application's reads do not match, so
 * Pgpool-II still balances them. It sends reads of the system catalogs to the primary anyway.
 */
const OWN_READ = /^[\s(]*(?:select|with)\b.*?(?:"holdfast_|pg_postmaster_start_time)/s

const sentTexts = new Map<string, string>()
const TEXTS_MAX = 2_000
const TEXT_LENGTH_MAX = 20_000

/** Returns the text to send, which begins with Pgpool-II's comment if the statement is such a read. */
export function markOwnRead(text: string): string {
  const known = sentTexts.get(text)
  if (known !== undefined) return known
  const sent = OWN_READ.test(text) ? NO_LOAD_BALANCE + text : text
  // Some texts vary with their input, and must not keep the frequent ones out of the cache.
  if (sentTexts.size >= TEXTS_MAX) sentTexts.clear()
  if (text.length <= TEXT_LENGTH_MAX) sentTexts.set(text, sent)
  return sent
}
