/** Infers from SQL text whether a statement writes or commits. */
import { maskLiterals } from './sql-text.ts'

const WRITES = /\b(insert|update|delete|merge)\b/i

export function writesOrCommits(text: string): boolean {
  const bare = maskLiterals(text)
  if (/^\s*(commit|end)\b/i.test(bare)) return true
  return /^\s*(insert|update|delete|merge|with)\b/i.test(bare) && WRITES.test(bare)
}

/**
 * True if the SQL may write and can be wrapped in BEGIN and COMMIT. False if it includes commands such as
 * COMMIT or VACUUM, which end a transaction or fail inside one.
 */
export function commitsItself(text: string, volatileFunctions: ReadonlySet<string>): boolean {
  const statements = maskLiterals(text.replace(/(\$(?:[a-z_]\w*)?\$)[\s\S]*?\1/gi, "''"))
    .split(';')
    .filter((statement) => statement.trim() !== '')
  return (
    statements.every((statement) =>
      /^\s*(insert|update|delete|merge|with|select|call|do)\b/i.test(statement),
    ) && statements.some((statement) => mayWrite(statement, volatileFunctions))
  )
}

function mayWrite(bare: string, volatileFunctions: ReadonlySet<string>): boolean {
  if (/^\s*(call|do)\b/i.test(bare) || (!/^\s*select\b/i.test(bare) && WRITES.test(bare))) return true
  return [...bare.matchAll(/(\w+)"?\s*\(/g)].some(([, name = '']) =>
    volatileFunctions.has(name.toLowerCase()),
  )
}

const QUOTED_OR_COMMENT =
  /\be'(?:[^'\\]|\\[\s\S]|'')*'|'[^']*'|"[^"]*"|(\$(?:[a-z_]\w*)?\$)[\s\S]*?\1|(--[^\n]*|\/\*[\s\S]*?\*\/)/gi

/** Removes SQL comments, such as tracing tags. If comments are nested, returns the SQL unchanged. */
export function withoutComments(text: string): string {
  if (!/--|\/\*/.test(text) || /\/\*((?!\*\/)[\s\S])*\/\*/.test(text)) return text
  return text.replace(QUOTED_OR_COMMENT, (part, _tag, comment) => (comment === undefined ? part : ' ')).trim()
}
