/**
 * Rejects BEGIN, COMMIT and ROLLBACK in the application's SQL. This file sends nothing to the database.
 * Holdfast sends its own BEGIN in `postgres/postgres-begin.ts` and `sqlite/sqlite-session.ts`.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import type { DialectName } from './dialect.ts'
import { stripQuoted } from './strip-quoted.ts'

/**
 * Matches a statement that begins or ends a transaction. Does not match savepoint commands or COMMIT
 * PREPARED, because they do not end the current transaction.
 */
const CONTROL =
  /^\s*(begin|start\s+transaction|prepare\s+transaction|(?:commit|end|abort|rollback)(?!(?:\s+(?:work|transaction))?\s+to\b|\s+prepared\b))\b/i

/** Matches SQL that starts with a comment or a semicolon. Such a prefix could hide a COMMIT. */
const SKIPPED = /^\s*(?:--|\/\*|;)/

/** Matches CREATE TRIGGER, FUNCTION or PROCEDURE, whose body can contain semicolons and END. */
const WITH_BODY = /^\s*create\b.*\b(?:trigger|function|procedure)\b/is

/**
 * Throws if the application's SQL contains BEGIN, COMMIT, ROLLBACK or an equivalent command. After an
 * unnoticed ROLLBACK, Holdfast could wrongly report the transaction as committed.
 *
 * On SQLite, also rejects a text with several statements, because drivers silently run only the first.
 * @throws UNSUPPORTED
 */
export function refuseTransactionControl(text: string, dialect: DialectName): void {
  const passed = dialect === 'sqlite' ? passedOnSqlite : passedElsewhere
  if (passed.has(text)) return
  checkText(text, dialect)
  if (passed.size < PASSED_MAX && text.length <= PASSED_LENGTH_MAX) passed.add(text)
}

/** Caches the texts that passed the check, because a program repeats a small number of statements. */
const passedOnSqlite = new Set<string>()
const passedElsewhere = new Set<string>()
const PASSED_MAX = 1_000
const PASSED_LENGTH_MAX = 10_000

function checkText(text: string, dialect: DialectName): void {
  if (!SKIPPED.test(text) && !hasMore(text)) {
    refuseControl(text)
    return
  }
  const parts = stripQuoted(text, dialect).split(';')
  const [first = '', ...more] = parts.filter((part) => part.trim() !== '')
  refuseControl(first)
  const hasBody = WITH_BODY.test(first)
  if (!hasBody) for (const statement of more) refuseControl(statement)
  if (dialect !== 'sqlite') return
  const isOne = hasBody ? /^\s*end\s*$/i.test(more.at(-1) ?? 'end') : more.length === 0
  if (!isOne || parts[0] !== first) throw severalStatementsError()
}

/** Returns whether any text follows the first semicolon. */
function hasMore(text: string): boolean {
  const at = text.indexOf(';')
  return at >= 0 && text.slice(at + 1).trim() !== ''
}

function refuseControl(statement: string): void {
  const [, words] = CONTROL.exec(statement) ?? []
  if (words === undefined) return
  throw new HoldfastError('UNSUPPORTED', {
    reason:
      `${words.toUpperCase().replaceAll(/\s+/g, ' ')} is not allowed, because Holdfast begins and commits the transaction; ` +
      'throw an error to roll back, or use tx.transaction for a savepoint',
  })
}

function severalStatementsError(): HoldfastError<'UNSUPPORTED'> {
  return new HoldfastError('UNSUPPORTED', {
    reason: 'the text contains several statements, but SQLite would run only the first; send them separately',
  })
}
