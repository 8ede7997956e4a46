/** What a statement does to transactions, as far as its text tells. */
import { covered } from './remedy/plain-select.ts'

const WRITES = /\b(insert|update|delete|merge)\b/i

/** True for a statement after which the task has done something that lasts. */
export function writesOrCommits(text: string): boolean {
  if (/^\s*(commit|end)\b/i.test(text)) return true
  return /^\s*(insert|update|delete|merge|with)\b/i.test(text) && WRITES.test(covered(text))
}

/**
 * True if the statement may change rows, so that its own COMMIT is a step that others can wait for. Several statements in one
 * text, and commands that refuse to run in a transaction, are left alone.
 */
export function commitsItself(text: string, volatileFunctions: ReadonlySet<string>): boolean {
  if (!/^\s*(insert|update|delete|merge|with|select)\b/i.test(text)) return false
  const bare = covered(text)
  if (/;\s*\S/.test(bare)) return false
  if (!/^\s*select\b/i.test(bare)) return WRITES.test(bare)
  for (const [, name = ''] of bare.matchAll(/(\w+)"?\s*\(/g))
    if (volatileFunctions.has(name.toLowerCase())) return true
  return false
}
