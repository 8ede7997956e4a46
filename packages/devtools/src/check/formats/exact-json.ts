const BIGINT_MARK = '\u0001big:'

/**
 * Parses JSON without rounding large integers. `JSON.parse` reads 9007199254740993 as ...992, so two values
 * could appear equal. Such integers become bigints here, and numbers that overflow a double are rejected.
 * @throws SyntaxError
 */
export function parseExact(text: string): unknown {
  if (!/\d{16}|[eE]\+?\d{3}/.test(text)) return JSON.parse(text)
  // The pattern also matches whole strings, so that digits inside a string stay unchanged.
  // The lookbehind skips the digits of fractions and exponents.
  const marked = text.replace(/"(?:[^"\\]|\\.)*"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g, (token) =>
    token[0] === '"' || Number.isSafeInteger(Number(token)) ? token : `"\\u0001big:${token}"`,
  )
  return JSON.parse(marked, (_, value) => {
    if (typeof value === 'number' && !Number.isFinite(value)) throw new SyntaxError('a number is too large')
    if (typeof value !== 'string' || !value.startsWith(BIGINT_MARK)) return value
    const digits = value.slice(BIGINT_MARK.length)
    return /^-?\d+$/.test(digits) ? BigInt(digits) : value
  })
}
