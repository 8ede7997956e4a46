import { HoldfastError } from '../../core/errors/errors.ts'
import type { DialectName } from './dialect.ts'
import { stripQuoted } from './strip-quoted.ts'

const LOCK =
  /\bfor\s+(?:no\s+key\s+update|update|key\s+share|share)\b|\block\s+in\s+share\s+mode\b|^\s*lock\s|\bpg_(?:try_)?advisory_xact_lock/gi

const WRITE_KEYWORD = /\b(?:insert|update|delete|merge)\b/i

/**
 * Rejects a statement such as `store.query('select … for update')`. Its transaction would end immediately, so
 * the lock would protect nothing.
 *
 * Searches the text for row lock clauses such as FOR UPDATE, LOCK TABLE, and transaction-level advisory
 * locks. Allows a statement that also writes: `with t as (select … for update skip locked) delete …`.
 * @throws UNSUPPORTED
 */
export function refuseLockOnlyStatement(text: string, dialect: DialectName): void {
  if (!/\b(?:for|lock|pg_\w*lock\w*)\b/i.test(text)) return
  const bare = stripQuoted(text, dialect)
  const rest = bare.replace(LOCK, ' ')
  if (rest === bare || WRITE_KEYWORD.test(rest)) return
  throw noTransactionToLockIn()
}

export function noTransactionToLockIn(): HoldfastError<'UNSUPPORTED'> {
  return new HoldfastError('UNSUPPORTED', {
    reason:
      'a lock lasts as long as its transaction, but no transaction is open, so the lock would end before the next ' +
      'statement; lock inside store.transaction((tx) => tx.lockRows(…))',
  })
}
