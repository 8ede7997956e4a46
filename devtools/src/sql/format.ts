/** Formats SQL for comparisons and reports. It works on tokens where possible, to preserve the original text. */
import { cachedByText, printSql, type SqlNode, type Token, tokensOf } from './parser.ts'

function joined(tokens: readonly Token[]): string {
  return tokens.map(({ space, text }) => space + text).join('')
}

/** Removes comments, such as tracing tags. */
export const withoutComments = cachedByText((text) => {
  if (!text.includes('--') && !text.includes('/*')) return text.trim()
  const tokens = tokensOf(text)
  // The line break after a `--` comment is not part of the comment token, so it is preserved.
  return joined(tokens.map((token) => (token.kind === 'comment' ? { ...token, text: ' ' } : token))).trim()
})

/** Returns a fingerprint of the SQL that ignores its values and the lengths of value lists. */
export const shapeOf = cachedByText((text) =>
  tokensOf(text)
    .flatMap((token) => (token.kind === 'comment' ? [] : token.kind === 'other' ? token.text : '?'))
    .join(' ')
    .replaceAll('- ?', '?')
    .replace(/\?( , \?)+/g, '?'),
)

/** Returns the literals of the SQL as they are written. */
export function literalsOf(text: string): string[] {
  return tokensOf(text).flatMap((token) => (token.kind === 'constant' ? token.text : []))
}

/** Replaces `$1`, `$2` and so on by the given texts. */
export function withValues(text: string, values: readonly string[]): string {
  if (values.length === 0) return text
  return joined(
    tokensOf(text).map((token) =>
      token.kind === 'parameter'
        ? { ...token, text: values[Number(token.text.slice(1)) - 1] ?? token.text }
        : token,
    ),
  )
}

export function conditionText(condition: SqlNode | undefined, values: readonly string[]): string {
  try {
    return condition === undefined ? '' : withValues(printSql(condition), values)
  } catch {
    return '…' // The printer does not know every kind of expression.
  }
}

/** The maximum length of a column list, in characters. */
const MAX_LIST_LENGTH = 60

/** Replaces long column lists, which ORMs generate, with `…`. */
export function abbreviated(text: string): string {
  const tokens = tokensOf(text)
  const word = (at: number): string => tokens[at]?.text.toLowerCase() ?? ''
  const kept: Token[] = []
  let isInsert = false
  for (let at = 0; at < tokens.length; at += 1) {
    kept.push(tokens[at] as Token)
    isInsert = word(at) === 'insert' || (isInsert && !['select', 'conflict', ';'].includes(word(at)))
    const isList = ['select', 'returning'].includes(word(at)) || (isInsert && word(at) === '(')
    if (!isList) continue
    const end = endOfList(tokens, at + 1)
    if (joined(tokens.slice(at + 1, end)).length <= MAX_LIST_LENGTH) continue
    kept.push({ kind: 'other', text: '…', space: word(at) === '(' ? '' : ' ' })
    at = end - 1
  }
  return joined(kept)
}

/** Returns the index of the FROM, the semicolon or the closing parenthesis that ends a list. */
function endOfList(tokens: readonly Token[], start: number): number {
  let depth = 0
  for (let at = start; at < tokens.length; at += 1) {
    const word = tokens[at]?.text.toLowerCase()
    if (depth === 0 && (word === 'from' || word === ';' || word === ')')) return at
    depth += word === '(' ? 1 : word === ')' ? -1 : 0
  }
  return tokens.length
}
