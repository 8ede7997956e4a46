import type { DialectName } from './dialect.ts'
import { stripQuoted } from './strip-quoted.ts'

const CANDIDATE = /\b(?:insert|update|delete|merge|replace|truncate|copy)\b/i
const WRITE = /^\s*(?:(?:insert|update|delete|merge|replace|truncate)\b|copy\b(?![\s\S]*\bto\b))/i
/** In WITH, a write opens a subquery or follows one. That excludes FOR UPDATE and the function `replace`. */
const WRITE_IN_WITH =
  /^\s*with\b[\s\S]*[()]\s*(?:(?:insert|merge|replace)\s+(?:or|into)\b|delete\s+from\b|update\b[^()]*\bset\b)/i
/** The body of a trigger contains statements that do not run now. */
const WITH_BODY = /^\s*create\b[^;]*\b(?:trigger|function|procedure)\b/i

/** True if the text has a statement that changes rows. It cannot show what a function or a procedure does. */
export function isWrite(text: unknown, dialect: DialectName = 'postgres'): boolean {
  if (typeof text !== 'string' || !CANDIDATE.test(text)) return false
  if (/^\s*(?:insert|update|delete)\b/i.test(text)) return true
  const bare = stripQuoted(text, dialect)
  return !WITH_BODY.test(bare) && bare.split(';').some((one) => WRITE.test(one) || WRITE_IN_WITH.test(one))
}
