/** Finds the integers in a JSON text that `JSON.parse` would round. The browser app uses this file too. */

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g

/** Puts the integers beyond 2^53 in quotes. */
export function quoteUnsafeIntegers(json: string): string {
  return json.replace(TOKEN, (token) =>
    /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token,
  )
}

export function hasUnsafeInteger(json: string): boolean {
  return quoteUnsafeIntegers(json) !== json
}

/**
 * Like `quoteUnsafeIntegers`, but keeps an integer that JavaScript would write with the same digits again, so that its
 * own large numbers stay numbers. `json` must be valid.
 */
export function quoteRoundedIntegers(json: string): string {
  if (!/\d{16}/.test(json)) return json
  return json.replace(TOKEN, (token) =>
    /^-?\d{16,}$/.test(token) && String(Number(token)) !== token ? `"${token}"` : token,
  )
}
