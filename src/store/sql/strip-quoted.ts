import type { DialectName } from './dialect.ts'

/** Matches the start of a string, quoted name or comment. Ignores `$` inside a name such as `a$b$c`. */
const OPENERS: Readonly<Record<'sqlite' | 'postgres', RegExp>> = {
  sqlite: /['"`[]|--|\/\*/g,
  postgres: /['"]|--|\/\*|(?<![\w$\u0080-\uffff])\$(?:[a-z_\u0080-\uffff][\w\u0080-\uffff]*)?\$/gi,
}

/** Matches the prefix of an escape string, in which a backslash escapes a quote: `E'it\'s'`. */
const ESCAPES = /(?<![\w$\u0080-\uffff])e$/i

/**
 * Replaces each string, quoted name and comment with a space, so that callers can search for keywords.
 *
 * PostgreSQL has nested comments, escape strings and dollar quotes. SQLite allows names in brackets and
 * backticks. Assumes that `standard_conforming_strings` is on, which is the default. An unterminated string
 * or comment extends to the end of the text.
 */
export function stripQuoted(text: string, dialect: DialectName): string {
  const isSqlite = dialect === 'sqlite'
  const opener = OPENERS[isSqlite ? 'sqlite' : 'postgres']
  let stripped = ''
  let from = 0
  opener.lastIndex = 0
  for (let match = opener.exec(text); match !== null; match = opener.exec(text)) {
    const { 0: begin, index } = match
    stripped += `${text.slice(from, index)} `
    from = endOf(text, { begin, index, isSqlite })
    opener.lastIndex = from
  }
  return stripped + text.slice(from)
}

function endOf(
  text: string,
  { begin, index, isSqlite }: { readonly begin: string; readonly index: number; readonly isSqlite: boolean },
): number {
  const inside = index + begin.length
  if (begin === '--') {
    const end = indexAfter(text, '\n', inside)
    return isSqlite ? end : inside + indexAfter(text.slice(inside, end), '\r', 0)
  }
  if (begin === '/*') return isSqlite ? indexAfter(text, '*/', inside) : endOfNested(text, inside)
  if (begin === '[') return indexAfter(text, ']', inside)
  // A doubled quote needs no special case: 'it''s' is stripped as two adjacent strings.
  if (begin !== "'" || isSqlite || !ESCAPES.test(text.slice(Math.max(0, index - 2), index)))
    return indexAfter(text, begin, inside)
  for (let at = inside; at < text.length; at++) {
    if (text[at] === '\\') at++
    else if (text[at] === "'") {
      if (text[at + 1] !== "'") return at + 1
      at++
    }
  }
  return text.length
}

function endOfNested(text: string, inside: number): number {
  const edge = /\/\*|\*\//g
  edge.lastIndex = inside
  let depth = 1
  for (let match = edge.exec(text); match !== null; match = edge.exec(text)) {
    depth += match[0] === '/*' ? 1 : -1
    if (depth === 0) return edge.lastIndex
  }
  return text.length
}

function indexAfter(text: string, end: string, from: number): number {
  const at = text.indexOf(end, from)
  return at < 0 ? text.length : at + end.length
}
